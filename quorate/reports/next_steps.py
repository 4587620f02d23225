"""The commands that fit a run, with its real names. The most useful one comes first."""

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

from quorate.infra.disk.file_status import exists, is_dir, is_file
from quorate.infra.formats.safetensors_header import read_metadata
from quorate.infra.formats.yaml_files import read_mapping
from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.storage.more_versions import is_resumable
from quorate.orchestrator.storage.run_folder import ADAPTER, REPORT, stored_report
from quorate.reports.screen import Step
from quorate.schemas.advice import Command, Flag, Wording, advise
from quorate.schemas.errors import CodecError, ConfigError
from quorate.schemas.from_events.timeline import RunTimeline
from quorate.schemas.method_profile import profile_of
from quorate.schemas.report import Report
from quorate.schemas.scores.more_labels import lacking

_TEXT = Wording('"text"', python="text")
_SUBMITTED = Path(".quorate/service/runs")
"""The service has a folder here for each submitted run."""


def after_run(report: Report, folder: Path, experiment: Mapping[str, Any], file: Path | None = None) -> Iterator[Step]:
    """What to do with a run that has ended. experiment: as the run has stored it. file: that it was read from."""
    run = report.run
    if report.status != "finished":
        yield Step("see what happened", Command("report", run, Flag("verbose")))
        may_go_on = experiment.get("sites") and is_resumable(report.code)
        if may_go_on and _has_own_name(folder):
            yield Step("try again", Command("run", Flag("resume", run)))
        return
    yield from _with_missing_sites(report, folder / "experiment.yaml", experiment)
    is_sample, has_classes = data_name(experiment) in ("icons", "shapes"), report.objective != "captions"
    uses = _uses(report, folder, experiment, is_sample=is_sample)
    if report.decline:
        yield replace(next(uses), purpose="try it anyway")
    elif not has_classes:
        yield next(uses)
    if not is_sample:
        yield from _more_test_images(report, experiment)
    yield Step("plots" + Wording(advise(" (or {})", Flag("verbose")), python=""), Command("report", run, Flag("html")))
    if is_sample:
        yield Step("use your own images", Command("init", "YOUR_FOLDER"))
    elif has_classes and experiment.get("data") and (file := file or _file_of(experiment)):
        yield Step("find wrong labels", Command("review", file))
    yield from uses


def while_running(run: RunTimeline, *, is_submitted: bool) -> Iterator[Step]:
    """What to do with a run that has no report."""
    if is_submitted:
        yield Step("follow it", Command("watch", run.run))
    elif run.status == "unfinished":
        yield Step("continue it", Command("run", Flag("resume", run.run)))
    yield Step("see each version", Command("report", run.run, Flag("verbose")))


def data_name(experiment: Mapping[str, Any]) -> str:
    """The name of its data set; empty if the data are at sites."""
    return _name(experiment.get("data"))


def method_name(experiment: Mapping[str, Any]) -> str:
    """The name of its method; empty if the experiment is unknown."""
    return _name(experiment.get("method"))


def has_untrained_shared(report: Report, method: str) -> bool:
    """Whether the run's shared model has learned nothing. Without that fact, the name of a bundled method tells."""
    return report.untrained_shared or not profile_of(method).trains_shared


def owner_option(report: Report, variants: Mapping[str, str]) -> str:
    """The option for the model of an owner, if possible one that has trained and was scored; empty without owners.

    variants: by owner, to name its variant instead. That also works if its personal model is at a site.
    """

    def merit(owner: str) -> tuple[bool, bool]:
        updates = report.ledger.get(owner)
        return bool(updates and updates.accepted + updates.late), report.accuracy.final[owner] is not None

    owner = max(report.accuracy.final, key=merit, default="")
    return Flag("variant", variants[owner]) if owner in variants else owner and Flag("owner", owner)


def _more_test_images(report: Report, experiment: Mapping[str, Any]) -> Iterator[Step]:
    sites = len(experiment.get("sites") or ())
    if (more := lacking(report)) and (command := more.command("FOLDER", max(1, sites))):
        yield Step("at each site, label more" if sites else "label more", command)


def _with_missing_sites(report: Report, stored: Path, experiment: Mapping[str, Any]) -> Iterator[Step]:
    """A new run, which takes a free name. The old one could take no new class, and with masks perhaps no new site."""
    sites = sorted({a.site for a in report.missing if a.site and a.never_counted and not a.refused})
    if sites and is_file(stored):
        purpose = f"when {listed(sites, 1)} {'are' if sites[1:] else 'is'} back"
        cost = " (spends the privacy budget again)" if report.privacy else ""
        start = "submit" if is_dir(_SUBMITTED / report.run) else "run"
        yield Step(purpose + cost, Command(start, stored))


