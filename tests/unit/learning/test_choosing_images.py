"""Which images `quorate label` asks for, on made-up features."""

from dataclasses import replace

import pytest
import torch
from torch.nn import functional

from quorate.data.encoding._statistics import UnitParts
from quorate.data.encoding.half_features import HalfFeatures
from quorate.learning.active import choice
from quorate.learning.active.archive import NO_LABEL, Archive
from quorate.learning.active.choice import Joint, next_images
from quorate.learning.active.variety import FEW

DIM = 96


def drawn(sizes, *, apart=4.0, labelled=0):
    """An archive and its true classes, each around its own axis. labelled: so many of each class, or a list."""
    truth = torch.arange(len(sizes)).repeat_interleave(torch.tensor(sizes))
    x = torch.randn(len(truth), DIM, generator=torch.Generator().manual_seed(0))
    x += apart * functional.one_hot(truth, DIM)
    ranks = torch.cat([torch.arange(size) for size in sizes])
    labels = torch.where(ranks < torch.tensor(labelled).expand(len(sizes))[truth], truth, NO_LABEL)
    return Archive(functional.normalize(x), labels, torch.arange(len(x)), torch.zeros(len(sizes), DIM)), truth


def chosen(archive, count, seed=0, **more):
    is_open = archive.labels == NO_LABEL
    is_open[more.get("taken", [])] = False
    found = next_images(archive, is_open.nonzero()[:, 0], count, seed, **more)
    assert len(found.unique()) == len(found) == min(count, is_open.sum()) and is_open[found].all()
    return found


def with_copies(archive, images, each):
    """The archive with unlabelled near copies at its end, and the original of every image."""
    originals = torch.cat([torch.arange(len(archive.labels)), images.repeat(each)])
    x = archive.features[originals] + 0.01 * torch.randn(
        len(originals), DIM, generator=torch.Generator().manual_seed(1)
    )
    labels = functional.pad(archive.labels, (0, each * len(images)), value=NO_LABEL)
    return Archive(x, labels, torch.arange(len(x)), archive.zero_shot), originals


def knowing(archive, scale=30.0):
    """A joint model that has the true boundaries."""
    return lambda images: (scale * archive.features[images][:, : len(archive.zero_shot)]).softmax(dim=1)


def off_boundary(archive, images):
    return float((archive.features[images, 0] - archive.features[images, 1]).abs().median())


def test_the_first_batch_has_typical_images_of_every_kind():
    archive, truth = drawn([100] * 4, apart=8)
    first = chosen(archive, 12)
    typicality = archive.features.gather(1, truth[:, None])[:, 0]
    assert set(truth[first].tolist()) == {0, 1, 2, 3}
    assert typicality[first].mean() > typicality.mean()


def test_later_batches_lie_near_the_boundary():
    archive, _ = drawn([300, 300], labelled=60)
    assert off_boundary(archive, chosen(archive, 10)) < off_boundary(archive, torch.arange(600)) / 2


def test_the_seed_decides_the_batch():
    archive, _ = drawn([100, 100], labelled=5)
    assert chosen(archive, 8).equal(chosen(archive, 8)) and not chosen(archive, 8).equal(chosen(archive, 8, seed=1))


@pytest.mark.parametrize("labelled", [0, [1, 0], [6, 0], 1, 6])
@pytest.mark.parametrize("count", [0, 1, 2, 7, 27, 28, 40, 50])
def test_a_batch_is_full_with_any_labels_and_size(labelled, count):
    archive, _ = drawn([20, 20], labelled=labelled)
    chosen(archive, count)
    chosen(archive, count, joint=Joint(knowing(archive), most=4))


@pytest.mark.parametrize("labelled", [0, [1, 0], 3])
def test_equal_images_of_one_patient_still_fill_a_batch(labelled):
    archive, _ = drawn([20, 20], labelled=labelled)
    chosen(replace(archive, features=archive.features[:1].repeat(40, 1), groups=torch.zeros(40, dtype=torch.int64)), 8)


@pytest.mark.parametrize("labelled", [0, 20])
def test_a_patient_with_most_of_the_hard_images_gets_few(labelled):
    archive, _ = drawn([300, 300], labelled=labelled)
    is_hard = (archive.features[:, 0] - archive.features[:, 1]).abs().argsort().argsort() < 350
    groups = torch.where(is_hard & (archive.labels == NO_LABEL), 0, 1 + torch.arange(600))
    assert (groups[chosen(replace(archive, groups=groups), 20)] == 0).sum() <= 1


def test_patients_with_labels_or_skipped_images_wait_for_the_others():
    archive, _ = drawn([100, 100], labelled=FEW)
    groups = torch.arange(200) // 20
    assert not {0, 5, 9} & set(
        groups[chosen(replace(archive, groups=groups), 12, taken=torch.arange(197, 200))].tolist()
    )


def test_few_patients_share_a_batch_about_equally():
    archive, _ = drawn([100, 100], labelled=8)
    groups = torch.arange(200) % 4
    assert groups[chosen(replace(archive, groups=groups), 12)].bincount().tolist() == [3, 3, 3, 3]


