"""Says which of a run's several models was chosen, and its score. The commands and the model card all ask here."""

import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean

from quorate.compute.tensors import fingerprint
from quorate.infra.disk import files
from quorate.infra.disk.file_status import is_dir, matching
from quorate.infra.plugins import plugin_class
from quorate.infra.terminal.formatting import listed, percent
from quorate.learning.inference.adapter_file import Adapter, by_group, personal_steps, read_adapter
from quorate.orchestrator.outcome import summary
from quorate.orchestrator.outcome._sentences import MOST_NAMED
from quorate.orchestrator.storage import personal_models, run_folder
from quorate.orchestrator.storage.journal import read_beginning, read_ends, read_journal, read_short_names
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.orchestrator.storage.snapshots import is_snapshot
from quorate.reports.attachments import NOTHING, ScoredModel, attached_to
from quorate.reports.next_steps import owner_option
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.advice import Flag, advise
from quorate.schemas.background import Background
from quorate.schemas.base import Frozen
from quorate.schemas.errors import ModelNotChosen
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.from_events.measure import owner_scores
from quorate.schemas.from_events.short_names import shortened
from quorate.schemas.messages import ALL, VISITORS
from quorate.schemas.method_profile import profile_of
from quorate.schemas.report import Report
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.use.client_model import CLIENTS, has_personal_models
from quorate.workers.governance.kept_results import KeptResults
from quorate.workers.governance.site_file import site_here

CONFIG, KEY = "config.json", "description"
"""Where an export has the description of its model."""
DECLINED = "has_declined"
"""The key of an export whose model clearly loses to its start. It has no figures, which may not be private."""
_LARGEST_CONFIG = 64 * 2**20
_NO_SCORE = "it has no score"


class Description(Frozen):
    """One of the several models of a run.

    model: which one, e.g. `the personal model of north`. score: a clause on that, e.g. `it has no score`.
    is_scored: whether owners that trained were scored with it. If not, the run's result says nothing about it.
    """

    model: str
    score: str
    is_scored: bool

    def __str__(self) -> str:
        return f"this is {self.model}; {self.score}"


@dataclass(frozen=True)
class Source:
    """What is known around an adapter file.

    wanted: the options that a model was chosen with. report: with the scores of its version; None unless the file is in
    a run's folder. started: empty without a journal.
    """

    file: Path
    wanted: Wanted
    report: Report | None
    started: StartedEvent

    @classmethod
    def of(cls, file: Path, version: int, wanted: Wanted) -> "Source":
        """Read the folder of the file. Raises ConfigError."""
        folder = file.parent
        report = run_folder.read_report(folder / run_folder.REPORT) if run_folder.is_of_run_folder(file) else None
        if report and report.version != version:
            report = summary.at_version(report, read_journal(folder), version)
        return cls(file, wanted, report, first(read_beginning(folder), StartedEvent))

    @property
    def adapts(self) -> bool:
        """Whether the run has `evaluate.personal`, or is a private one at a site."""
        return bool(self.started.is_private_copy or self.started.experiment.get("evaluate", {}).get("personal"))


def describe(adapter: Adapter, source: Source) -> Description | None:
    """Return which model this is, and its score, which is an attached one if that leads the model's reports.

    None for an adapted model, and for the only one of its run if nothing is attached.
    """
    if adapter.facts.adaptations:
        return None
    if source.report is None and (stored := _of_export(adapter.facts, source)):
        return stored
    described = _described(adapter, source)
    attached = attached_to(source.file.parent) if source.report else NOTHING
    if attached.results and (later := attached.leading(scored_model(adapter, source.file, source.wanted))):
        headline = later.evaluation.headline
        score = f"its {headline.name} is {headline}, from {later.images!r}"
        model = described.model if described else "the joint model"
        described = Description(model=model, score=score, is_scored=described is None or described.is_scored)
    return shortened(described, read_short_names(source.file.parent))


def scored_model(adapter: Adapter, file: Path, wanted: Wanted) -> ScoredModel:
    """Return which model of its run this is. Raises ConfigError."""
    whose = adapter.facts.client or adapter.facts.group or wanted.group or ALL
    return ScoredModel(sha256=run_folder.checked_adapter(file).facts.first_sha256, whose="" if whose == ALL else whose)


