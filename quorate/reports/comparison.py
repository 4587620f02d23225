"""Compares runs by their events. Never imports torch.

Runs that had the same images and differ only in their seed form a group.

A simulation recognises images by their contents and names, so a renamed image counts as another one. Of runs with
sites, only the numbers of images are compared. Intervals use Student's t, and need three seeds.
"""

import re
import string
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from statistics import fmean
from typing import Any

from pydantic import ValidationError

from quorate.infra.terminal.formatting import dotted
from quorate.orchestrator.outcome import absences, overall, private_scores, reviews
from quorate.orchestrator.outcome.confidence_intervals import mean_interval
from quorate.orchestrator.outcome.retrieval import retrieval_at
from quorate.orchestrator.storage.places import in_project
from quorate.reports import retrieval
from quorate.schemas.advice import Command
from quorate.schemas.base import canonical
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events._image_sets import ImageSet
from quorate.schemas.from_events.comparison import ComparedRun, Comparison, Difference, Estimate, SeedGroup
from quorate.schemas.from_events.measure import Measure, measured
from quorate.schemas.from_events.totals import Totals
from quorate.schemas.report import Accuracies
from quorate.schemas.rounds import Rounds
from quorate.schemas.run_records import Event

MEASURES = ("mean", "gain", "worst", "held_out")

NUMBER = re.compile(r"[-+]?[0-9]{1,17}(\.[0-9]*)?([eE][-+]?[0-9]{1,2})?")
"""A number that is written as text."""

Seeds = dict[str, dict[int, float]]
"""{measure: {seed: value}}."""


@dataclass(frozen=True)
class _Run:
    """A run. settings: all that distinguishes its group from others, so neither name nor seed.

    scores: those of its owners, in its measure.
    """

    line: ComparedRun
    experiment: Experiment
    settings: dict[str, Any]
    images: ImageSet
    notes: Sequence[str]
    measure: Measure
    scores: Accuracies


def compare(journals: Mapping[str, Sequence[Event]]) -> Comparison:
    """Compare runs by their events. Raises ConfigError for a run without version 0 or of another Quorate version."""
    runs = [_read(name, events) for name, events in journals.items()]
    if len(objectives := sorted({run.experiment.objective for run in runs})) > 1:
        message = f"accuracy means different things for the objectives {' and '.join(objectives)}"
        raise ConfigError(message, hint="compare the runs of one objective")
    if any(run.measure == "accuracy" for run in runs):
        return _compared(runs)
    shown = [replace(run, line=run.line.model_copy(update=_figures(run.scores))) for run in runs]
    return _compared(runs).model_copy(update={f"by_{runs[0].measure.lower()}": _compared(shown)})


def _compared(runs: Sequence[_Run]) -> Comparison:
    groups = _groups(runs)
    names = {run.line.run: name for name, members in groups.items() for run in members}
    settings = {name: dotted(members[0].settings) | _data(members[0], runs) for name, members in groups.items()}
    by_seed = {name: _by_seed(members) for name, members in groups.items()}
    first, *others = by_seed
    differences = [_difference(other, first, by_seed) for other in others]
    return Comparison(
        runs=tuple(run.line.model_copy(update={"group": names[run.line.run]}) for run in runs),
        groups=tuple(
            _group(name, members, _differing(settings[name], settings.values())) for name, members in groups.items()
        ),
        differences=tuple(d for d in differences if d.estimates),
        notes=(*_notes(runs), *(note for run in runs for note in run.notes)),
    )


def round_mode(spec: Rounds) -> str:
    """The name of a round rule, derived from its numbers (docs/rounds.md, the round rule)."""
    if spec.refill == "at_arrival":
        name = "FedAsync" if spec.quorum == 1 and spec.apply == "mix" else "FedBuff"
        return f"{name}, {spec.quorum} of {spec.in_flight}"
    if spec.quorum == spec.in_flight:
        return f"synchronous, {spec.in_flight}"
    if spec.max_staleness == 0 and spec.grace_s == 0:
        return f"over-selection, {spec.quorum} of {spec.in_flight}"
    return f"{spec.quorum} of {spec.in_flight}"


def _read(name: str, events: Sequence[Event]) -> _Run:
    totals = Totals(events)
    if not totals.counts["started"]:
        raise ConfigError(f"run {name} has no version 0 yet", hint=Command("runs") + " shows its status")
    try:
        experiment = in_project(Experiment.from_stored(totals.started.experiment))
    except ValidationError:
        raise ConfigError(f"run {name} was made by another version of quorate and cannot be compared") from None
    closes = [e for e in events if e.event == "closed"]
    line = ComparedRun(
        run=name,
        group="",
        seed=experiment.seed,
        status=totals.finished.status if totals.finished else "unfinished",
        version=totals.version,
        **_figures(totals.evaluations.report(totals.version)),
        bytes_up=totals.bytes_up,
        bytes_down=totals.bytes_down,
        seconds=closes[-1].at - events[0].at if closes else 0.0,
        virtual=totals.started.virtual,
    )
    settings = _numbers(experiment.model_dump(mode="json", exclude={"name", "seed", "legacy"}))
    settings["code_version"] = totals.started.code_version
    measure, shown = measured(totals.evaluations)
    notes = [absences.footnote(name)] if totals.evaluations.left_out(totals.version) else []
    notes += [f"{name}: {said}" for said in _remarks(events, totals, measure, line.mean)]
    images = ImageSet.of(experiment, totals)
    return _Run(line, experiment, settings, images, notes, measure, shown.report(totals.version))


