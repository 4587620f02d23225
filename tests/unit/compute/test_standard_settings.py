"""Quorate's settings of torch, also without the private functions that set them."""

from types import SimpleNamespace

import pytest
import torch

from quorate.compute import standard_settings


class LaterTorch:
    """torch as the module under test would see it, had its private functions other names."""

    _C = SimpleNamespace()

    def __getattr__(self, name: str) -> object:
        return getattr(torch, name)


@pytest.mark.skipif(not hasattr(torch.backends, "fp32_precision"), reason="this torch has no such switches")
@pytest.mark.parametrize("precision", ["tf32", "bf16"])
def test_precision_is_set_and_restored_without_private_functions(
    precision: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(standard_settings, "torch", LaterTorch())
    backends = torch.backends
    parts = (backends, backends.cuda.matmul, backends.cudnn.conv, backends.mkldnn.matmul)
    with backends.flags(fp32_precision=precision):
        before = [part.fp32_precision for part in parts]
        with standard_settings.exact_arithmetic:
            assert {part.fp32_precision for part in parts} <= {"none", "ieee"}
        assert [part.fp32_precision for part in parts] == before
