"""The private head, and the intervals of noisy counts."""

from dataclasses import replace

import numpy as np
import pytest
import torch
from torch.nn import functional

from quorate.compute.tensors import flatten, omit
from quorate.learning.method import NOISE, SOLVER, Sum
from quorate.learning.methods.clipped_logistic import ClippedLogistic
from quorate.learning.objectives import log_odds
from quorate.learning.privacy.centring import ALONG, ONE, Centre
from quorate.learning.privacy.evidence import Evidence
from quorate.learning.privacy.private_head import LONGEST_STEP, first_solver, has_rare_class
from quorate.learning.privacy.units import clipped_sum
from quorate.plugin import Client, Examples, Setting, State
from quorate.schemas.errors import Refused
from quorate.schemas.objective import ABSENT, UNKNOWN
from quorate.schemas.scores.noisy import NoisyCounts, NoisyScores
from quorate.workers.privacy.noisy_counts import ExactCounts
from quorate.workers.scoring.owner_scores import Scored
from tests.support.product import generator
from tests.support.toys import experiment

WIDTH, ROUNDS = 8, 20
MADE = experiment(
    sites=["a"], rounds={"versions": ROUNDS}, privacy={"epsilon": 3, "unit": "image", "participations": ROUNDS}
)
SETTING = Setting(MADE, ("a", "b"), torch.eye(WIDTH)[[0, 0]], 10.0, WIDTH, "", statistics=(WIDTH,) * 6)
LABELS = replace(
    SETTING, experiment=MADE.model_copy(update={"objective": "multi_label"}), texts=torch.eye(WIDTH)[[0, 0, 0]]
)


def examples(part, every=2, gap=0.6):
    """Only one of the seven parts of a feature tells the classes apart."""
    x, y = 1 + 0.1 * torch.randn(600, 7, WIDTH, generator=generator(0)), (torch.arange(600) % every == 0).long()
    x[:, part, 1] += gap * y
    return Examples(functional.normalize(x, dim=2).flatten(1), y)


def labelled(gap=0.6):
    """Half of the images have the first label, and a tenth the second. That is known for only every third image."""
    x, numbers = 1 + 0.1 * torch.randn(600, 7, WIDTH, generator=generator(0)), torch.arange(600)
    has = torch.stack([numbers % 2 == 0, numbers % 10 == 1], dim=1)
    x[:, 0, 1:3] += gap * has
    y = has.to(torch.int8)
    y[numbers % 3 > 0, 1] = UNKNOWN
    return Examples(functional.normalize(x, dim=2).flatten(1), y), has


def trained(own, noise, of=SETTING, start=None, members=None, *, seed=1, **params):
    """Return the method and each version. members: for a round, each owner's examples and how late its update is."""
    method, draw = ClippedLogistic(ClippedLogistic.Params(**params)), generator(seed)
    first = method.init(of)
    states = [replace(first, tensors={"all": first.tensors["all"] | (start or {})})]
    for base in range(ROUNDS):
        sums = Sum()
        for some, late in members(base) if members else [(own, 0)]:
            update = method.train(Client("a", base, of, states[-1 - late].tensors["all"], some, some))
            sums.add("a", update.tensors, 1, 1)
        noised = {name: t + noise * torch.randn(t.shape, generator=draw) for name, t in sums.result().items()}
        states.append(method.merge(states[-1], {"all": noised | {NOISE: torch.tensor(noise)}}, 1))
    return method, [state.tensors["all"] for state in states]


def right(model, own):
    return (model(own.x).argmax(dim=1) == own.y).float()


@pytest.mark.parametrize("noise", [0.0, 4.0])
@pytest.mark.parametrize("part", [0, 3, 5])
def test_it_reads_the_embedding_and_the_means_of_two_inner_blocks(noise, part):
    method, models = trained(own := examples(part), noise)
    assert right(method.restore(SETTING, "all", models[-1]), own).mean() > 0.95


def test_the_head_on_the_embedding_works_without_the_inner_blocks():
    method, models = trained(own := examples(part=0), 4.0)
    alone = method.restore(replace(SETTING, statistics=()), "all", omit(models[-1], "inner_blocks."))
    assert right(alone, Examples(own.x[:, :WIDTH], own.y)).mean() > 0.95


