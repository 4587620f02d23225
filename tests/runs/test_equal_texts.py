"""Methods that fit a head to the images learn classes whose names the backbone cannot tell apart."""

from pathlib import Path

import pytest
import torch

import quorate
from quorate.learning.linear.frozen_probe import Moments, mean_moments
from quorate.learning.methods.lora import BIAS, WEIGHT, _head
from tests.support.toys import paint


@pytest.mark.parametrize("method", ["lora", "gda"])
def test_names_that_differ_only_beyond_the_context_are_learned(tmp_path, monkeypatch, method):
    monkeypatch.chdir(tmp_path)
    for folder in list((paint(Path("images"), domains=("flat",), per_class=16) / "flat").iterdir()):
        folder.rename(folder.with_name("x " * 25 + folder.name))
    document = {
        "model": {"backbone": "tiny"}, "method": method, "rounds": {"versions": 2},
        "data": {"params": {"root": "images/flat"}, "partition": {"name": "iid", "params": {"clients": 2}}},
        "evaluate": {"alone": False},
    }  # fmt: skip
    assert quorate.run(document, verbose=False).accuracy > 0.9


def test_classes_of_one_text_without_images_in_round_1_get_rows_that_a_tower_can_tell_apart():
    draw, y = torch.Generator().manual_seed(0), torch.arange(40) % 2
    x = torch.nn.functional.normalize(torch.eye(32)[y] + 0.1 * torch.randn(40, 32, generator=draw))
    texts = torch.ones(5, 32)
    texts[4] = torch.eye(32)[4]
    head = _head(Moments.of("", mean_moments("", [x], y, 5)), texts)
    rows = torch.nn.functional.normalize(head[WEIGHT])
    assert ((rows[2:4] @ rows.T).abs() > 0.9).sum() == 2  # only with themselves
    torch.testing.assert_close(rows[4], torch.nn.functional.normalize(texts[4] - texts.mean(dim=0), dim=0))
    assert torch.equal((x @ head[WEIGHT].T + head[BIAS]).argmax(dim=1), y)
