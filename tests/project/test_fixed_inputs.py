"""A test has the same random inputs at every commit."""

import sys
import zlib
from types import ModuleType

import torch
from hypothesis import given, settings, strategies

from quorate.learning.privacy.noise import gaussian
from tests.support.fixed_inputs import seeded_secrets


def drawn_texts():
    texts = []

    @settings(max_examples=300)
    @given(strategies.text())
    def record(text):
        texts.append(text)

    record()
    return texts


def test_a_new_module_does_not_change_the_examples_of_a_property_test(tmp_path, monkeypatch):
    before = drawn_texts()
    source = tmp_path / "added.py"
    source.write_text(f"WORDS = {[f'word {number}' for number in range(1000)]}")
    module = ModuleType("added")
    module.__file__ = str(source)
    monkeypatch.setitem(sys.modules, "added", module)
    assert (drawn_texts() == before) == settings().derandomize


def test_what_torch_draws_depends_only_on_the_name_of_the_test(request):
    generator = torch.Generator().manual_seed(zlib.crc32(request.node.name.encode()))
    assert torch.equal(torch.rand(4), torch.rand(4, generator=generator))


def test_noise_is_new_at_each_draw_and_the_same_in_each_session():
    with seeded_secrets("a"):
        first, second = gaussian(4, 1.0), gaussian(4, 1.0)
    with seeded_secrets("a"):
        again = gaussian(4, 1.0)
    assert not torch.equal(first, second)
    assert torch.equal(first, again) == settings().derandomize
