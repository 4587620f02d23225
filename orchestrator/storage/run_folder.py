"""The folder `runs/<name>/`, in which a run leaves its result on this machine. It appears complete or not at all.

Loading this module must not load torch: commands that only look at runs have to be quick.
"""

import json
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import yaml
from pydantic import BeforeValidator, TypeAdapter, ValidationError

from quorate.infra.disk import files
from quorate.infra.disk.file_status import exists, is_file
from quorate.infra.formats.safetensors_header import read_metadata
from quorate.orchestrator.storage.commits import LARGEST
from quorate.orchestrator.storage.journal import FILE as JOURNAL
from quorate.orchestrator.storage.journal import read_beginning, read_ends, read_journal
from quorate.orchestrator.storage.keys import is_run_name
from quorate.orchestrator.storage.places import BACKBONE, places_of
from quorate.orchestrator.storage.run_listing import runs_with
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.advice import Command, Flag
from quorate.schemas.base import canonical
from quorate.schemas.delivery import as_result
from quorate.schemas.errors import CodecError, ConfigError
from quorate.schemas.events import DescribedEvent, StartedEvent, facts_of, first
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events._reliability import ReportedDoubt
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.visitors import VisitorsChoice
from quorate.schemas.migrations import causes as stored_causes
from quorate.schemas.migrations import exposures as stored_exposures
from quorate.schemas.migrations import headlines as stored_headlines
from quorate.schemas.report import Report
from quorate.schemas.run_records import Commit, Event, variant_to_use
from quorate.schemas.splits import SplitRecord

if TYPE_CHECKING:
    from quorate.compute.tensors import Tensors
    from quorate.learning.inference.adapter_file import Adapter

FOLDER = Path("runs")
ADAPTER, REPORT = "adapter.safetensors", "report.json"
BEST = "best.safetensors"
SPLIT = "split.json"


@dataclass(frozen=True)
class Version:
    """The model of each group at one version, and the group of each client."""

    number: int
    tensors: "dict[str, Tensors]"
    assignment: dict[str, str]


@dataclass(frozen=True)
class Outcome:
    """What a run leaves: its report, its events, the final tensors of each group, and its last commit if it has one.

    best: the best version by validation. personal: the files of personal models, by name.
    """

    report: Report
    events: list[Event]
    tensors: "dict[str, Tensors]"
    commit: Commit | None
    best: Version | None = None
    split: SplitRecord | None = None
    personal: dict[str, bytes] = field(default_factory=dict)


def save(outcome: Outcome, experiment: Experiment, folder: Path = FOLDER) -> Path:
    """Write the folder of a run: experiment.yaml, journal.jsonl, report.json, and the last and the best adapter.

    If the run has gone on since the folder was written, these files are replaced. Raises ConfigError if the
    folder holds another run.
    """
    target, report = folder / outcome.report.run, (outcome.report.model_dump_json(indent=2) + "\n").encode()
    if not exists(target):
        with atomic_folder(target) as part:
            for name, data in _contents(outcome, experiment, report):
                (part / name).parent.mkdir(exist_ok=True)
                (part / name).write_bytes(data)
        return target
    if files.read_whole(target / REPORT, LARGEST) == report:
        return target
    if read_ends(target)[:1] != outcome.events[:1] and not _failed_at_start(target):
        hint = "move it away, or choose another " + Flag("name")
        raise ConfigError(f"{target} holds another run of this name", hint=hint)
    for name, data in _contents(outcome, experiment, report):
        (target / name).parent.mkdir(exist_ok=True)
        files.write_whole(target / name, data)
        (target / name).chmod(target.stat().st_mode & 0o644)  # as readable as the first result
    return target


def _failed_at_start(folder: Path) -> bool:
    """Whether the run in a folder has failed before version 0. If it is resumed, it begins anew."""
    report = read_report(folder / REPORT)
    return report.status == "failed" and not exists(folder / ADAPTER)


def _as_file(experiment: Experiment) -> dict[str, Any]:
    """Users copy this file, and add `privacy` or `sites`. Private sites must still get their defaults for scores."""
    values = experiment.model_dump(mode="json")
    if not (experiment.privacy and experiment.sites):
        del values["evaluate"]["noisy_scores"]
        if experiment.evaluate.per_class:
            del values["evaluate"]["per_class"]
    return values


def _contents(outcome: Outcome, experiment: Experiment, report: bytes) -> Iterator[tuple[str, bytes]]:
    """The files of a run's folder by name, the report last: if a write fails, the next call tries again."""
    text = yaml.safe_dump(_as_file(experiment), sort_keys=False, allow_unicode=True)
    text = f"# All settings of this run. They suit only its method, so try another one in your own file.\n{text}"
    yield "experiment.yaml", text.encode()
    yield JOURNAL, b"".join(canonical(e) + b"\n" for e in outcome.events)
    if outcome.commit is not None:
        last = Version(outcome.report.version, outcome.tensors, outcome.commit.assignment)
        yield ADAPTER, _adapter(outcome, experiment, last)
    if outcome.best is not None:
        yield BEST, _adapter(outcome, experiment, outcome.best)
    if outcome.split is not None:
        yield SPLIT, canonical(outcome.split)
    yield from outcome.personal.items()
    yield REPORT, report


