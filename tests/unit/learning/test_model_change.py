"""How `logistic` measures the change of its model, by which a run ends."""

import pytest
import torch

from quorate.learning.linear.admm import turned


@pytest.fixture
def drawn():
    """The rows of 30 images, and twice the heads of 3 classes and 2 candidates."""
    generator = torch.Generator().manual_seed(0)
    return [torch.randn(shape, generator=generator, dtype=torch.float64) for shape in ((30, 5), (3, 2, 5), (3, 2, 5))]


def test_it_is_the_sine_between_the_centred_logits_of_the_images(drawn):
    rows, before, after = drawn
    logits = [torch.einsum("nd,kcd->cnk", rows, heads) for heads in (before, after)]
    old, new = ((x - x.mean(dim=2, keepdim=True)).flatten(1) for x in logits)
    expected = torch.cosine_similarity(old, new).acos().sin()
    torch.testing.assert_close(turned([before], [after], [rows.T @ rows]), expected)


def test_a_temperature_or_a_shift_of_all_classes_is_no_change(drawn):
    rows, heads, shift = drawn
    assert turned([heads], [3 * heads + shift[0]], [rows.T @ rows]).max() < 1e-6


def test_the_first_version_has_changed_fully(drawn):
    rows, heads, _ = drawn
    assert turned([0 * heads], [heads], [rows.T @ rows]).tolist() == [1, 1]


@pytest.mark.parametrize("changed", [1, 1000])
def test_with_many_classes_it_is_close_even_if_one_has_all_the_change(changed):
    generator = torch.Generator().manual_seed(0)
    before, step = torch.randn(2, 1000, 2, 20, generator=generator)
    step[changed:] = 0
    after = before + step * 0.05 * before.norm() / step.norm()
    old, new = ((heads - heads.mean(dim=0)).transpose(0, 1).flatten(1).double() for heads in (before, after))
    expected = torch.cosine_similarity(old, new).acos().sin()
    torch.testing.assert_close(turned([before], [after + 7], [torch.eye(20).double()]), expected, rtol=0.06, atol=0)
