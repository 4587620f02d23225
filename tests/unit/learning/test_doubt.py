"""The temperature, the threshold of the error rate, and the outline of the training images."""

import math
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from pydantic import ValidationError
from scipy.stats import binom
from torch.nn import functional

from benchmarks.photos.doubt import membership
from quorate.data.splitting.owners import Owner
from quorate.data.train_test_split import Parts
from quorate.learning.inference._familiar import distance_of, outline
from quorate.learning.inference._flags import Flags
from quorate.learning.inference._temperature import confidence
from quorate.orchestrator.engine.effects.update_checks import _impossible_doubt
from quorate.plugin import Choice, Examples, Images
from quorate.reports import _limits
from quorate.reports._doubt import sentences
from quorate.reports.exported import Exported
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.from_events._reliability import ReportedDoubt
from quorate.schemas.scores import _doubt
from quorate.schemas.scores._doubt import Confidence, Doubt, Margins, PooledDoubt
from quorate.workers.scoring._doubt_sums import _margins, in_bins
from quorate.workers.scoring.owner_scores import Scored
from quorate.workers.scoring.scorer import Scorer
from tests.support.product import ClientResult, Description, Evaluations, Event, OpenTask, Split, generator
from tests.support.toys import written


def honest(images, seed=0, spread=4.0):
    """Logits of four classes, and labels that are drawn with their probabilities."""
    logits = spread * torch.randn(images, 4, generator=generator(seed))
    return logits, torch.multinomial(logits.softmax(dim=1), 1, generator=generator(seed, "y"))[:, 0]


@pytest.mark.parametrize("factor", [0.4, 3.0])
def test_the_sums_of_several_owners_find_the_temperature_that_undoes_a_factor(factor):
    logits, y = honest(9000)
    total = Confidence.total([confidence(factor * logits[own::3], y[own::3]) for own in range(3)])
    assert total.temperature() == pytest.approx(factor, rel=0.08)
    exact = (factor * logits / total.temperature()).softmax(dim=1).amax(dim=1).mean()
    assert total.mean(total.temperature()) == pytest.approx(float(exact), abs=0.003)


def test_a_gap_that_chance_explains_changes_nothing():
    logits, y = torch.tensor([[math.log(9), 0.0]]).expand(100, 2), torch.zeros(100, dtype=torch.int64)
    y[:12] = 1  # it claims 90 % and has 88 ± 3.3
    assert confidence(logits, y).temperature() == 1
    y[:40] = 1
    found = confidence(logits, y)
    assert found.mean(found.temperature()) == pytest.approx(0.6, abs=0.012)
    assert confidence(logits[:0], y[:0]).temperature() == 1


@pytest.mark.parametrize(("errors", "images", "rate"), [(0, 45, 0.05), (3, 100, 0.05), (49_800, 10**6, 0.05)])
def test_the_binomial_probability_is_scipys(errors, images, rate):
    assert _doubt._chance_of_so_few(errors, images, rate) == pytest.approx(binom.cdf(errors, images, rate), rel=1e-6)


def test_five_percent_need_45_right_answers():
    few, enough = (Doubt().certified(0.05, Margins(right={16: n})) for n in (44, 45))  # 0.95^45 < 0.1
    assert few.least_margin == math.inf and "needs 45 or more independent images" in few.why_no_promise
    assert enough.least_margin == 2 and not enough.why_no_promise
    wrong = Doubt().certified(0.05, Margins(right={16: 90}, wrong={16: 10}))
    assert wrong.least_margin == math.inf and "do not prove" in wrong.why_no_promise


def test_the_true_error_rate_exceeds_the_promise_in_at_most_a_tenth_of_the_draws():
    logits, y = honest(60_000)
    probabilities, errors, shares = logits.softmax(dim=1), [], []
    risks = 1 - probabilities.amax(dim=1)
    for some in torch.arange(60_000).view(200, 300):
        doubt = Doubt().certified(0.05, _margins([Scored(logits[some], y[some])]))
        sure = ~Flags(doubt, None)(logits[:6000], probabilities[:6000])["unsure"]
        errors.append(float(risks[:6000][sure].mean().nan_to_num(0)))
        shares.append(float(sure.float().mean()))
    assert risks.mean() > 0.15 and np.mean(np.array(errors) > 0.05) <= 0.1 and np.median(shares) > 0.4


@pytest.mark.parametrize("temperature", [0.25, 1.0, 5.0])
def test_the_flag_agrees_with_the_counts_at_any_temperature(temperature):
    logits, y = honest(2000)
    counted = _margins([Scored(logits, y)])
    flags = Flags(Doubt(temperature=temperature).certified(0.05, counted), None)
    sure = ~flags(logits, (logits / temperature).softmax(dim=1))["unsure"]
    assert 0 < int(sure.sum()) == counted.answered(counted.first_sure_bin(0.05)) < 2000


