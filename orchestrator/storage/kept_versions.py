"""The versions that a site has kept, as those of a run with this site alone. Imports torch only for tensors."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorate.infra.disk import files
from quorate.orchestrator.storage import personal_models, snapshots
from quorate.orchestrator.storage.snapshots import Snapshot
from quorate.schemas.base import digest
from quorate.schemas.early_model import EarlyModel
from quorate.schemas.errors import CodecError, ConfigError
from quorate.schemas.events import StartedEvent
from quorate.schemas.from_events.decline import RELEASED
from quorate.schemas.from_events.short_names import owner_id
from quorate.schemas.messages import BlobRef, ClientResult
from quorate.schemas.run_records import Event
from quorate.schemas.site_records import KeptEvaluation
from quorate.workers.governance.kept_results import MODEL, PERSONAL, PRIVATE, KeptResults

if TYPE_CHECKING:
    from quorate.compute.tensors import Tensors

LARGEST = 8 * 2**30
"""Bytes of the largest file that a site has kept."""
COUNTS = {
    "predictions", "zero_shot_predictions", "validation_predictions", "personal_predictions", "baselines",
    "comparisons", "class_changes", "doubt", "margins", "thresholds", "visitors", "recalls",
}  # fmt: skip


def evaluations_up_to(results: KeptResults, run: str, version: int) -> list[KeptEvaluation]:
    """All that a site has kept of a run up to a version, oldest first. Raises ConfigError."""
    return [
        kept for number in results.versions(run) if number <= version for kept in results.read(run, number).values()
    ]


def journal(evaluations: Sequence[KeptEvaluation]) -> list[Event]:
    """The events of these evaluations, without an end."""
    first, last = evaluations[0], evaluations[-1]
    experiment = last.setting.experiment
    started = {"experiment": experiment.model_dump(mode="json"), "seed": experiment.seed, "site": last.site}
    if earlier := last.setting.earlier:
        started |= {"earlier": earlier.run, "earlier_privacy": earlier.model_dump().get("privacy")}
    began = StartedEvent.model_validate(started | {"code_version": first.code_version})  # it may have been upgraded
    started |= {"split_numbers": True} if last.split_numbers or began.has_split_numbers else {}
    described = last.model_dump(mode="json", include={"clients", "domains"}) | {"held_out": sorted(last.held_out)}
    described |= last.setting.model_dump(mode="json", include={"classes", "fingerprint"})
    described |= {"tests": {"": last.test.model_dump(mode="json")}} if last.test else {}
    described |= {"levels": {last.site: last.level}} if last.level else {}
    return [
        _event("started", first, None, started | {"code_version": last.code_version, "virtual": False}),
        _event("described", first, None, described),
        *(
            _event("evaluated", kept, r.client, _scores(r))
            for kept in evaluations
            for r in kept.results
            if not r.failed
        ),
    ]


def _scores(result: ClientResult) -> dict[str, Any]:
    """The counts that the site has sent get another name, or they would take the place of its exact scores."""
    counts = result.model_dump(mode="json", include={*COUNTS, "noisy_counts"})
    return result.metrics | {name if name in COUNTS else RELEASED: value for name, value in counts.items()}


def early_model(results: KeptResults, kept: KeptEvaluation) -> EarlyModel | None:
    """What a kept version lacks, if it is an early model. Raises ConfigError."""
    setting, ending = kept.setting, results.ending(kept.run)
    is_final = ending == "finished" and kept.version == results.versions(kept.run)[-1]
    if not (kept.version and (setting.uses_half or (setting.lacks and not is_final))):
        return None
    return EarlyModel(lacks=setting.lacks, uses_half=setting.uses_half, run_goes_on=not ending)


def snapshot(results: KeptResults, run: str, version: int | None, client: str | None) -> Snapshot:
    """A version, by default the current one, with the site's scores and a client's own model. Raises ConfigError."""
    from quorate.compute.tensors import below  # noqa: PLC0415

    versions = results.versions(run)
    version = results.current(run) if version is None else version
    if version not in versions:
        raise snapshots.not_stored(run, version, versions)
    groups = results.read(run, version)
    stored = {kept.group: _tensors(file) for file, kept in groups.items()}
    everything = {name: tensor for tensors in stored.values() for name, tensor in tensors.items()}
    client = client and owner_id(client, [name for kept in groups.values() for name in kept.clients])
    own, more = _personal_files(everything, client)
    evaluations = evaluations_up_to(results, run, version)
    events = journal(evaluations)
    for event in events:
        if PERSONAL in own and (event.client, event.version) == (client, version):
            event.facts["personal_model"] = own[PERSONAL].model_dump()
    status = "finished" if results.has_final(run) else "unfinished"
    if early := early_model(results, evaluations[-1]):
        deferred = {"sites": early.lacks, "restarts": True, "uses_half": early.uses_half}
        events.append(_event("deferred", evaluations[-1], None, deferred))
        status = status if early.run_goes_on else results.ending(run)
    private = {str(client): own[PRIVATE].sha256} if PRIVATE in own else {}
    events.append(snapshots.last_event(events[-1], version, status, private))
    members = {r.client: kept.group for kept in groups.values() for r in kept.results if r.client in kept.clients}
    models = {group: below(MODEL, tensors) for group, tensors in stored.items()}
    return Snapshot(run, events, models, members, more, source="as this site has kept it")


def _personal_files(tensors: "Tensors", client: str | None) -> tuple[dict[str, BlobRef], dict[str, bytes]]:
    """A client's own tensors as files of a run's folder: their references by prefix, and their contents by name."""
    from quorate.compute.tensors import below, pack  # noqa: PLC0415

    references, contents = {}, {}
    for prefix in (PRIVATE, PERSONAL) if client else ():
        if own := below(prefix.format(client), tensors):
            data = pack(own)
            references[prefix] = BlobRef(key="kept", sha256=digest(data), size=len(data))
            contents[personal_models.file_name(references[prefix])] = data
    return references, contents


def _tensors(file: Path) -> "Tensors":
    from quorate.compute.tensors import unpack  # noqa: PLC0415

    try:
        return unpack(files.read_whole(file, LARGEST))
    except OSError, CodecError:
        raise ConfigError(f"{file} is damaged", hint="delete it to use an earlier version") from None


def _event(name: str, kept: KeptEvaluation, client: str | None, facts: dict[str, Any]) -> Event:
    return Event(event=name, at=kept.time, wall=kept.time, version=kept.version, client=client, facts=facts)