def note_on(adapter: Adapter, source: Source, description: Description) -> str:
    """Return the description in a line, with the way to the owners' models if the run's result is about those."""
    facts, gist = adapter.facts, f"this is {description.model}"
    if source.wanted.is_implied:
        return Background(f"{description}; " + Flag("variant", ALL) + " takes the joint model", gist)
    if facts.client or (facts.group and description.is_scored):
        return Background(str(description), gist)
    if facts.group or has_personal_models(facts.method.name, source.wanted.plugins):
        kind = "variants" if facts.group else "personal models"
        advice = f"the run's result is of the owners' {kind}: {_way_to_owners(facts, source)}"
    elif description.is_scored and _has_adapted(source.report):
        advice = f"the owners also have personal models: {_way_to_owners(facts, source)}"
    else:
        advice = ""
    note = f"{description}; {shortened(advice, read_short_names(source.file.parent))}" if advice else str(description)
    return Background(note, gist) if description.is_scored else note


def missing_choice(adapter: Adapter, source: Source, description: Description | None) -> ModelNotChosen | None:
    """The error for a model that nobody has named, and that its run was not scored with.

    An export with a single model needs no choice, because whoever wrote it has made one.
    """
    facts = adapter.facts
    wanted = source.wanted
    if description is None or description.is_scored or wanted.group or wanted.client:
        return None
    if source.report is None and _of_export(facts, source) and not is_dir(source.file.parent / CLIENTS):
        return None
    run = run_folder.present_name(facts, source.file)
    message = f"run {run} was scored with the owners' own models, not with {description.model}"
    owners = shortened(_way_to_owners(facts, source), read_short_names(source.file.parent))
    default = Flag("variant", facts.group or ALL)
    return ModelNotChosen(message, hint=advise("{}; {} takes {}", owners, default, description.model))


def require_choice_to_serve(wanted: Wanted, facts: AdapterFacts, folder: Path) -> None:
    """Raise ModelNotChosen if the folder is a site's copy of a private run with several models, and none is named."""
    started = first(read_beginning(folder), StartedEvent)
    if wanted.group or wanted.client or not started.is_private_copy:
        return
    if owners := [*personal_models.references(read_journal(folder), facts.version), *_kept_owners(wanted, facts)]:
        hint = advise(
            "{} serves the personal one, which has no noise, so its answers can reveal this site's images; "
            "{} serves the joint one, which is private, but usually worse here",
            Flag("owner", owners[0]),
            Flag("variant", ALL),
        )
        raise ModelNotChosen("this site has a joint model and a personal one, so choose which to serve", hint=hint)


def _kept_owners(wanted: Wanted, facts: AdapterFacts) -> list[str]:
    """The owners of whom the site here keeps a personal model of this version."""
    site = site_here(wanted.site)
    if site is None or facts.version not in (results := KeptResults(site.private)).versions(facts.run):
        return []
    kept = results.read(facts.run, facts.version).values()
    return [result.client for evaluation in kept for result in evaluation.results if result.private]


def _described(adapter: Adapter, source: Source) -> Description | None:
    facts, report = adapter.facts, source.report
    if facts.client:
        score = _of_adapted(report, facts.client) if personal_steps(adapter.tensors) else None
        score = score or _of_owners(report, [facts.client])
        return Description(model=f"the personal model of {facts.client}", score=score, is_scored=True)
    if facts.group:
        return _of_variant(facts, source)
    if has_personal_models(facts.method.name, source.wanted.plugins):
        is_first = report and not (facts.version or source.started.experiment.get("start_from"))
        method = plugin_class("quorate.learning.methods", facts.method.name, allowed=source.wanted.plugins)
        is_trained = getattr(method.traits, "trains_shared", True)  # `traits` may be a property, or set per instance
        is_untrained = bool(is_first or not is_trained or (report and report.untrained_shared))
        model = _named("the shared model", is_untrained=is_untrained)
        return Description(model=model, score=_of_held_out(report), is_scored=False)
    if source.wanted.group == VISITORS and facts.visitors_get != "this":
        return Description(model="the model for visitors", score=_of_held_out(report), is_scored=False)
    if report and source.adapts:
        return Description(model="the joint model", score=_of_owners(report, report.accuracy.final), is_scored=True)
    return None


def _of_variant(facts: AdapterFacts, source: Source) -> Description:
    """Variants count as one if their tensors are equal, as that for visitors and the only cohort are."""
    whole, report = read_adapter(source.file), source.report
    equal = {name for name, tensors in by_group(whole).items() if fingerprint(tensors) == facts.sha256}
    is_first = ALL in equal and not whole.facts.group and profile_of(facts.method.name).averages_for_visitors
    name = "the model for visitors" if facts.group == VISITORS else f"the variant {facts.group}"
    model = _named(name, is_untrained=is_first and not source.started.experiment.get("start_from"))
    if owners := [owner for owner, variant in whole.facts.groups.items() if variant in equal]:
        return Description(model=model, score=_of_owners(report, owners), is_scored=True)
    if facts.group == VISITORS or whole.facts.groups:
        return Description(model=model, score=_of_held_out(report) if VISITORS in equal else _NO_SCORE, is_scored=False)
    owners = list(report.accuracy.final) if report and whole.facts.group else []  # a site keeps only its own variant
    return Description(model=model, score=_of_owners(report if owners else None, owners), is_scored=True)