@pytest.mark.parametrize("labelled", [0, 20])
@pytest.mark.parametrize(("copied", "each"), [(10, 8), (1, 150)])
def test_a_batch_has_no_near_copies_of_each_other(labelled, copied, each):
    archive, _ = drawn([200, 200], labelled=labelled)
    archive, originals = with_copies(archive, chosen(archive, 10)[:copied], each)
    assert len(originals[chosen(archive, 10)].unique()) == 10


def test_copies_of_labelled_and_skipped_images_are_not_chosen():
    archive, _ = drawn([100, 100], labelled=10)
    seen = torch.cat([archive.labelled, torch.arange(50, 60)])
    archive, _ = with_copies(archive, seen, 2)
    doubts_copies = Joint(lambda images: torch.where(images[:, None] >= 200, 0.5, torch.tensor([1.0, 0.0])))
    assert (chosen(archive, 10, taken=seen[-10:], joint=doubts_copies) < 200).all()


def test_with_one_class_so_far_unlike_images_are_chosen():
    archive, truth = drawn([388, 12], apart=12, labelled=[20, 0])
    assert truth[chosen(archive, 8)].any()


def test_zero_shot_finds_a_class_without_labels():
    archive, truth = drawn([300, 300, 6], apart=6, labelled=[20, 20, 0])
    archive = replace(archive, zero_shot=20 * torch.eye(3, DIM))
    assert all((truth[chosen(archive, 4, seed)] == 2).any() for seed in range(3))


def test_a_rare_class_gets_more_labels():
    archive, truth = drawn([300, 300, 12], apart=7, labelled=[20, 20, 1])
    assert all((truth[chosen(archive, 4, seed)] == 2).any() for seed in range(3))


def test_classes_that_never_occur_take_only_a_part_of_the_batch():
    archive, _ = drawn([300, 300, *[0] * 40], labelled=60)
    assert off_boundary(archive, chosen(archive, 16)) < off_boundary(archive, torch.arange(600)) / 2


def test_many_classes_are_found_sooner_than_by_chance():
    archive, truth = drawn([10] * 40, apart=10)
    for seed in range(3):
        batch = chosen(archive, 16, seed)
        archive.labels[batch] = truth[batch]
    by_chance = 40 * (1 - (1 - 48 / 400) ** 10)
    assert archive.counts.count_nonzero() > by_chance + 3


@pytest.mark.parametrize("labelled", [0, 3])
@pytest.mark.parametrize("most", [64, choice.MOST_SCORED])
def test_a_joint_model_finds_the_boundary_that_few_labels_miss(labelled, most):
    archive, _ = drawn([300, 300], apart=2.5, labelled=labelled)
    asked = []
    joint = Joint(lambda images: asked.append(len(images)) or knowing(archive)(images), most)
    assert off_boundary(archive, chosen(archive, 10, joint=joint)) < 0.7 * off_boundary(archive, chosen(archive, 10))
    assert sum(asked) <= most


def test_newer_labels_settle_what_a_stale_model_doubts():
    archive, truth = drawn([300, 300, 300], labelled=60)
    stale = knowing(archive)(torch.arange(900))
    stale[:, [0, 2]] = stale[:, [0, 2]].mean(dim=1, keepdim=True)  # it cannot tell these two apart
    batch = chosen(archive, 12, joint=Joint(stale.__getitem__))
    gaps = (archive.features[:, 0] - archive.features[:, 2]).abs()
    assert gaps[batch].median() < gaps[truth != 1].median() / 2


def test_own_labels_speak_for_a_class_that_the_joint_model_lacks():
    archive, truth = drawn([200, 200, 200], apart=6, labelled=40)
    two = functional.pad((30 * archive.features[:, :2]).softmax(dim=1), (0, 1), value=torch.nan)
    doubted = (two[:, 0] - 0.5).abs().argsort()[:48]
    assert (truth[doubted] == 2).float().mean() > 0.9
    batch = chosen(archive, 12, joint=Joint(two.__getitem__))
    assert len(set(batch.tolist()) & set(doubted.tolist())) <= 3


def test_stored_features_give_the_batch_of_their_float32_form():
    archive, _ = drawn([100, 100], labelled=10)
    stored = archive.features.half()
    archive = replace(archive, zero_shot=torch.zeros(2, 32))
    half = replace(archive, features=HalfFeatures(stored, torch.arange(200), (32, 32, 32)))
    assert chosen(half, 8).equal(chosen(replace(archive, features=UnitParts([32] * 3)(stored.float())), 8))


def test_a_larger_archive_needs_no_more_features(monkeypatch):
    monkeypatch.setattr(choice, "MOST_SCORED", 200)
    read = []
    rows = HalfFeatures.__getitem__
    monkeypatch.setattr(HalfFeatures, "__getitem__", lambda x, some: read.append(len(x.rows[some])) or rows(x, some))

    def features_read(size):
        read.clear()
        archive, _ = drawn([size, size], labelled=10)
        chosen(replace(archive, features=HalfFeatures(archive.features.half(), torch.arange(2 * size))), 8)
        return sum(read)

    assert features_read(500) == features_read(5000)
