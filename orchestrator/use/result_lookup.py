"""Finds the result that a command names: in `runs/`, among those that this site has kept, or in the store.

The last two become a folder like that of any run, so everything else only knows folders. Imports torch only for them.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.infra import files
from quorate.orchestrator.reports import site_results
from quorate.orchestrator.reports.summary import build_report
from quorate.orchestrator.storage import personal_models, run_folder, snapshots
from quorate.orchestrator.storage.snapshots import Snapshot, StoredRun
from quorate.schemas.base import digest
from quorate.schemas.errors import CodecError, ConfigError, SettingsError
from quorate.schemas.messages import BlobRef
from quorate.schemas.validation_errors import suggestion
from quorate.workers.governance.kept_results import MODEL, PERSONAL, PRIVATE, KeptResults
from quorate.workers.governance.site_file import site_here

if TYPE_CHECKING:
    from quorate.workers.tensors import Tensors

LARGEST = 8 * 2**30
"""Bytes of the largest file that a site has kept."""


@dataclass(frozen=True)
class Wanted:
    """What a command asks for. run: a name, a folder or an adapter file. site: its site.yaml, if it is not here.

    error_rate: in place of the one that its run has named.
    """

    run: str
    version: int | None = None
    best: bool = False
    client: str | None = None
    site: Path | None = None
    error_rate: float | None = None


@dataclass(frozen=True)
class Found:
    """run: as `Wanted.run`, but on this disk if there is such a run. best: use its best version. note: for the user."""

    run: str
    best: bool = False
    note: str = ""


def find_result(wanted: Wanted, parent: Path = run_folder.FOLDER) -> Found:
    """The result that is wanted. parent: where its folder is made, if it has none. Raises ConfigError, BlobError."""
    if wanted.version is None and not Path(wanted.run).exists():
        run, version = snapshots.split_version(wanted.run)
        wanted = replace(wanted, run=run, version=version)
    run, version, adapter = wanted.run, wanted.version, run_folder.find_adapter(Path(wanted.run))
    if version is not None and wanted.best:
        raise ConfigError("give either a version or --best")
    has_folder = (adapter.parent / run_folder.REPORT).is_file() and adapter.name in (
        run_folder.ADAPTER,
        run_folder.BEST,
    )
    if adapter.is_file() or has_folder:
        if version is None:
            return Found(run, wanted.best)
        if not has_folder:
            return _lone_adapter(run, adapter, version)
        run = str(adapter.parent)
    elif site := site_here(wanted.site):
        return _at_site_or_in_store(KeptResults(site.private), wanted, parent)
    return _elsewhere(replace(wanted, run=run), parent) or Found(run, wanted.best)


def _at_site_or_in_store(results: KeptResults, wanted: Wanted, parent: Path) -> Found:
    if results.versions(wanted.run):
        return _written(_at_site(results, wanted), parent, "as this site has kept it")
    with suppress(SettingsError):  # only a site that is also the coordinator can read the store
        if found := _elsewhere(wanted, parent):
            return found
    raise ConfigError(f"this site has no result of run {wanted.run!r}", hint=suggestion(wanted.run, results.runs()))


def _elsewhere(wanted: Wanted, parent: Path) -> Found | None:
    """Another version in the folder of a run, or any version in the store."""
    run, version = wanted.run, wanted.version
    found = _newest_or_best(wanted) if version is None else snapshots.find_version(run, version, wanted.client)
    if isinstance(found, Snapshot):
        return _written(found, parent, "from the store")
    return Found(str(found.parent), found.name == run_folder.BEST) if found else None


def _lone_adapter(run: str, file: Path, version: int) -> Found:
    facts = run_folder.read_run_adapter(file).facts
    if facts.version != version:
        raise ConfigError(f"{run} holds only version {facts.version}", hint=f"name the run instead: {facts.run}")
    return Found(run)


def _newest_or_best(wanted: Wanted) -> Snapshot | None:
    stored = StoredRun.find(wanted.run)
    if stored is None or not wanted.best:
        return stored.newest(wanted.client) if stored else None
    final = stored.commits.final()
    if final is None or final.best is None:
        raise ConfigError(f"run {wanted.run} has no best version", hint="it is chosen when the run ends")
    return stored.snapshot(final.best.version, wanted.client)


def _written(snapshot: Snapshot, parent: Path, source: str) -> Found:
    folder, facts = snapshot.write(parent)
    report = build_report(snapshot.run, snapshot.events, facts.sha256)
    files.write_whole(folder / run_folder.REPORT, (report.model_dump_json(indent=2) + "\n").encode())
    more = "; later ones may follow" if report.status == "unfinished" else ""
    return Found(str(folder), note=f"using version {snapshot.version} of run {snapshot.run}, {source}{more}")


def _at_site(results: KeptResults, wanted: Wanted) -> Snapshot:
    """A version with the site's own scores, and the personal model of the client that is wanted."""
    from quorate.workers.tensors import below  # noqa: PLC0415

    run, versions = wanted.run, results.versions(wanted.run)
    version = versions[-1] if wanted.version is None else wanted.version
    if wanted.best:
        raise ConfigError("only the coordinator knows the best version", hint="ask for its number, and use --version")
    if version not in versions:
        raise snapshots.not_stored(run, version, versions)
    groups = results.read(run, version)
    stored = {kept.group: _tensors(file) for file, kept in groups.items()}
    everything = {name: tensor for tensors in stored.values() for name, tensor in tensors.items()}
    own, more = _personal_files(everything, wanted.client)
    events = site_results.journal(site_results.evaluations_up_to(results, run, version))
    for event in events:
        if PERSONAL in own and (event.client, event.version) == (wanted.client, version):
            event.facts["personal_model"] = own[PERSONAL].model_dump()
    has_ended = all(versions[-1] >= kept.setting.experiment.rounds.versions for kept in groups.values())
    private = {str(wanted.client): own[PRIVATE].sha256} if PRIVATE in own else {}
    events.append(snapshots.last_event(events[-1], version, "finished" if has_ended else "unfinished", private))
    members = {r.client: kept.group for kept in groups.values() for r in kept.results if r.client in kept.clients}
    return Snapshot(run, events, {group: below(MODEL, tensors) for group, tensors in stored.items()}, members, more)


def _personal_files(tensors: "Tensors", client: str | None) -> tuple[dict[str, BlobRef], dict[str, bytes]]:
    """A client's own tensors as files of a run's folder: their references by prefix, and their contents by name."""
    from quorate.workers.tensors import below, pack  # noqa: PLC0415

    references, contents = {}, {}
    for prefix in (PRIVATE, PERSONAL) if client else ():
        if own := below(prefix.format(client), tensors):
            data = pack(own)
            references[prefix] = BlobRef(key="kept", sha256=digest(data), size=len(data))
            contents[personal_models.file_name(references[prefix])] = data
    return references, contents


def _tensors(file: Path) -> "Tensors":
    from quorate.workers.tensors import unpack  # noqa: PLC0415

    try:
        return unpack(files.read_whole(file, LARGEST))
    except (OSError, CodecError):
        raise ConfigError(f"{file} is damaged", hint="delete it to use an earlier version") from None
