"""The accuracy that `quorate label` shows, on made-up features."""

from dataclasses import replace
from statistics import fmean

import pytest
import torch
from torch.nn import functional

from benchmarks.photos.labelling.coverage import made_up, outcomes
from quorate.learning.active.archive import NO_LABEL, Archive
from quorate.learning.active.held_out import held_out
from quorate.use.labelling.accuracy import accuracy_so_far

DIM = 96


def noise(count, seed=0):
    return torch.randn(count, DIM, generator=torch.Generator().manual_seed(seed))


def archive_of(x, y, groups=None):
    return Archive(functional.normalize(x), y, torch.arange(len(y)) if groups is None else groups, torch.zeros(2, DIM))


def apart(count, distance=8):
    y = torch.arange(count) % 2
    return archive_of(noise(count) + distance * functional.one_hot(y, DIM), y)


@pytest.fixture
def fits(monkeypatch):
    """The images that each model has learned from."""
    found = []
    fit = Archive.fit
    monkeypatch.setattr(Archive, "fit", lambda archive, images: found.append(images) or fit(archive, images))
    return found


@pytest.mark.parametrize(("patients", "most_images"), [(600, 1), (25, 40)])
def test_the_interval_covers_the_true_accuracy_while_the_model_chooses(patients, most_images):
    """An interval that holds with a probability of 95 % seldom fails this."""
    found = [one for seed in range(40) for one in outcomes(made_up(patients, most_images, seed), seed, (20, 80))]
    assert sum(one.holds for one in found) >= 71
    assert abs(fmean(one.shown.value - one.true for one in found)) < 0.06
    assert fmean(one.shown.high - one.shown.low for one in found[1::2]) < 0.55


def test_the_interval_also_covers_it_when_most_of_few_patients_have_been_tested():
    """The choice has then shaped the labels most. Wilson's interval alone holds in about 86 of 100 such cases."""
    found = [one for seed in range(100, 180) for one in outcomes(made_up(25, 40, seed), seed, (80,))]
    assert sum(one.holds for one in found) >= 73


def test_chosen_images_train_but_do_not_test(fits):
    archive = apart(60)
    archive.labels[50:] = NO_LABEL
    may_test = (torch.arange(60) < 10) | (torch.arange(60) >= 55)
    tested = held_out(archive, may_test)
    assert len(tested.is_right) == 10 and tested.is_right.all()
    assert all(set(range(10, 50)) <= set(images.tolist()) < set(range(50)) for images in fits)


@pytest.mark.parametrize(("spread", "has_patients"), [(0.75, True), (0.1, False), (0.0, False)])
def test_neither_a_patient_nor_a_near_copy_gives_a_label_away(spread, has_patients):
    originals = torch.arange(120) % 40
    y = (noise(40, 1)[:, 0] > 0).long()[originals]
    archive = archive_of(noise(40)[originals] + spread * noise(120, 2), y, originals if has_patients else None)
    knowing = archive.fit(torch.arange(80, 120))(archive.features[:80]).argmax(dim=1) == y[:80]
    tested = held_out(archive, torch.arange(120) < 80)
    assert tested.is_right.float().mean() < 0.65 and knowing.float().mean() > 0.8
    assert len(tested.units.unique()) == 40


def test_a_class_of_similar_images_is_not_taken_for_copies():
    tested = held_out(apart(40, distance=50), torch.arange(40) < 10)
    assert tested.is_right.all() and len(tested.units.unique()) == 10


def test_the_interval_counts_patients():
    archive = apart(60)
    everything = torch.ones(60, dtype=torch.bool)
    of_six = accuracy_so_far(replace(archive, groups=torch.arange(60) % 6), everything)
    assert of_six.value == 1 and of_six.low == pytest.approx(6 / (6 + 1.96**2), abs=1e-3)


def test_only_chosen_images_raise_the_upper_end():
    archive = apart(20, distance=0)
    is_old = torch.arange(30) < 20
    x = torch.cat([archive.features, archive.features[:10]])
    groups = torch.arange(30) % 20
    with_chosen = accuracy_so_far(archive_of(x, archive.labels[groups], groups), is_old)
    without = accuracy_so_far(archive, is_old[:20])
    assert (without.high - without.value) + 0.03 < with_chosen.high - with_chosen.value


def test_there_is_no_accuracy_without_two_classes_a_test_image_and_another_patient():
    archive = apart(10)
    everything = torch.ones(10, dtype=torch.bool)
    assert accuracy_so_far(archive, ~everything) is None
    assert accuracy_so_far(replace(archive, labels=torch.full((10,), NO_LABEL)), everything) is None
    assert accuracy_so_far(replace(archive, labels=torch.zeros(10, dtype=torch.int64)), everything) is None
    assert accuracy_so_far(replace(archive, groups=torch.zeros(10, dtype=torch.int64)), everything) is None


def test_thousands_of_labels_need_few_models(fits):
    tested = held_out(apart(3000), torch.arange(3000) % 5 == 0)
    assert len(tested.is_right) == 600 and len(fits) == 2 and min(map(len, fits)) == 2700