def _named(model: str, *, is_untrained: bool) -> str:
    return f"{model}, which is untrained" if is_untrained else model


def _of_owners(report: Report | None, owners: Iterable[str]) -> str:
    """The score of the model that these owners were scored with."""
    if report is None:
        return "its score is in the report of its run"
    final = {owner: score for owner, score in owner_scores(report).final.items() if score is not None}
    own = {owner: final[owner] for owner in sorted(owners) if owner in final}
    is_of_all = len(own) == len(final) > 1 or (not own and report.noisy_scores)
    if is_of_all or report.headline.unstated == "near_copies":
        return f"its {report.headline.name} is {report.headline}"
    return _mean(report, own, "the test images of")


def _of_held_out(report: Report | None) -> str:
    """The score of the model that owners get who took no part."""
    if report is None:
        return "no owner that trained was scored with it"
    known = {owner: own.final for owner, own in owner_scores(report).held_out.items() if own.final is not None}
    known.pop(CENTRAL_TEST, None)  # the main model was scored on it
    return _mean(report, known, "the held-out")


def _of_adapted(report: Report | None, owner: str) -> str:
    """The score of a model of `evaluate.personal`."""
    if report is None:
        return ""
    images = f"the test images of {owner}"
    if report.ranking:
        own = report.ranking.personal.owners.get(owner) if report.ranking.personal else None
        return _score(report, own.after if own else None, images)
    if report.benefit is None or owner not in report.benefit.clients:
        return _NO_SCORE
    return _score(report, report.benefit.clients[owner].personal, images, balanced=report.benefit.balanced)


def _mean(report: Report, scores: Mapping[str, float], whose: str) -> str:
    return _score(report, fmean(scores.values()) if scores else None, f"{whose} {listed([*scores], MOST_NAMED)}")


def _score(report: Report, score: float | None, images: str, *, balanced: bool = False) -> str:
    measure = "a mean AUC" if report.ranking else "a balanced accuracy" if balanced else "an accuracy"
    measure = "a mean recall" if report.retrieval else measure
    return _NO_SCORE if score is None else f"it has {measure} of {percent(score)} on {images}"


def _has_adapted(report: Report | None) -> bool:
    return bool(report and report.benefit and report.benefit.mean.personal is not None)


def _way_to_owners(facts: AdapterFacts, source: Source) -> str:
    """How to get one of the owners' models. It names an option only if this file takes it."""
    folder, report = source.file.parent, source.report
    in_run = f"they are in run {run_folder.present_name(facts, source.file)}"
    if report is None:
        exported = matching(folder / CLIENTS, "*")
        return Flag("owner", exported[0].name) + " takes one" if exported else in_run
    if has_personal_models(facts.method.name, source.wanted.plugins) and not _is_last(facts.version, folder):
        return "only the last version keeps them"
    if source.started.site and not any(event.event == "evaluated" for event in read_journal(folder)):
        return "this site took no part, and has none"
    groups = read_adapter(source.file).facts.groups if facts.group else {}
    is_elsewhere = bool(source.started.experiment.get("sites")) and not source.started.site
    if is_elsewhere and not facts.group:
        return "each site keeps its own"
    option = owner_option(report, groups if is_elsewhere else {})
    return option + " takes one" if option else in_run


def _is_last(version: int, folder: Path) -> bool:
    events = read_ends(folder)
    return all(event.version <= version for event in (read_journal(folder) if is_snapshot(events) else events))


def is_declined_export(facts: AdapterFacts, source: Source) -> bool:
    """Whether an export says that training has made this model clearly worse."""
    return _config(facts, source).get(DECLINED) is True


def _of_export(facts: AdapterFacts, source: Source) -> Description | None:
    """What an export says of this model; None if it has no description, and for a lone file."""
    with suppress(ValueError):
        return Description.model_validate(_config(facts, source).get(KEY))
    return None


def _config(facts: AdapterFacts, source: Source) -> Mapping[str, object]:
    """The entries of the config.json that belongs to this model; empty if there is none."""
    folder = source.file.parent
    inner = folder / CLIENTS / facts.client if facts.client else folder / VISITORS
    folder = inner if (facts.client or source.wanted.group == VISITORS) and is_dir(inner) else folder
    with suppress(OSError, ValueError, RecursionError, KeyError, TypeError):
        config = json.loads(files.read_whole(folder / CONFIG, _LARGEST_CONFIG))
        if config["sha256"] == facts.sha256:
            return dict(config)
    return {}