def _uses(report: Report, folder: Path, experiment: Mapping[str, Any], *, is_sample: bool) -> Iterator[Step]:
    run, method, facts = report.model_name, method_name(experiment), _adapter_facts(folder)
    backbone = _name(experiment.get("model", {}).get("backbone"))
    plugins = [Flag("plugin", name) for name in (method, backbone) if ":" in name]
    variants, has_sites = _variants(facts), bool(experiment.get("sites"))
    owner = owner_option(report, variants if has_sites else {})
    is_personal = owner and (profile_of(method).has_personal_models or report.scored_with == "personal")
    if is_personal and has_sites:  # a site's personal model never leaves it
        use = ("search", run, "FOLDER", _TEXT) if report.objective == "captions" else ("predict", run, "NEW_IMAGES")
        yield Step("at a site, use its model", Command(*use, *plugins, Flag("owner", "OWNER")))
        if has_untrained_shared(report, method):
            return
    shared = [*plugins, Flag("variant", "all")] if is_personal else plugins  # a new owner has no personal model
    scored = [*plugins, owner] if owner and (variants or (is_personal and not has_sites)) else shared
    options = scored if variants or has_untrained_shared(report, method) else shared
    if report.objective == "captions":
        yield Step("search by text", Command("search", run, "FOLDER", _TEXT, *scored))
        texts = Flag("text", ["a cat", "a dog"])
        yield Step("choose among texts", Command("predict", run, "NEW_IMAGES", texts, *scored))
    elif not is_sample:
        yield Step("score new images", Command("evaluate", run, "NEW_IMAGES", *scored))
    yield Step("try it in a browser", Command("serve", run, *scored))
    has_lost_class = report.noisy_scores and report.noisy_scores.lost
    if ":" not in backbone and not (report.decline or has_lost_class):  # only open_clip's models can be exported
        yield Step("export the model", Command("export", run, Flag("to", _free(f"{run}-model")), *options))
        if report.objective == "single_label" and not is_sample and not profile_of(method).tunes_tower:
            to = Flag("to", _free("adapted"))
            yield Step("adapt to a new owner", Command("adapt", run, "NEW_IMAGES", to, *options))
    if report.objective != "captions":
        yield Step("classify images", Command("predict", run, "NEW_IMAGES", *scored))
        promises = report.reliability and report.reliability.error_rate  # only the joint model keeps that rate
        if is_dir(folder / "personal") and owner and not (promises or is_personal or variants):
            yield Step("use a personal model", Command("predict", run, "NEW_IMAGES", owner, *plugins))
        has_two = "zero_shot_for_visitors" in facts or ("inner_blocks" in facts and "standardised" not in facts)
        if has_two and "visitors_get" not in facts:
            yield Step("for a new owner", Command("predict", run, "NEW_IMAGES", Flag("variant", "visitors"), *plugins))


def _has_own_name(folder: Path) -> bool:
    """Whether the store knows the run by the name of this folder."""
    return not is_file(folder / REPORT) or stored_report(folder / REPORT).run == folder.name


def _name(choice: object) -> str:
    return str(choice.get("name", "")) if isinstance(choice, Mapping) else ""


def _file_of(experiment: Mapping[str, Any]) -> Path | None:
    """The experiment's file, if it is where `quorate init` writes it."""
    file = Path(f"{experiment.get('name')}.yaml")
    with suppress(ConfigError):
        if is_file(file) and read_mapping(file).get("name") == experiment.get("name"):
            return file
    return None


def _adapter_facts(folder: Path) -> Mapping[str, str]:
    try:
        return read_metadata(folder / ADAPTER)
    except OSError, CodecError:  # the folder of a run that ended elsewhere may not be here
        return {}


def _variants(facts: Mapping[str, str]) -> Mapping[str, str]:
    """The variant of each owner; empty if the run has one model."""
    with suppress(ValueError, RecursionError):
        if isinstance(variants := json.loads(facts.get("groups", "{}")), dict):
            return variants
    return {}


def _free(name: str) -> str:
    """The name, with a number if a file has it already."""
    names = (name if number == 1 else f"{name}-{number}" for number in count(1))
    return next(name for name in names if not exists(Path(name)))