def test_the_centre_weighs_each_number_of_a_sum_by_its_noise():
    # 100 units, and noise that gives each mean a variance of 0.01. The doubt is 0.4 / 40 = 0.01, so the gain is a half.
    # The shift of 0.8 surprises: its doubt becomes 0.64 - 14 * 0.01 = 0.5, and its gain 0.5 / 0.51.
    total = torch.tensor([80 * ALONG, 10 * ALONG, *[0] * 38, 100 * ONE])
    moved = Centre.unknown(40).moved(total, 10 * ALONG)
    assert moved.mean.tolist() == pytest.approx([0.8 * 0.5 / 0.51, 0.05, *[0] * 38], rel=1e-5)
    assert moved.doubt.tolist() == pytest.approx([0.5 * 0.01 / 0.51, *[0.005] * 39], rel=1e-4)


def test_late_updates_do_not_move_the_centre():
    own, other = examples(part=0), Examples(-examples(part=0).x, examples(part=0).y)
    _, alone = trained(own, 0.0)
    _, both = trained(own, 0.0, members=lambda base: [(own, 0), *[(other, 1)] * (base > 0)])
    assert torch.equal(alone[-1]["solver.centre"], both[-1]["solver.centre"])


SCHEDULES = {
    "slow": lambda base, few, many: [(few, 0), *[(many, 1)] * (base % 2)],
    "slower": lambda base, few, many: [(few, 0), *[(many, 3)] * (base % 4 == 3)],
    "dies": lambda base, few, many: [(few, 0), *[(many, 0)] * (base < 10)],
    "comes late": lambda base, few, many: [(few, 0), *[(many, 0)] * (base >= 8)],
}


@pytest.mark.parametrize("noise", [0.0, 1.0])
@pytest.mark.parametrize("schedule", SCHEDULES)
def test_any_owners_may_be_in_a_sum(schedule, noise):
    own = examples(part=0, gap=0.3)
    few, many = own.select(torch.arange(60)), own.select(torch.arange(60, 600))
    method, with_all = trained(own, noise)
    _, models = trained(own, noise, members=lambda base: SCHEDULES[schedule](base, few, many))
    best, found = (right(method.restore(SETTING, "all", run[-1]), own).mean() for run in (with_all, models))
    assert found > best - 0.03 > 0.85
    assert float(models[-1]["solver.units"]) == pytest.approx(600, rel=0.05)


def recalls(own, has, **params):
    """Of the images with each label, and of those without it."""
    method, models = trained(own, 2.0, of=LABELS, **params)
    is_right = (log_odds(method.restore(LABELS, "all", models[-1])(own.x)) > 0) == has
    return (is_right & has).sum(dim=0) / has.sum(dim=0), (is_right & ~has).sum(dim=0) / (~has).sum(dim=0)


def test_it_learns_several_labels_and_takes_no_unknown_one_as_absent():
    own, has = labelled()
    found, ruled_out = recalls(own, has)
    as_absent, _ = recalls(Examples(own.x, own.y.clamp(min=ABSENT)), has)
    assert ruled_out.min() > 0.95 and found[0] > 0.95 and found[1] > 0.8 and as_absent[1] < 0.3


def test_balanced_labels_find_more_of_a_rare_one():
    own, has = labelled(gap=0.25)
    (plain, _), (balanced, ruled_out) = (recalls(own, has, class_weight=weight) for weight in ("none", "balanced"))
    assert balanced[1] > plain[1] + 0.2 and ruled_out.min() > 0.7


def test_an_earlier_model_is_kept_while_the_centre_is_found():
    method, first = trained(own := examples(part=5), 4.0)
    start, later = omit(first[-1], SOLVER), replace(SETTING, experiment=MADE.model_copy(update={"start_from": "run"}))
    _, models = trained(own, 4.0, of=later, start=start)
    assert all(torch.equal(models[4][name], t) for name, t in start.items())
    assert min(right(method.restore(later, "all", model), own).mean() for model in models) > 0.95


