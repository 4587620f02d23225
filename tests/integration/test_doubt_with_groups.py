"""Calibration and the flag `unfamiliar` count patients, because more frames of a patient bring no more evidence."""

import json
from types import SimpleNamespace

import pytest
import torch
from pydantic import ValidationError

from quorate.data.splitting.group_split import Overlap, overlaps
from quorate.learning.linear.personal_model import adapt
from quorate.orchestrator.engine.effects.update_checks import _impossible_doubt
from quorate.reports._doubt import details, sentences
from quorate.schemas.from_events._reliability import ReportedDoubt
from quorate.schemas.messages import to_loop
from quorate.schemas.scores import _doubt
from quorate.schemas.scores._doubt import PooledDoubt
from quorate.use.scoring.scores import Answers, calibration, scores
from quorate.workers.scoring._doubt_sums import _pooled, in_bins
from quorate.workers.scoring._pairing import grouped_pairs
from quorate.workers.scoring.owner_scores import Evaluation, Scored
from tests.support.product import ClientResult, Description, Evaluations, Event, Manifest, OpenTask, Split, generator

SIZES = {
    "one": lambda patients, _: torch.ones(patients).long(),
    "even": lambda patients, _: torch.full((patients,), 25),
    "uneven": lambda patients, draw: (15 * torch.randn(patients, generator=draw).exp()).ceil().long(),
}
"""The frames of each patient. The uneven ones are 25 on average."""


def frames(patients, sizes, *seed, factor=1.0):
    """Equal frames of patients. With the factor 1 the logits are calibrated. The seed alone decides the patients."""
    draw = generator(0, *seed)
    logits = 3 * torch.randn(patients, 4, generator=draw)
    y = torch.multinomial(logits.softmax(dim=1), 1, generator=draw)[:, 0]
    distances = torch.randn(patients, generator=draw).exp()
    units = torch.arange(patients).repeat_interleave(SIZES[sizes](patients, draw))
    return Scored(factor * logits[units], y[units], units, distances[units])


def sums_of(val, test):
    """What a worker sends for one owner."""
    found = Evaluation(SimpleNamespace(name="a", parts=None), val.y, val, test, None)
    owners = SimpleNamespace(_overlaps={"val": {}, "folds": {}, "test": {}})
    return _pooled(
        [found], owners, SimpleNamespace(evaluate=SimpleNamespace(error_rate=None), may_lack_validation=False)
    )


def sent(sums):
    """The sums as the loop gets them."""
    manifest = Manifest(
        run="r", task_id="t", attempt=1, worker="w", seconds=1, results=(ClientResult(client="a", doubt=sums),)
    )
    return json.loads(to_loop(manifest))["results"][0]["doubt"]


def reported(*facts):
    """A run in which each owner has sent one of these."""
    events = [
        ("started", None, {"experiment": {"evaluate": {}}}),
        ("described", None, {"clients": {f"c{n}": {} for n in range(len(facts))}, "held_out": []}),
        *(("evaluated", f"c{n}", {"doubt": own}) for n, own in enumerate(facts)),
    ]
    known = Evaluations(Event(event=e, at=0, wall=0, version=0, client=c, facts=f) for e, c, f in events)
    return ReportedDoubt(known, 0)


def warned(patients, sizes, *, runs, factor=1.0):
    """The share of runs that say that the probabilities mislead. factor: for the logits of the test images."""
    said = 0
    for seed in range(runs):
        sums = sums_of(frames(patients, sizes, seed, "val"), frames(patients, sizes, seed, "test", factor=factor))
        said += any("mislead" in sentence for sentence in sentences(reported(sent(sums)).for_report()))
    return said / runs


def test_a_calibrated_model_is_warned_no_more_often_with_many_frames_of_each_patient():
    one, even, uneven = (warned(30, sizes, runs=300) for sizes in SIZES)
    assert even == one < 0.05 and uneven < min(0.05, one + 0.02)  # 300 runs leave 1.4 points to chance


@pytest.mark.parametrize("sizes", SIZES)
def test_a_model_that_is_far_too_sure_is_warned(sizes):
    assert warned(200, sizes, runs=40, factor=5.0) >= 0.9


@pytest.mark.parametrize("factor", [1.0, 3.0])
def test_equal_frames_change_neither_the_temperature_nor_the_threshold(factor):
    for seed in range(5):
        parts = (frames(150, sizes, seed, factor=factor) for sizes in ("one", "even"))
        one, even = (reported(sent(sums_of(part, part))).for_model() for part in parts)
        assert even.temperature == pytest.approx(one.temperature, abs=0.002) and (factor == 1 or one.temperature > 2)
        assert even.unfamiliar_from == one.unfamiliar_from is not None