@contextmanager
def atomic_folder(target: Path) -> Iterator[Path]:
    """A temporary folder to write into. It is moved to `target` at the end, or deleted after an error.

    Raises OSError.
    """
    with files.whole_folder(target) as part:
        yield part
        part.chmod(0o755)


def adapter_file(
    run: str, experiment: Mapping[str, Any], events: list[Event], version: Version, group: str | None = None
) -> tuple[AdapterFacts, bytes]:
    """A version as an adapter file, and the facts in it. group: that of its only model."""
    from quorate.compute.tensors import fingerprint  # noqa: PLC0415
    from quorate.learning.inference.adapter_file import flatten_groups, serialise  # noqa: PLC0415
    from quorate.learning.linear.model_tensors import ModelTensors  # noqa: PLC0415
    from quorate.learning.standardised import OF_INNER_BLOCKS  # noqa: PLC0415

    described = first(events, DescribedEvent)
    tensors = as_result(experiment, flatten_groups(version.tensors))
    evaluations = Evaluations(events)
    classes = evaluations.class_scores(version.number) if experiment.get("evaluate", {}).get("thresholds") else ()
    has_inner_blocks = bool(experiment["model"].get("inner_blocks")) and ModelTensors(tensors).has_inner_blocks
    has_wide_input = ModelTensors(tensors).has_wider_image_side or any(n.endswith(OF_INNER_BLOCKS) for n in tensors)
    visitors = VisitorsChoice(evaluations, version.number)
    facts = AdapterFacts(
        **_chosen_in(experiment),
        objective=experiment.get("objective", "single_label"),
        classes=described.classes or (),
        backbone_fingerprint=described.fingerprint,
        run=run,
        seed=experiment["seed"],
        version=version.number,
        group=group,
        groups=version.assignment,
        sha256=fingerprint(tensors),
        thresholds=tuple(c.threshold.probability for c in classes if c.threshold),
        inner_blocks=has_inner_blocks or has_wide_input,
        standardised=bool(experiment["model"].get("standardise")),
        zero_shot_for_visitors=visitors.share,
        visitors_get="main" if visitors.is_main_model(has_inner_blocks=has_inner_blocks) else None,
        doubt=ReportedDoubt(evaluations, version.number).for_model(),
        early=evaluations.early_start.model_at(version.number),
        images_in_folds=sum(split.get("cross_validated", 0) for split in evaluations.clients.values()),
    )
    return facts, serialise(facts, tensors)


def _chosen_in(experiment: Mapping[str, Any]) -> dict[str, Any]:
    """The facts of an adapter that its experiment chooses."""
    return {"method": experiment["method"], **{name: experiment["model"][name] for name in ("prompts", "backbone")}}


def _adapter(outcome: Outcome, experiment: Experiment, version: Version) -> bytes:
    """The file names the group of each client, unless there is one model for all. Its paths are the journal's."""
    descriptions = outcome.commit.descriptions if outcome.commit and len(version.tensors) > 1 else ()
    clients = (client for description in descriptions for client in description.clients)
    groups = {c: variant_to_use(c, version.assignment, version.tensors, experiment.method.name) for c in clients}
    stored, began = experiment.model_dump(mode="json"), first(outcome.events, StartedEvent).experiment
    if places_of(experiment, BACKBONE):
        stored["model"]["backbone"] = began["model"]["backbone"]
    return adapter_file(outcome.report.run, stored, outcome.events, replace(version, assignment=groups))[1]


def read_report(path: Path) -> Report:
    """A report.json, with the present name of its run. Raises ConfigError."""
    report = stored_report(path)
    return report.model_copy(update={"run": _name_of(path.parent) or report.run})


_STORED_REPORT: TypeAdapter[Report] = TypeAdapter(
    Annotated[Report, BeforeValidator(stored_causes.report), BeforeValidator(stored_exposures.report)]
)


def stored_report(path: Path) -> Report:
    """The same with the name that the run began with, by which the store and the sites know it."""
    try:
        report = _STORED_REPORT.validate_json(files.read_whole(path, LARGEST))
    except FileNotFoundError:
        raise ConfigError(f"there is no {path}", hint=Command("runs") + " lists what there is") from None
    except (OSError, ValidationError) as e:
        raise ConfigError(f"{path} is not a report: {str(e).splitlines()[0]}") from None
    with suppress(ConfigError):  # those who need the journal say that it is damaged
        report = stored_headlines.with_headline(report, lambda: read_journal(path.parent))
        report = stored_headlines.with_decline(report, lambda: read_journal(path.parent))
    return report


