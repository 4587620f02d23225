"""Compares runs by their events. Never imports torch.

Runs that had the same images and differ only in their seed form a group.

A simulation recognises images by their contents and names, so a renamed image counts as another one. Of runs with
sites, only the numbers of images are compared. `comparison_estimates` has the statistics.
"""

import re
import string
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from statistics import fmean
from typing import Any

from pydantic import ValidationError

from quorate.infra.terminal.formatting import dotted
from quorate.orchestrator.outcome import absences, private_scores, reviews
from quorate.orchestrator.outcome.central_test import central_test_at
from quorate.orchestrator.storage.places import in_project
from quorate.protection.choice import protection_of
from quorate.reports.comparison_estimates import Sample, differences, estimates, image_counts
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.base import canonical
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events._image_sets import ImageSet
from quorate.schemas.from_events.comparison import ComparedRun, Comparison, Difference, SeedGroup
from quorate.schemas.from_events.decline import decline_at
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.headline import plain_headline_at
from quorate.schemas.from_events.measure import measured
from quorate.schemas.from_events.overall import noisy_scores_at
from quorate.schemas.from_events.retrieval import retrieval_at
from quorate.schemas.from_events.totals import Totals
from quorate.schemas.report import Accuracies
from quorate.schemas.rounds import Rounds
from quorate.schemas.run_records import Event
from quorate.schemas.scores.headline import Headline, Measure
from quorate.schemas.scores.intervals import Estimate

LONGEST_NAME = 32
"""Characters of a group's name with its settings. Groups that need more get numbers."""

_CODE = "code of "
"""How the settings begin that hold the digest of a plugin."""

_OTHER_TESTS = {
    False: "the test images differ, so the accuracies are not comparable",
    True: "the owners' test images differ, so compare only the scores on the central test set",
}

NUMBER = re.compile(r"[-+]?[0-9]{1,17}(\.[0-9]*)?([eE][-+]?[0-9]{1,2})?")
"""A number that is written as text."""


@dataclass(frozen=True)
class _Run(Sample):
    """A run. settings: all that distinguishes its group from others, so neither name nor seed.

    scores: those of its owners, in its measure. has_own_models: each owner is scored with a model of its own.
    """

    experiment: Experiment
    settings: dict[str, Any]
    notes: Sequence[str]
    measure: Measure
    scores: Accuracies
    has_own_models: bool


def compare(journals: Mapping[str, Sequence[Event]]) -> Comparison:
    """Compare runs by their events. Raises ConfigError for a run without version 0 or of another Quorate version."""
    runs = [_read(name, events) for name, events in journals.items()]
    if len(objectives := sorted({run.experiment.objective for run in runs})) > 1:
        message = f"accuracy means different things for the objectives {' and '.join(objectives)}"
        raise ConfigError(message, hint="compare the runs of one objective")
    measures = {run.measure for run in runs if run.line.mean is not None}
    if len(measures) > 1:  # a stored run may have only accuracies
        return _compared([_without_headline(run) if run.measure != "accuracy" else run for run in runs])
    if measures <= {"accuracy"}:
        return _compared(runs)
    shown = [replace(run, line=run.line.model_copy(update=_figures(run.scores, run.line.headline))) for run in runs]
    return _compared(runs).model_copy(update={f"by_{measures.pop().lower()}": _compared(shown)})


def _without_headline(run: _Run) -> _Run:
    note = f"{run.line.run}: its {run.line.headline.name} is left out, because another run has none"
    line = run.line.model_copy(update={"headline": Headline(), "central_test": None})
    return replace(run, line=line, notes=[*run.notes, note])


