"""Tensors as bytes: those of the safetensors library, bit for bit."""

import pytest
import torch
from safetensors.torch import save

from quorate.compute.tensors import DTYPES, Tensors, pack, unpack


@pytest.mark.parametrize(
    "tensors",
    [
        {},
        {"b": torch.arange(3.0), "a": torch.ones(2, 3), "scalar": torch.tensor(2.5), "none": torch.zeros(0, 4)},
        {f"{dtype}/ü\n\x01": torch.arange(5).to(dtype) for dtype in DTYPES},
        {"rare": torch.ones(2, dtype=torch.complex64), "usual": torch.ones(2)},
    ],
)
def test_the_bytes_are_those_of_the_library(tensors: Tensors) -> None:
    for metadata in (None, {}, {"who": 'a "name"\t é'}):
        assert pack(tensors, metadata) == save(tensors, metadata or None)


def test_any_layout_and_tensors_that_share_memory_can_be_packed() -> None:
    whole = torch.arange(6.0).reshape(2, 3)
    found = unpack(pack({"turned": whole.T, "row": whole[1], "needs": whole.clone().requires_grad_()}))
    assert found["turned"].equal(whole.T) and found["row"].equal(whole[1]) and found["needs"].equal(whole)
