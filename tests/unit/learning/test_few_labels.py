"""A few labels correct a model at a site whose features are shifted, and lose nothing that they do not cover."""

import pytest
import torch
from torch.nn import functional

from quorate.learning.linear import few_labels, shared_ridge
from quorate.learning.linear.few_labels import Labels, answers, fit
from quorate.use.adapting.check import checked

CLASSES, DIM = 4, 40
CENTRES = 3 * torch.eye(CLASSES + 1, DIM)
NOBODY = torch.zeros(1, dtype=torch.bool)


def site(per_class, seed=0, *, shift=0.0, classes=range(CLASSES), frames=1, noise=1.0):
    """The given model is the best one for an unshifted site. The shift makes every image look like class 0."""
    generator = torch.Generator().manual_seed(seed)
    y = torch.tensor(list(classes)).repeat_interleave(per_class)
    x = CENTRES[y] + noise * torch.randn(len(y), DIM, generator=generator) + shift * CENTRES[0] + 1
    x, y, units = (t.repeat_interleave(frames, dim=0) for t in (x, y, torch.arange(len(y))))
    return Labels(x @ CENTRES[:CLASSES].T, x, y, units, max(CLASSES, *(c + 1 for c in classes)), [DIM])


def recalls(logits, labels):
    found = logits.argmax(dim=1)
    return torch.stack([(found[labels.y == c] == c).float().mean() for c in labels.y.unique()])


def mean_recalls(test, **options):
    """Over ten draws of the labelled images."""
    trust = options.pop("trust", few_labels.TRUST)
    fits = (fit(site(seed=seed, **options), trust=trust) for seed in range(1, 11))
    return torch.stack([recalls(answers(tensors, test), test) for tensors in fits]).mean(dim=0)


def test_labels_correct_a_shift_and_the_given_model_adds_to_them():
    test = site(200, shift=1.5)
    adapted, alone = (mean_recalls(test, per_class=2, shift=1.5, trust=t).mean() for t in (few_labels.TRUST, 0.0))
    assert recalls(test.logits, test).mean() < 0.5
    assert adapted > 0.85 and adapted > alone + 0.1


def test_the_size_of_the_given_logits_does_not_matter():
    labels, test = site(3, shift=1.0), site(20, 1, shift=1.0)
    larger, larger_test = (Labels(50 * own.logits, own.x, own.y, own.units, CLASSES, [DIM]) for own in (labels, test))
    expected = answers(fit(labels), test).softmax(dim=1)
    torch.testing.assert_close(answers(fit(larger), larger_test).softmax(dim=1), expected, atol=1e-3, rtol=0)


def test_one_image_leaves_the_probabilities_as_they_are():
    test = site(50, 1)
    found = answers(fit(site(1, classes=[2])), test).softmax(dim=1)
    torch.testing.assert_close(found, test.logits.softmax(dim=1), atol=1e-5, rtol=0)


def test_a_class_without_labels_is_found_as_often_as_before():
    test = site(200)
    assert mean_recalls(test, per_class=5, classes=[0, 1])[2:].min() >= recalls(test.logits, test)[2:].min() - 0.02


def test_a_class_without_labels_is_kept_also_where_the_given_model_sees_it_everywhere():
    test, tensors = site(200, shift=2.0), fit(site(5, 1, shift=2.0, classes=[1, 2, 3]))
    kept = answers(tensors, test).softmax(dim=1)[:, 0]
    torch.testing.assert_close(kept, test.logits.softmax(dim=1)[:, 0], atol=1e-5, rtol=0)


def test_a_new_class_is_learned():
    test = site(200, classes=range(CLASSES + 1))
    found = mean_recalls(test, per_class=5, classes=range(CLASSES + 1))
    assert found[-1] > 0.6 and found[:-1].min() > 0.8


@pytest.mark.parametrize("count", [9, 60])
def test_many_images_and_few_give_the_solution_of_the_same_equations(count, monkeypatch):
    monkeypatch.setattr(shared_ridge, "BLOCK", 7)
    generator = torch.Generator().manual_seed(0)
    x, targets = torch.randn(count, 20, generator=generator) + 2, torch.randn(count, 3, generator=generator)
    weights = (torch.rand(count, generator=generator) + 0.5) * (torch.arange(count) > 1)
    heads, centre = shared_ridge.SharedRidge(x, [5, 15], 0.3).fit(targets, weights)
    shares, unit = weights / weights.sum(), functional.normalize(x, dim=1)
    torch.testing.assert_close(centre, shares @ unit)
    parts = torch.split(shares @ (unit - centre).square(), [5, 15])
    scale = torch.cat([(2 * part.sum()).rsqrt().expand_as(part) for part in parts])
    z, found = (unit - centre) * scale, (heads / scale).T
    gradient = z.T @ (weights[:, None] * (z @ found - targets)) + 0.3 * found
    assert gradient.abs().max() < 1e-3