def false_flags(patients, sizes, *, runs, counts_patients=True):
    """The mean share of new images that is flagged. Their distances are log-normal, as in `frames`."""
    edges = []
    for seed in range(runs):
        val = frames(patients, sizes, seed)
        counts = (grouped_pairs(val.units), len(val.y) - patients) if counts_patients else ()
        edges.append(_doubt.lower_edge(_doubt.first_unfamiliar_bin(in_bins(val._distances), *counts)))
    return float(torch.special.ndtr(-torch.tensor(edges).log()).mean())


@pytest.mark.parametrize("sizes", ["even", "uneven"])
@pytest.mark.parametrize("patients", [20, 100, 400])
def test_the_flag_keeps_its_share_of_familiar_images(patients, sizes):
    promised = max(_doubt.FALSE_FLAGS, 1 / (patients + 1))
    assert promised / 4 < false_flags(patients, sizes, runs=300) <= 1.1 * promised  # 300 runs leave 6 % to chance
    assert patients != 100 or false_flags(patients, sizes, runs=300, counts_patients=False) > 1.1 * promised


@pytest.mark.parametrize("sizes", SIZES)
def test_the_flag_needs_ten_patients_at_all_owners_together(sizes):
    def threshold(*patients):
        parts = [frames(count, sizes, owner) for owner, count in enumerate(patients)]
        return reported(*(sent(sums_of(part, part)) for part in parts)).for_model().unfamiliar_from

    assert threshold(4, 5) is None and threshold(5, 5) is not None


def test_owners_that_share_a_patient_count_each_pair_once():
    found = overlaps({"c": ["p", "q", ""], "a": ["p", "p", ""], "b": ["p", "p", "p", "q"]})
    assert found == {"a": Overlap(0, 0), "b": Overlap(1, 3 * 2), "c": Overlap(2, 5 + 1)}


def test_the_report_says_what_the_test_images_are_worth():
    def title(sizes):
        part = frames(20, sizes)
        return next(details(reported(sent(sums_of(part, part))).for_report(), 5)).title

    assert title("one") == "calibration and flags on 20 test images, in %"
    assert title("even") == "calibration and flags on 500 test images (worth 20 independent), in %"


def test_a_personal_model_takes_no_chance_for_a_gap():
    def changed(*, counts_patients):
        found = []
        for seed in range(10):
            val = frames(20, "even", seed)
            pairs = grouped_pairs(val.units) if counts_patients else 0
            found.append(adapt(val.logits, None, torch.arange(400) % 4, val.y, False, grouped_pairs=pairs))
        return sum(float(tensors["temperature"]) != 1 for tensors in found)

    assert changed(counts_patients=True) <= 3 < changed(counts_patients=False)


def test_equal_frames_change_no_figure_of_an_evaluation():
    def figures(sizes):
        part, hot = frames(40, sizes), torch.eye(4, dtype=torch.bool)
        given, flagged = part.logits.double().softmax(dim=1), part._distances > 3
        answers = Answers(tuple("abcd"), hot[part.y], hot[given.argmax(dim=1)], given, part.units, unfamiliar=flagged)
        found = calibration(answers)
        shares = [scores(answers).flags.unfamiliar, *(b.right for b in found.bins)]
        return [found.gap, found.error, *(x for share in shares for x in (share.value, share.low, share.high))]

    assert figures("even") == pytest.approx(figures("one"))


def test_only_sums_with_groups_have_their_fields():
    def fields(sizes):
        own = sent(sums_of(frames(20, sizes), frames(20, sizes)))
        return {*own, *own["validation"], *own["test"]}

    plain = {"validation", "test", "distances", "test_distances", "images", "right", "sums"}
    assert fields("one") == plain
    assert fields("even") == plain | {"grouped_pairs", "repeats"}


@pytest.mark.parametrize(("pairs", "repeats"), [(-1, 0), (10**17, 0), (0.5, 0), (0, -1), (0, 21)])
def test_impossible_counts_are_refused(pairs, repeats):
    valid = sent(sums_of(frames(20, "one"), frames(20, "one")))
    with pytest.raises(ValidationError):
        PooledDoubt.model_validate(
            valid | {"repeats": repeats, "validation": valid["validation"] | {"grouped_pairs": pairs}}
        )


def test_a_worker_cannot_undo_the_calibration_with_more_pairs_than_its_site_has():
    task = OpenTask(task_id="t", kind="evaluate", base=0, clients=("a",), asked_at=0)
    described = [Description.model_construct(clients={"a": Split(val=20), "b": Split(val=80)})]
    valid = sent(sums_of(frames(20, "one"), frames(20, "one")))

    def problem(pairs):
        sums = valid | {"validation": valid["validation"] | {"grouped_pairs": pairs}}
        return _impossible_doubt(ClientResult(client="a", doubt=sums), task, described)

    assert not problem(20 * 19 // 2 + 20 * 80) and "more pairs" in problem(10**6)