def test_a_model_with_huge_logits_answers_what_its_report_says():
    logits = torch.tensor([[300.0, 0.0], [150.0, 0.0], [2.0, 0.0]]).repeat(60, 1)
    y = torch.tensor([0, 0, 1]).repeat(60)
    doubt = Doubt().certified(0.05, _margins([Scored(logits, y)]))
    assert Flags(doubt, None)(logits, logits.softmax(dim=1))["unsure"].tolist() == y.bool().tolist()
    assert _margins([Scored(logits, y)]).answered(doubt.first_sure_bin) == 120
    assert Flags(doubt, None)(logits, torch.full((1, 2), math.nan))["unsure"].all()


def sums(images, certifying):
    counted = confidence(*honest(images))
    return PooledDoubt(validation=counted, test=counted, certifying=Margins(right={16: certifying}))


def reported(**facts):
    """Of a run with an error rate and the clients a and b. facts: by the clients that have evaluated it."""
    events = [
        ("started", None, {"experiment": {"evaluate": {"error_rate": 0.05}}}),
        ("described", None, {"clients": {"a": {}, "b": {}}, "held_out": []}),
        *(("evaluated", client, own) for client, own in facts.items()),
    ]
    return ReportedDoubt(
        Evaluations(Event(event=e, at=0, wall=0, version=0, client=c, facts=f) for e, c, f in events), 0
    )


def limits(doubt, rate_of_run=None, *, is_of_site=False):
    facts = AdapterFacts.model_construct(backbone=Choice(name="tiny"), classes=("x", "y"), doubt=doubt)
    experiment = {"evaluate": {"error_rate": rate_of_run}}
    evaluations = Evaluations([Event(event="started", at=0, wall=0, version=0, facts={"experiment": experiment})])
    return " ".join(_limits.section(evaluations, Exported(facts), is_of_site=is_of_site).sentences)


def test_a_promise_names_the_owners_that_it_leaves_out():
    own = {"doubt": sums(100, 50).model_dump(), "margins": {"right": {16: 9}}}
    one, both = reported(a=own, b={}), reported(a=own, b=own)
    assert list(sentences(one.for_report()))[-1].endswith("nor for owners that sent no counts: b")
    assert "all owners except 1 that sent no counts" in limits(one.for_model())
    assert "for the images of this site's owners, taken" in limits(both.for_model(), is_of_site=True)
    assert "no counts" not in limits(both.for_model()) + "".join(sentences(both.for_report()))


def test_a_card_claims_neither_a_calibration_nor_a_rate_that_the_model_lacks():
    assert "are not calibrated" in limits(reported().for_model())
    doubt = reported(a={"doubt": sums(100, 50).model_dump()}).for_model()
    assert "are calibrated" in limits(doubt) and "belong to the run" not in limits(doubt, 0.05)
    assert "The error rate of 10 % above and its figures belong to the run" in limits(doubt, 0.1)


def test_a_worker_cannot_certify_with_more_images_than_it_has():
    task = OpenTask(task_id="t", kind="evaluate", base=0, clients=("a",), asked_at=0)
    described = [Description.model_construct(clients={"a": Split(val=100), "b": Split(val=10**6)})]

    def problem(**facts):
        return _impossible_doubt(ClientResult(client="a", metrics={"examples": 9}, **facts), task, described)

    assert not problem(doubt=sums(100, 50), margins=Margins(right={0: 9}))
    assert "more validation images" in problem(doubt=sums(100, 1000))
    assert "not one for each test image" in problem(margins=Margins(right={0: 10}))


def test_the_largest_sums_leave_an_adapter_readable():
    own = {"doubt": sums(100, _doubt.MOST_IMAGES).model_dump()}
    doubt = reported(a=own, b=own).for_model()
    assert Doubt.model_validate_json(doubt.model_dump_json()) == doubt


def features(images, seed, centre=0):
    """Unit features of 300 numbers, with four strong directions and a little of all others."""
    frame = torch.randn(5, 300, generator=generator(centre, "frame"))
    strong, weak = (torch.randn(images, n, generator=generator(seed, n)) for n in (4, 300))
    return functional.normalize(frame[0] + 0.3 * strong @ frame[1:] + 0.3 * weak, dim=1)


def outline_of(x):
    z = functional.pad(x.double(), (0, 1), value=1.0)
    return outline([z.T @ z]) | {"familiar.blank": features(2, 9)}