@pytest.mark.parametrize("per_class", [3, 20])
def test_the_folds_answer_like_separate_fits(per_class):
    labels, trusts = site(per_class, shift=1.0), [few_labels.TRUST, 0.0]
    is_left_out = few_labels._folds(labels) == 1
    for trust, found in zip(trusts, few_labels.left_out_by_trust(labels, trusts), strict=True):
        expected = answers(fit(labels.take(~is_left_out), trust=trust), labels.take(is_left_out))
        torch.testing.assert_close(found[is_left_out], expected, atol=1e-3, rtol=0)


def test_the_check_and_the_fit_multiply_the_features_once(monkeypatch):
    products, gram = [], shared_ridge._gram
    monkeypatch.setattr(shared_ridge, "_gram", lambda *given: products.append(gram(*given)))
    labels = site(5)
    assert checked(labels, NOBODY)[0] and fit(labels) and len(products) == 1


def test_the_check_is_not_fooled_by_frames_of_one_patient():
    """The labels are random, so only a model that has seen another frame of the patient could know them."""
    real = site(10, frames=5)
    y = (torch.randperm(40, generator=torch.Generator().manual_seed(0)) % CLASSES).repeat_interleave(5)
    grouped = Labels(real.logits, real.x, y, real.units, CLASSES, [DIM])
    ungrouped = Labels(real.logits, real.x, y, torch.arange(len(y)), CLASSES, [DIM])
    assert checked(grouped, NOBODY)[0].alone.before < 0.45
    assert checked(ungrouped, NOBODY)[0].alone.before > 0.7


def test_the_check_scores_the_given_model_only_on_images_that_are_new_to_it():
    labels = site(10, shift=1.5)
    is_seen = torch.arange(40) % 2 == 0
    check, new = checked(labels, is_seen)[0], labels.take(~is_seen)
    assert check.images == 20 and check.given.before == pytest.approx(float(recalls(new.logits, new).mean()))
    assert check.given.sign == 1 and check.given.after == check.alone.after


@pytest.mark.parametrize(
    "labels", [site(2), site(20, classes=[1]), site(1, frames=30)], ids=["8", "one class", "4 groups"]
)
def test_too_few_images_give_no_comparison(labels):
    assert checked(labels, NOBODY) == (None, 1.0)


def test_the_plain_accuracy_of_the_check_is_the_share_of_right_answers():
    even = site(40, shift=1.0)
    labels = even.take((even.y == 1) | (even.units % 8 == 0))
    check = checked(labels, NOBODY, labels.y.bincount() / len(labels.y))[0]
    for score, logits in (
        (check.plain_given.before, labels.logits),
        (check.plain_given.after, few_labels.left_out_by_trust(labels, [few_labels.TRUST])[0]),
        (check.plain_alone.before, few_labels.left_out_by_trust(labels, [0.0])[0]),
    ):
        assert score == pytest.approx(float((logits.argmax(dim=1) == labels.y).float().mean()))
    assert check.given == checked(labels, NOBODY)[0].given


def test_the_folds_answer_like_fits_with_shares_and_a_class_without_labels_keeps_its_probability():
    labels, shares = site(10, classes=[0, 1, 3], noise=2.0), torch.tensor([0.8, 0.15, 0.0, 0.05])
    left_out, is_first = few_labels.left_out_by_trust(labels, [few_labels.TRUST])[0], few_labels._folds(labels) == 0
    temperature = few_labels.cautious_temperature(left_out[~is_first], labels.take(~is_first))
    tensors = fit(labels.take(~is_first), temperature=temperature, shares=shares)
    found = few_labels.with_shares(left_out, labels, shares).softmax(dim=1)
    torch.testing.assert_close(
        found[is_first], answers(tensors, labels.take(is_first)).softmax(dim=1), atol=1e-3, rtol=0
    )
    torch.testing.assert_close(found[:, 2], labels.logits.softmax(dim=1)[:, 2], atol=1e-5, rtol=0)


def test_shares_raise_the_plain_accuracy_on_new_images_and_a_clear_rare_class_is_still_found():
    shares = torch.tensor([0.7, 0.2, 0.05, 0.05])

    def with_shares(noise):
        test, found = site(200, noise=noise), []
        for labels in (site(5, seed, noise=noise) for seed in range(1, 11)):
            temperature = checked(labels, NOBODY, shares, keep=True)[1]
            found.append(recalls(answers(fit(labels, temperature=temperature, shares=shares), test), test))
        return torch.stack(found).mean(dim=0)

    assert with_shares(2.0) @ shares > mean_recalls(site(200, noise=2.0), per_class=5, noise=2.0) @ shares + 0.1
    assert with_shares(0.5).min() > 0.9


def test_left_out_images_calibrate_a_model_that_is_too_sure():
    labels, test = site(50, noise=4.0), site(500, 1, noise=4.0)

    def gap(temperature):
        logits = answers(fit(labels, temperature=temperature), test)
        return abs(functional.softmax(logits, dim=1).amax(dim=1).mean() - recalls(logits, test).mean())

    assert gap(checked(labels, NOBODY)[1]) < 0.07 < gap(1.0)