def test_a_short_run_takes_no_huge_step_from_an_earlier_model_and_a_usual_one_keeps_its_steps():
    def step(units, rounds, is_new):
        numbers = {"units": units, "rounds": rounds, "is_new": is_new}
        solver = replace(first_solver(SETTING, None), **{name: torch.tensor([float(n)]) for name, n in numbers.items()})
        return units * solver.step_size(noise=1.2)

    assert step(60, 2, is_new=False) == pytest.approx(LONGEST_STEP) and step(60, 2, is_new=True) > 3 * LONGEST_STEP
    assert all(step(units, ROUNDS, is_new=False) == step(units, ROUNDS, is_new=True) for units in (60, 6000))


def test_balanced_classes_find_a_rare_one_also_by_default():
    own, recall, is_flagged = examples(part=0, every=20, gap=0.15), {}, {}
    for weight in "none", "balanced", None:
        method, models = trained(own, 6.0, class_weight=weight)
        recall[weight] = right(method.restore(SETTING, "all", models[-1]), own)[own.y == 1].mean()
        is_flagged[weight] = has_rare_class(models[-1])
    assert recall["none"] < 0.3 and recall["balanced"] > 0.6 and recall[None] > 0.6
    assert is_flagged == {"none": False, "balanced": True, None: True}


@pytest.mark.parametrize(("every", "images"), [(2, 600), (4, 600), (20, 40)], ids=["even", "uneven", "unclear"])
def test_only_a_clearly_rare_class_is_balanced_unless_that_is_asked(every, images):
    own = examples(part=0, every=every).select(torch.arange(images))
    (_, plain), (_, asked) = (trained(own, 6.0, class_weight=weight) for weight in (None, "balanced"))
    assert not plain[-1]["solver.is_balanced"] and asked[-1]["solver.is_balanced"]
    assert not has_rare_class(plain[-1]) and not has_rare_class(asked[-1])


def test_the_default_counts_no_class_without_noise_and_even_classes_only_once():
    own, exact = examples(part=0), replace(SETTING, experiment=MADE.model_copy(update={"privacy": None}))
    for of, counted in (SETTING, [True, False]), (exact, [False, False]):
        method, models = trained(own, 4.0, of=of)
        updates = [method.train(Client("a", 0, of, model, own, own)) for model in models[:2]]
        assert [bool(update.tensors["classes"].any()) for update in updates] == counted


def test_a_class_whose_owner_comes_after_the_counting_does_not_swamp_the_others():
    own = examples(part=0, gap=0.15)
    early, late = (own.select((own.y == label).nonzero()[:, 0]) for label in (0, 1))
    method, models = trained(own, 4.0, members=lambda base: [(early, 0), *[(late, 0)] * (base >= 4)])
    assert right(method.restore(SETTING, "all", models[-1]), early).mean() > 0.5


SHARES = {"two": [1, 1], "eight": [1] * 8, "uneven": [8, 8, *[3] * 6], "rare": [19, 1], "long tail": [14, *[1] * 7]}


def known_classes(shares=SHARES["eight"]):
    """Classes for which no model has a better balanced accuracy than zero-shot. 3,000 images are for training."""
    y = torch.arange(len(shares)).repeat_interleave(torch.tensor(shares))[torch.arange(6000) % sum(shares)]
    texts = torch.eye(128)[: len(shares)]
    x = 1 + 0.5 * torch.randn(6000, 128, generator=generator(0)) + 1.3 * texts[y]
    names = tuple("abcdefgh"[: len(shares)])
    return Setting(MADE, names, texts, 50.0, 128, ""), Examples(functional.normalize(x, dim=1), y)


def gain(of, own, images, draws):
    """Of the headline over zero-shot's on new images, in the mean of some draws of the noise."""
    new, gains = own.select(torch.arange(3000, 6000)), []
    for seed in range(draws):
        method, models = trained(own.select(torch.arange(images)), 4.65, of=of, seed=seed)
        before, after = (right(method.restore(of, "all", model), new) for model in (models[0], models[-1]))
        weights = 1 / new.y.bincount()[new.y] if has_rare_class(models[-1]) else None
        gains.append(np.average(after - before, weights=weights))
    return np.mean(gains)


@pytest.mark.parametrize("images", [8, 32, 64, 128, 512, 3000])
@pytest.mark.parametrize("shares", SHARES)
def test_a_head_stays_near_a_good_zero_shot_at_any_size(shares, images):
    assert gain(*known_classes(SHARES[shares]), images, draws=3) > -0.02


