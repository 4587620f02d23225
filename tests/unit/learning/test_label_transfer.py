"""Which owners the comparison of features names, and which differences between owners it lets pass."""

import pytest
import torch

from quorate.learning.linear.label_transfer import Sample, exchanges

CLASSES = ("cat", "dog", "fox", "owl")
DIM = 16


def owner(seed, counts=(40, 40, 40), *, shift=0.0, centres=None, frames=1):
    """Points around the centres of their classes. shift: the owner's camera. frames: copies of each point."""
    generator = torch.Generator().manual_seed(seed)
    centres = 3 * torch.eye(len(CLASSES), DIM) if centres is None else centres
    y = torch.arange(len(counts)).repeat_interleave(torch.tensor(counts))
    x = 5 + centres[y] + torch.randn(len(y), DIM, generator=generator) + shift * torch.randn(DIM, generator=generator)
    units = torch.arange(len(y)).repeat_interleave(frames)
    return Sample(x[units], y[units], units)


def named(**samples):
    return [(found.classes, found.fewer, found.more) for found in exchanges(samples, CLASSES)]


def test_an_exchange_is_found_although_each_owner_has_its_own_camera():
    a, b, c = (owner(seed, (40,) * 4, shift=3, centres=5 * torch.eye(4, DIM)) for seed in range(3))
    assert not named(a=a, b=b, c=c)
    assert named(a=a, b=b.exchanged((0, 2)), c=c) == [(("cat", "fox"), ("b",), ("a", "c"))]


@pytest.mark.parametrize("counts", [(40, 40), (40, 40, 40), (40, 40, 40, 40)])
def test_a_change_of_the_images_that_reverses_one_pair_and_blurs_the_others_is_no_exchange(counts):
    usual = 3 * torch.eye(4, DIM)
    changed = 0.4 * usual[[1, 0, 2, 3]] + 3 * torch.eye(DIM)[4:8]
    assert not named(a=owner(0, counts, centres=usual), b=owner(1, counts, centres=changed))


def test_an_exchange_of_the_only_two_classes_is_found_if_the_images_are_alike():
    a, b, c = (owner(seed, (40, 40)) for seed in range(3))
    assert named(a=a, b=b.exchanged((0, 1)), c=c) == [(("cat", "dog"), ("b",), ("a", "c"))]


def test_the_largest_owner_is_named_although_the_others_look_wrong_beside_it():
    big = owner(0, (400, 400, 400)).exchanged((0, 1))
    assert named(big=big, a=owner(1), b=owner(2)) == [(("cat", "dog"), ("big",), ("a", "b"))]


def test_two_owners_are_found_among_more_than_there_are_blocks():
    owners = {f"o{seed}": owner(seed) for seed in range(13)}
    owners |= {name: owners[name].exchanged((1, 2)) for name in ("o3", "o7")}
    ((classes, fewer, more),) = named(**owners)
    assert (classes, fewer, len(more)) == (("dog", "fox"), ("o3", "o7"), 11)


@pytest.mark.parametrize("counts", [(200, 20, 200), (20, 200, 400), (0, 40, 40), (40, 0, 0)])
def test_grades_on_one_line_with_other_shares_are_no_exchange(counts):
    grades = torch.tensor([[0.0], [3], [6]]) * torch.eye(1, DIM)
    assert not named(a=owner(0, centres=grades), b=owner(1, counts, centres=grades))


def test_a_class_that_only_owners_of_one_block_have_is_no_exchange():
    """The others know only the mildest grade beside the healthy, so a worse one is more typical of it than itself."""
    grades = torch.tensor([[0.0], [3], [9]]) * torch.eye(1, DIM)
    owners = {f"o{seed:02}": owner(seed, (40, 40, 0 if seed % 10 else 40), centres=grades) for seed in range(11)}
    assert not named(**owners)


@pytest.mark.parametrize("frames", [1, 10])
def test_features_that_say_nothing_name_nobody_also_with_many_frames_of_few_videos(frames):
    nothing = torch.zeros(len(CLASSES), DIM)
    for start in range(0, 60, 3):
        assert not named(**{f"o{i}": owner(start + i, (8, 8, 8), centres=nothing, frames=frames) for i in range(3)})