def test_other_images_are_unfamiliar_and_few_own_ones_are():
    distance = distance_of(outline_of(features(300, 0)), [300])
    first = _doubt.first_unfamiliar_bin(in_bins(distance(features(1000, 1))))
    flags = Flags(Doubt(unfamiliar_from=_doubt.lower_edge(first)), distance)
    own, others = (flags(x, None)["unfamiliar"].float().mean() for x in (features(4000, 2), features(200, 3, centre=1)))
    assert 0 < own <= 0.02 and others > 0.95


def test_a_blank_image_is_unfamiliar_even_within_the_outline():
    distance = distance_of(outline_of(features(300, 0)), [300])
    x = torch.cat([7 * distance.blank, features(100, 2)])
    assert Flags(Doubt(unfamiliar_from=100), distance)(x, None)["unfamiliar"].tolist() == [True] * 2 + [False] * 100


def test_the_outline_does_not_show_who_was_trained_on_but_the_exact_mean_would():
    members, known, others = features(250, 0), features(3000, 1), features(1000, 2)
    tensors = outline_of(members)
    assert max(membership(tensors, members, known, others).values()) <= 0.6
    assert membership(tensors | {"familiar.mean": members.mean(dim=0)}, members, known, others)["member_mean"] > 0.7


def test_too_few_images_give_no_flag():
    assert distance_of(outline_of(features(49, 0)), [300]) is None
    assert distance_of(outline_of(features(50, 0)), [300]) is not None
    assert _doubt.first_unfamiliar_bin({0: 9}) is None and _doubt.first_unfamiliar_bin({0: 10}) == 1


def test_equal_training_images_give_a_finite_outline():
    x = features(1, 0).expand(100, -1)
    assert distance_of(outline_of(x), [300])(x).isfinite().all()


@pytest.mark.parametrize(
    "changes", [{"right": 6}, {"images": 10**9}, {"sums": [1.0]}, {"sums": [6.0] * 19}, {"sums": [math.nan] * 19}]
)
def test_impossible_sums_are_refused(changes):
    valid = {"images": 5, "right": 5, "sums": [1.0] * 19}
    Confidence.model_validate(valid)
    with pytest.raises(ValidationError):
        Confidence.model_validate(valid | changes)


def test_the_logits_of_each_fold_get_the_scale_of_the_delivered_model():
    x, folds = torch.randn(20, 3, generator=torch.Generator().manual_seed(0)), np.arange(20).reshape(5, 4)
    images = Images([Path(f"{i}.png") for i in range(20)], np.zeros(20, np.int64), ("",) * 20, ("a", "b", "c"))
    owner = Owner("north", images, Parts(folds.ravel(), folds[0, :0], folds[0, :0], folds=tuple(folds)))
    models = {(): torch.nn.Identity(), **{(fold,): Scaled(fold + 0.5) for fold in range(5)}}
    scorer = Scorer(None, SimpleNamespace(texts=x, experiment=written()), "all", {}, models)
    found = scorer.like_delivered(owner, Examples(x, torch.from_numpy(images.labels)))
    torch.testing.assert_close(torch.cat([fold.logits for fold in found]), x)


class Scaled(torch.nn.Module):
    def __init__(self, factor):
        super().__init__()
        self.factor = factor

    def forward(self, x):
        return self.factor * x


@pytest.mark.parametrize(
    ("method", "classes", "release", "expected"),
    [
        ("lora", "xy", "0.37.0", 1.25),
        ("lora", "xyz", "0.37.0", 1),
        ("lora", "xy", "0.34.0", 1),
        ("gda", "xy", "0.37.0", 1),
    ],
)
def test_new_runs_of_lora_with_two_classes_are_less_sure_unless_many_images_say_otherwise(
    method, classes, release, expected
):
    def temperature(images):
        logits, y = torch.tensor([[math.log(4), 0]]).expand(images, 2), (torch.arange(images) % 5 == 0).long()
        counted = confidence(logits, y)  # 80 % sure, and 80 % right
        events = [
            ("started", None, {"experiment": {"method": {"name": method}}, "code_version": release}),
            ("described", None, {"clients": {"a": {}}, "held_out": [], "classes": list(classes)}),
            ("evaluated", "a", {"doubt": PooledDoubt(validation=counted, test=counted).model_dump()}),
        ]
        known = Evaluations(Event(event=e, at=0, wall=0, version=0, client=c, facts=f) for e, c, f in events)
        return ReportedDoubt(known, 0).for_model().temperature

    assert temperature(25) == expected and temperature(20_000) == pytest.approx(1, abs=0.01)