@pytest.mark.parametrize("images", [256, 1000, 3000])
@pytest.mark.parametrize("shares", ["eight", "rare", "long tail"])
def test_a_head_stays_near_a_zero_shot_that_is_right_but_unsure(shares, images):
    of, own = known_classes(SHARES[shares])
    assert gain(replace(of, scale=25.0), own, images, draws=3) > -0.02


def test_the_first_gradient_does_not_mend_again_what_the_centring_mends():
    of, own = known_classes()
    texts = of.texts + 0.01 * (torch.arange(8) == 0)[:, None]  # zero-shot prefers the first class
    short = {"solver.rounds": torch.tensor([2.0])}
    method, models = trained(own.select(torch.arange(3000)), 1.5, of=replace(of, texts=texts), start=short)
    scores = [right(method.restore(of, "all", model), own).mean() for model in (models[0], models[2])]
    assert scores[0] < 0.6 and scores[1] > 0.78


@pytest.mark.parametrize("images", [1024, 3000])
def test_a_head_leaves_a_bad_zero_shot(images):
    of, own = known_classes()
    assert gain(replace(of, texts=of.texts.roll(1, dims=0)), own, images, draws=1) > 0.3


def test_gradients_that_only_sharpen_the_texts_are_no_evidence_and_trust_never_falls():
    texts = torch.tensor([[1.0, 0], [-1, 0]])
    along, across = functional.pad(100 * texts, (0, 1)), functional.pad(100 * texts, (1, 0))
    assert Evidence.of({}).added(along, 1.0, 10, texts).trust == 0
    shown = Evidence.of({}).added(across, 1.0, 10, texts)
    assert shown.trust == 1 == Evidence.of(shown.tensors()).added(-across, 1.0, 10, texts).trust


def test_a_head_without_a_text_tower_has_no_zero_shot_to_stay_near():
    own = examples(part=0, gap=3).select(torch.arange(30))
    of = replace(SETTING, texts=0 * SETTING.texts, has_text=False)
    method, models = trained(own, 4.0, of=of)
    assert right(method.restore(of, "all", models[-1]), own).mean() > 0.9


@pytest.mark.parametrize("version", [0, 2, 10])
def test_a_stored_model_goes_on_without_caution_and_without_balance(version):
    own = examples(part=0, every=20).select(torch.arange(30))
    method, models = trained(own, 4.0, start={"solver.is_cautious": torch.zeros(1)}, class_weight="none")
    stored = omit(omit(models[version], "solver.is_cautious"), "solver.has_rare_class")
    today = ClippedLogistic(ClippedLogistic.Params())

    def next_model(of, model):
        sums = of.train(Client("a", version, SETTING, model, own, own)).tensors | {NOISE: torch.tensor(4.0)}
        return of.merge(State({"all": model}), {"all": sums}, 1).tensors["all"]

    expected, found = next_model(method, models[version]), next_model(today, stored)
    assert all(torch.equal(found[name], t) for name, t in expected.items())
    assert version < 4 or not torch.equal(found["weight"], stored["weight"])


@pytest.mark.parametrize("size", [1, 30])
@pytest.mark.parametrize("of", [SETTING, LABELS], ids=["classes", "labels"])
def test_no_unit_moves_a_sum_by_more_than_1_whatever_the_model(size, of):
    own = labelled()[0] if of is LABELS else examples(part=3)
    method, models = trained(own, 4.0, of=of, class_weight="balanced")

    def update(model, start):
        some, groups = Examples(own.x[start:60], own.y[start:60]), torch.arange(60 - start) // size
        client = Client("a", 0, of, model, some, some, groups=groups if size > 1 else None)
        return flatten(method.train(client).tensors)

    of_solver = ("centre", "doubt", "shares", "is_balanced", "has_labels", "has_rare_class")
    names = (*(SOLVER + name for name in of_solver), "bias")
    changes = [{name: torch.full_like(models[0][name], value)} for name in names for value in (0, -50, torch.nan)]
    for model in models[0], models[3], models[4]:
        moves = [(update(model | more, 0) - update(model | more, size)).norm() for more in [{}, *changes]]
        assert all(move <= 1 + 1e-9 for move in moves) and max(moves) > 0.7
    assert max(moves) > 0.99