def _compared(runs: Sequence[_Run]) -> Comparison:
    groups = _groups(runs)
    letters = {run.line.run: letter for letter, members in groups.items() for run in members}
    settings = {letter: dotted(members[0].settings) | _data(members[0], runs) for letter, members in groups.items()}
    names = _names(settings)
    first, *others = groups
    paired = (Difference(group=g, minus=first, estimates=differences(groups[g], groups[first])) for g in others)
    return Comparison(
        runs=tuple(run.line.model_copy(update={"group": letters[run.line.run]}) for run in runs),
        groups=tuple(_group(g, names[g], groups[g], _differing(settings[g], settings.values())) for g in groups),
        differences=tuple(difference for difference in paired if difference.estimates),
        notes=(*_notes(runs), *_about_groups(groups, names), *(note for run in runs for note in run.notes)),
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
    headline = plain_headline_at(totals.evaluations, totals.version)
    line = ComparedRun(
        run=name,
        group="",
        seed=experiment.seed,
        status=totals.finished.status if totals.finished else "unfinished",
        version=totals.version,
        headline=headline,
        central_test=central_headline(totals.evaluations, totals.version),
        **_figures(totals.evaluations.report(totals.version), headline),
        bytes_up=totals.bytes_up,
        bytes_down=totals.bytes_down,
        seconds=closes[-1].at - events[0].at if closes else 0.0,
        virtual=totals.started.virtual,
    )
    settings = _numbers(experiment.model_dump(mode="json", exclude={"name", "seed", "legacy"}))
    settings["code_version"] = totals.started.code_version
    settings |= {_CODE + plugin: code for plugin, code in totals.started.plugin_code.items()}
    measure, shown = measured(totals.evaluations)
    notes = [absences.footnote(name)] if totals.evaluations.left_out(totals.version) else []
    notes += [f"{name}: {said}" for said in _remarks(events, totals, measure, headline)]
    if decline := decline_at(totals.evaluations, totals.version):
        notes.append(f"{name}: {decline.note(name, totals.version)}")
    images = ImageSet.of(experiment, totals)
    has_own_models = totals.evaluations.scored_with(totals.version) == "personal"
    recalls = retrieval_at(totals.evaluations, totals.version)
    is_pooled = bool(recalls and recalls.pooled)
    scores = shown.report(totals.version)
    return _Run(line, images, is_pooled, experiment, settings, notes, measure, scores, has_own_models)


def central_headline(evaluations: Evaluations, version: int) -> Headline | None:
    """The score of a version on the central test set, in the form of a headline; None if it has none."""
    if (found := central_test_at(evaluations, version)) is None:
        return None
    score = Estimate(value=found.value, low=found.low, high=found.high)
    return Headline(measure=found.measure, score=score, images=found.images, zero_shot=found.zero_shot)


def _remarks(events: Sequence[Event], totals: Totals, measure: Measure, headline: Headline) -> Iterator[str]:
    known, version = totals.evaluations, totals.version
    yield from absences.sentences(absences.find(events, known, version) if totals.finished else ())
    yield from reviews.warning(reviews.review_at(known, version), measure)
    if noisy := noisy_scores_at(known, version):
        yield f"the {noisy.name} is {private_scores.figure(noisy.accuracy)}, from noisy counts"
    elif headline.unstated not in (None, "untested"):
        yield f"the {headline.name} is {headline}"


def _figures(scores: Accuracies, headline: Headline) -> dict[str, Any]:
    """The fields of a `ComparedRun` about its owners. Near copies would inflate them like the headline."""
    if headline.unstated == "near_copies":
        return {}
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
        groups.setdefault(next(fitting, _letter(len(groups))), []).append(run)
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
    has_one_central_test = all(run.is_comparable(runs[0], "central_test") for run in runs)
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
        yield f"{_OTHER_TESTS[has_one_central_test]}: {', '.join(others)} had {cause} than {reference}"
    if any(cause == "another split" for cause, _ in causes) and all(run.experiment.data for run in runs):
        yield advise("{} gives all methods one split", Command("compare", "EXPERIMENT", Flag("method", ["A", "B"])))
    if have_seeds_split:
        yield "each seed draws other test images from the same data"
    if len(runs) > 1:
        yield from filter(None, dict.fromkeys(protection_of(run.experiment).phrases.chance for run in runs))


def _with_count(run: _Run) -> str:
    return f"{run.line.run} ({run.images.test_count:,} test images)"


def _letter(number: int) -> str:
    return string.ascii_lowercase[number] if number < 26 else f"g{number + 1}"


def _about_groups(groups: Mapping[str, Sequence[_Run]], names: Mapping[str, str]) -> Iterator[str]:
    firsts = [members[0] for members in groups.values()]
    for key in dict.fromkeys(key for run in firsts for key in run.settings if key.startswith(_CODE)):
        if len({run.settings[key] for run in firsts if key in run.settings}) > 1:
            yield f"the {key} differs between the runs, so they are not averaged"
    personal = [names[letter] for letter, members in groups.items() if members[0].has_own_models]
    if 0 < len(personal) < len(groups):
        yield f"with {', '.join(personal)}, each owner's test images are scored by that owner's own model"
    apart = [names[g] for g, (run, *_) in groups.items() if run.measure == "recall" and not run.is_pooled]
    if apart and any(run.is_pooled for run in firsts):
        yield f"the recall of {', '.join(apart)} searches each owner's images alone, so compare the means by owner"


def _names(settings: Mapping[str, Mapping[str, Any]]) -> dict[str, str]:
    """The name of each group: its method, and if it shares that, the settings that differ or else a number."""
    by_method: dict[str, list[str]] = {}
    for letter, own in settings.items():
        by_method.setdefault(own["method.name"].rpartition(":")[2].partition(".")[0], []).append(letter)
    names: dict[str, str] = {}
    for method, letters in by_method.items():
        rivals = [settings[letter] for letter in letters]
        told = [" ".join([method, *_assignments(_differing(own, rivals))]) for own in rivals]
        if len(letters) > 1 and (len(set(told)) < len(told) or max(map(len, told)) > LONGEST_NAME):
            told = [f"{method} {number}" for number in range(1, len(letters) + 1)]
        names |= dict(zip(letters, told, strict=True))
    return names


def _assignments(settings: Mapping[str, Any]) -> Iterator[str]:
    for path, value in settings.items():
        if value != {}:
            yield f"{path.removeprefix('method.params.').removesuffix('.name')}={value}"


def _group(letter: str, name: str, members: Sequence[_Run], differs: dict[str, Any]) -> SeedGroup:
    experiment = members[0].experiment
    return SeedGroup(
        group=letter,
        name=name,
        method=experiment.method.name,
        codec=experiment.codec.name,
        mode=round_mode(experiment.rounds),
        differs=differs,
        runs=tuple(run.line.run for run in members),
        estimates=estimates(members),
        images=image_counts(members),
    )


def _differing(settings: Mapping[str, Any], groups: Collection[Mapping[str, Any]]) -> dict[str, Any]:
    """Those settings that are not the same in all groups."""
    return {path: value for path, value in settings.items() if any((path, value) not in g.items() for g in groups)}