def _remarks(events: Sequence[Event], totals: Totals, measure: Measure, mean: float | None) -> Iterator[str]:
    known, version = totals.evaluations, totals.version
    yield from absences.sentences(absences.find(events, known, version) if totals.finished else ())
    yield from reviews.warning(reviews.review_at(known, version), measure)
    yield from overall.sentences(overall.overall_at(known, version), mean)[:1]
    if noisy := private_scores.noisy_scores_at(known, version):
        yield f"{private_scores.headline(noisy)}, from noisy counts"
    if recalls := retrieval_at(known, version):
        yield retrieval.headline(recalls)


def _figures(scores: Accuracies) -> dict[str, Any]:
    """The fields of a `ComparedRun` that say how good it is."""
    before, after = scores.change()
    held_out = [h.final for h in scores.held_out.values() if h.final is not None]
    return {
        "zero_shot": before,
        "mean": scores.mean,
        "gain": None if before is None or after is None else after - before,
        "worst": scores.worst,
        "held_out": fmean(held_out) if held_out else None,
    }


def _numbers(value: Any) -> Any:
    """The settings with one spelling per number: earlier runs hold the text 1e-3 where later ones hold 0.001."""
    if isinstance(value, dict):
        return {key: _numbers(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [_numbers(inner) for inner in value]
    if isinstance(value, str) and NUMBER.fullmatch(value):
        value = float(value)
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _groups(runs: Iterable[_Run]) -> dict[str, list[_Run]]:
    """The groups by name, in the order of their first runs."""
    groups: dict[str, list[_Run]] = {}
    for run in runs:
        fitting = (name for name, members in groups.items() if _belongs(run, members))
        groups.setdefault(next(fitting, _group_name(len(groups))), []).append(run)
    return groups


def _belongs(run: _Run, members: Sequence[_Run]) -> bool:
    has_other_data = any(run.images.has_other_data(member.images) for member in members)
    return not has_other_data and canonical(run.settings) == canonical(members[0].settings)


def _data(run: _Run, runs: Iterable[_Run]) -> dict[str, str]:
    """The images as a setting, named after the first run that had them."""
    return {"images": f"as in {next(r for r in runs if not r.images.has_other_data(run.images)).line.run}"}


def _notes(runs: Sequence[_Run]) -> Iterator[str]:
    """Which runs were not tested on the images of the first run with their seed, or else of the first run."""
    firsts = {run.line.seed: run for run in reversed(runs)}
    causes: dict[tuple[str, str], list[str]] = {}
    have_seeds_split = False
    for run in runs:
        first = runs[0] if firsts[run.line.seed] is run else firsts[run.line.seed]
        if not run.images.has_other_test(first.images):
            continue
        if run.images.has_other_data(first.images):
            causes.setdefault(("other data", _with_count(first)), []).append(_with_count(run))
        elif run.line.seed == first.line.seed:
            causes.setdefault(("another split", _with_count(first)), []).append(_with_count(run))
        else:
            have_seeds_split = True
    for (cause, reference), others in causes.items():
        why = f"{', '.join(others)} had {cause} than {reference}"
        yield f"the test images differ, so the accuracies are not comparable: {why}"
    if have_seeds_split:
        yield "each seed draws other test images from the same data"
    if len(runs) > 1 and any(run.experiment.privacy for run in runs):
        yield "each private run draws new noise, so a difference between single runs may be chance"


def _with_count(run: _Run) -> str:
    return f"{run.line.run} ({run.images.test_count:,} test images)"


def _group_name(number: int) -> str:
    return string.ascii_lowercase[number] if number < 26 else f"g{number + 1}"


def _group(name: str, members: Sequence[_Run], differs: dict[str, Any]) -> SeedGroup:
    experiment = members[0].experiment
    return SeedGroup(
        group=name,
        method=experiment.method.name,
        codec=experiment.codec.name,
        mode=round_mode(experiment.rounds),
        differs=differs,
        runs=tuple(run.line.run for run in members),
        estimates=_estimates(_by_seed(members)),
    )


def _by_seed(members: Iterable[_Run]) -> Seeds:
    """The measures of the finished runs. Runs with the same seed count once, with their mean."""
    collected: dict[str, dict[int, list[float]]] = {measure: {} for measure in MEASURES}
    for line in (run.line for run in members if run.line.status == "finished"):
        for measure in MEASURES:
            if (value := getattr(line, measure)) is not None:
                collected[measure].setdefault(line.seed, []).append(value)
    return {measure: {seed: fmean(values) for seed, values in seeds.items()} for measure, seeds in collected.items()}


def _estimates(by_seed: Seeds) -> dict[str, Estimate]:
    return {measure: mean_interval(list(seeds.values())) for measure, seeds in by_seed.items() if seeds}


def _difference(name: str, minus: str, by_seed: Mapping[str, Seeds]) -> Difference:
    """The paired difference over at least two common seeds. Pairing removes what a seed does to both groups."""
    own, other = by_seed[name], by_seed[minus]
    common = {measure: sorted(own[measure].keys() & other[measure].keys()) for measure in MEASURES}
    paired = {m: {s: own[m][s] - other[m][s] for s in seeds} for m, seeds in common.items() if len(seeds) > 1}
    return Difference(group=name, minus=minus, estimates=_estimates(paired))


def _differing(settings: Mapping[str, Any], groups: Collection[Mapping[str, Any]]) -> dict[str, Any]:
    """Those settings that are not the same in all groups."""
    return {path: value for path, value in settings.items() if any((path, value) not in g.items() for g in groups)}