def test_counts_get_the_noise_that_they_state():
    sent = ExactCounts(torch.zeros(4), torch.zeros(4000)).noised(3.0, per_class=True)
    assert sent.noise == pytest.approx(3 * 2**0.5) and np.std(sent.classes) == pytest.approx(sent.noise, rel=0.07)


@pytest.mark.parametrize(("images", "noise"), [(30, 3.4), (90, 3.4), (90, 10), (2000, 3.4)])
def test_the_intervals_cover_the_images_and_the_noise(images, noise):
    draw, covered = np.random.default_rng(0), []
    for _ in range(300):
        cells = draw.multinomial(images, [0.15, 0.05, 0.3, 0.5]) + draw.normal(0, noise, 4)
        found = NoisyScores.of({"a": NoisyCounts(outcomes=tuple(cells), noise=noise)}, ())
        covered.append((found.accuracy.low <= 0.8 <= found.accuracy.high, abs(found.gain - 0.25) <= found.margin))
    assert all(0.92 <= share < 0.999 for share in np.mean(covered, axis=0))


def answers(right, y):
    """Those of a model that is right on some images of two classes."""
    return Scored(functional.one_hot(torch.where(right, y, 1 - y), 2).float(), y)


def test_balanced_counts_are_one_table_to_which_an_image_adds_1():
    y = (torch.arange(100) < 10).long()
    model, zero_shot = answers(torch.arange(100) < 70, y), answers(y == 0, y)
    exact = ExactCounts.of(replace(model, has_rare_class=True), zero_shot, torch.ones(100).double(), 2)
    sent = exact.noised(1e-3, per_class=True)
    assert np.round(sent.classes).tolist() == [[0, 30, 0, 60], [0, 0, 10, 0]]
    assert sent.outcomes == pytest.approx(np.sum(sent.classes, axis=0))
    scores = NoisyScores.of({"a": sent}, ("common", "rare"))
    assert (scores.accuracy.value, scores.zero_shot.value) == pytest.approx(((2 / 3 + 1) / 2, 1 / 2), abs=0.01)
    assert scores.has_learned and NoisyScores.of({"a": sent}, ()).gain == pytest.approx(0.7 - 0.9, abs=0.01)
    withheld = exact.noised(1e-3, per_class=False)
    assert not (withheld.classes or NoisyScores.of({"a": withheld}, ("common", "rare")).is_balanced)


def test_balanced_counts_get_the_noise_that_they_state():
    sent = ExactCounts(torch.zeros(4), torch.zeros(4000), is_balanced=True).noised(3.0, per_class=True)
    assert np.std(sent.classes) == pytest.approx(3, rel=0.07) and sent.of_class(0).noise == pytest.approx(3)
    assert sent.noise == pytest.approx(3 * 1000**0.5)


def test_counts_whose_classes_have_another_form_are_refused():
    with pytest.raises(ValueError, match="4 counts"):
        NoisyCounts(outcomes=(1, 2, 3, 4), classes=((1, 2), (3, 4)), noise=1, is_balanced=True)


@pytest.mark.parametrize("rare", [2, 8, 60])
def test_the_balanced_intervals_cover_the_images_and_the_noise(rare):
    draw, covered = np.random.default_rng(0), []
    for _ in range(200):
        exact = [draw.multinomial(200, [0.05, 0.25, 0.05, 0.65]), draw.multinomial(rare, [0.15, 0.05, 0.65, 0.15])]
        cells = exact + draw.normal(0, 1, (2, 4))
        counts = NoisyCounts(outcomes=tuple(cells.sum(0)), classes=cells.tolist(), noise=2**0.5, is_balanced=True)
        found = NoisyScores.of({"a": counts}, ("common", "rare"))
        covered.append((found.accuracy.low <= 0.75 <= found.accuracy.high, abs(found.gain - 0.2) <= found.margin))
    assert all(share >= 0.92 for share in np.mean(covered, axis=0))


def test_a_model_of_another_form_is_refused_because_broadcasting_would_undo_the_clipping():
    method, models = trained(own := examples(part=0), 4.0)
    hostile = models[-1] | {"solver.columns": models[-1]["solver.columns"][None]}
    with pytest.raises(Refused, match="form of version 0"):
        method.train(Client("a", 0, SETTING, hostile, own, own))
    with pytest.raises(ValueError, match="one row"):
        clipped_sum(torch.ones(3, 3), torch.ones(3, 1, 3))