def present_name(facts: AdapterFacts, file: Path) -> str:
    """What commands call the run of an adapter. The folder of an export's run is found by its model."""
    if is_of_run_folder(file):
        return _name_of(file.parent) or facts.run
    sha256 = facts.adaptations[0].file_sha256 if facts.adaptations else facts.first_sha256
    names = (name for name in (facts.run, *runs_with(REPORT, FOLDER)) if _holds(FOLDER / name, facts.run, sha256))
    return next(names, facts.run)


def _holds(folder: Path, run: str, sha256: str) -> bool:
    for name in (ADAPTER, BEST):
        with suppress(OSError, CodecError, KeyError, ValueError):
            facts = read_metadata(folder / name)
            if (json.loads(facts["run"]), json.loads(facts.get("cut_from", facts["sha256"]))) == (run, sha256):
                return True
    return False


def project_of(folder: Path) -> Path:
    """The folder that has this result in its `runs/`, or else the current one."""
    return folder.absolute().parent.parent if folder.parent.name == FOLDER.name else Path.cwd()


def _name_of(folder: Path) -> str:
    """The name by which commands find a folder; empty unless it is in `runs/`."""
    return folder.name if folder.parent.name == FOLDER.name and is_run_name(folder.name) else ""


def read_split(folder: Path) -> SplitRecord | None:
    """How a run has split the images of the pool; None if its folder does not say. Raises ConfigError."""
    try:
        return SplitRecord.model_validate_json(files.read_whole(folder / SPLIT, LARGEST))
    except FileNotFoundError:
        return None
    except OSError, ValidationError:
        raise ConfigError(f"{folder / SPLIT} is damaged", hint="copy the folder of the run again") from None


def adapter_in(path: Path) -> Path | None:
    """The adapter file at a path: the file itself, or that of an export or a run. None if the path holds no model.

    The file does not exist if its run has failed before version 0.
    """
    if os.path.isfile(path / ADAPTER) or os.path.isfile(path / REPORT):
        return path / ADAPTER
    return path if os.path.isfile(path) or (path.name == ADAPTER and os.path.isfile(path.parent / REPORT)) else None


def is_of_run_folder(file: Path) -> bool:
    """Whether this is the last or the best adapter in the folder of a run."""
    return file.name in (ADAPTER, BEST) and is_file(file.parent / REPORT)


def best_in(folder: Path) -> Path:
    """The adapter file of the best version in the folder of a run. Raises ConfigError."""
    if not is_file(folder / BEST):
        hint = "that needs validation images, and no `privacy` or `evaluate.test_share`"
        raise ConfigError(f"{folder} has no best version", hint=hint)
    return folder / BEST


def checked_adapter(file: Path) -> "Adapter":
    """The adapter in a file, checked against the report and the journal beside it. Raises ConfigError.

    Without them, nothing ties the file to its run: the classifier checks only the names and shapes of its tensors.
    """
    from quorate.learning.inference.adapter_file import read_adapter  # noqa: PLC0415

    _require_model(file)
    found = read_adapter(file)
    facts = found.facts.model_dump(mode="json") | {"sha256": found.facts.first_sha256}
    for name, value in _expected_facts(file).items():
        if facts[name] != value:
            raise ConfigError(f"{file} is not the adapter of the run beside it: its {name} differs")
    return found


def _require_model(file: Path) -> None:
    """Raises ConfigError if the file is missing because its run has ended before version 0."""
    if is_file(file) or not is_of_run_folder(file):
        return
    report = read_report(file.parent / REPORT)
    if report.status != "finished" and report.adapter_sha256 is None:
        hint = Command("report", report.run) + " says why"
        raise ConfigError(f"run {report.run} ended before it had a model", hint=hint)


def _expected_facts(file: Path) -> dict[str, Any]:
    """What the report and the journal beside an adapter say about it; nothing if there is no report."""
    folder = file.parent
    if not is_file(folder / REPORT):
        return {}
    report, found = stored_report(folder / REPORT), dict[str, Any]()
    for facts in map(facts_of, read_beginning(folder)):
        if isinstance(facts, StartedEvent):
            found |= _chosen_in(facts.experiment)
        elif isinstance(facts, DescribedEvent):
            found["classes"] = list(facts.classes or ())
    if file.name == BEST and report.best:
        found["version"] = report.best.version
    else:
        found |= {"sha256": report.adapter_sha256, "version": report.version}
    return found | {"run": report.run, "seed": report.seed, "backbone_fingerprint": report.backbone_fingerprint}


def find_adapter(path: Path) -> Path:
    """The adapter file that `model_lookup` finds on this disk, or else the path itself. Raises ConfigError."""
    from quorate.orchestrator.storage.model_lookup import Wanted, search  # noqa: PLC0415

    if not (on_disk := adapter_in(path) or adapter_in(FOLDER / path)):
        return path
    found = search(Wanted(str(path)))
    return found if isinstance(found, Path) else on_disk


def read_run_adapter(path: Path) -> "Adapter":
    """The checked adapter that `find_adapter` finds. Raises ConfigError."""
    return checked_adapter(find_adapter(path))
