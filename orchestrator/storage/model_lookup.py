"""Finds the model that a name stands for. The commands, `start_from` and `quorate.load` all ask here.

A name is the path of an export, a run's folder or an adapter file, or it is the name of a run. It may end with
`@VERSION` or `@best`. A run is looked for in `runs/`, then among this site's results, then in the store.

A model on this disk is returned as the path of its adapter file, and any other as a Snapshot.
Loading this module must not load torch.
"""

import os
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from quorate.infra import settings
from quorate.orchestrator.storage import kept_versions, keys, run_folder, snapshots
from quorate.orchestrator.storage.journal import read_ends
from quorate.orchestrator.storage.run_folder import ADAPTER, BEST, FOLDER, adapter_in, is_of_run_folder
from quorate.orchestrator.storage.snapshots import Snapshot, StoredRun
from quorate.schemas.errors import BlobError, ConfigError, SettingsError
from quorate.schemas.validation_errors import shorten, suggestion
from quorate.workers.governance.kept_results import KeptResults
from quorate.workers.governance.site_file import site_here


@dataclass(frozen=True)
class Wanted:
    """A name, and all options that choose a model. They are those of `quorate.load`.

    plugins: those from outside of Quorate that may be loaded; None allows all.
    """

    run: str
    version: int | None = None
    best: bool = False
    client: str | None = None
    site: Path | None = None
    error_rate: float | None = None
    group: str | None = None
    weights: Path | None = None
    plugins: Collection[str] | None = ()


Place = Callable[[Wanted], Path | Snapshot | None]
"""Looks for a run by its name. Returns None if it has no such run, and raises ConfigError if it lacks the version."""


def find_model(wanted: Wanted, base: Path = Path(), *, store_first: bool = False) -> Path | Snapshot:
    """The model that is wanted. Raises ConfigError, also for a name with two meanings, and BlobError.

    base: where a relative path starts. store_first: prefer the whole run in the store to what this site has kept of it.
    """
    places = (in_store, _at_site) if store_first else (_at_site, in_store)
    if found := search(wanted, base, places):
        return found
    raise _not_found(wanted, base)


def search(wanted: Wanted, base: Path = Path(), places: Sequence[Place] = ()) -> Path | Snapshot | None:
    """As `find_model`, but None if there is no such model. places: where to look for a run that is not in `runs/`."""
    shortened = _without_suffix(wanted)
    if shortened.best and shortened.version is not None:
        raise ConfigError("give either a version or --best")
    run = replace(shortened, run=_run_name(shortened.run))
    for path in (wanted, shortened):
        if file := adapter_in(base / os.path.expanduser(path.run)):
            return _path_or_run(file, path, run, places)
    return _of_run(run, places)


def _without_suffix(wanted: Wanted) -> Wanted:
    """The same, with `@VERSION` or `@best` turned into an option."""
    if wanted.version is not None:
        return wanted
    if wanted.run.endswith("@best"):
        return replace(wanted, run=wanted.run.removesuffix("@best"), best=True)
    run, version = snapshots.split_version(wanted.run)
    return replace(wanted, run=run, version=version)


def _run_name(name: str) -> str:
    """`runs/NAME` names the run also while it has no folder."""
    path = Path(name)
    return path.name if path.parent == FOLDER else path.as_posix()


def _is_written_as_path(name: str) -> bool:
    return os.path.isabs(name) or name.replace(os.sep, "/").startswith(("./", "../", "~", f"{FOLDER}/"))


def _path_or_run(file: Path, path: Wanted, run: Wanted, places: Sequence[Place]) -> Path | Snapshot:
    """The model of a name that is a path, and may be a run too. Of two equal models it is the run's, for its scores."""
    if _is_written_as_path(path.run):
        return _version_at(file, path)
    of_run = None
    with suppress(ConfigError, BlobError):
        of_run = _of_run(run, [place for place in places if place is not in_store or _is_store_local()])
    if of_run is None:
        return _version_at(file, path)
    try:
        of_path = _version_at(file, path)
    except ConfigError:
        return of_run
    is_adapter = file.suffix == ".safetensors" and file.is_file()
    if is_adapter and _identity(of_path, run.group) != _identity(of_run, run.group):
        name = Path(path.run).as_posix()
        hint = f"write ./{name} for the path, or {FOLDER}/{name} for the run"
        raise ConfigError(f"{name!r} is both a path and a run, and their models differ", hint=hint)
    return of_run


def _is_store_local() -> bool:
    """An S3 is not asked about a name that is a path, because an export must work without a network."""
    return settings.read().blobs.startswith("file:")


def _identity(model: Path | Snapshot, group: str | None) -> object:
    """All that decides the answers of a model. A file that cannot be read equals only itself."""
    from quorate.workers.inference.adapter_file import of_group, read_adapter  # noqa: PLC0415

    try:
        adapter = model.adapter() if isinstance(model, Snapshot) else read_adapter(model)
    except ConfigError:
        return model.resolve() if isinstance(model, Path) else model
    with suppress(ConfigError):
        adapter = of_group(adapter, group)
    return adapter.facts.model_dump(include={"sha256", "backbone_fingerprint", "classes", "thresholds", "doubt"})


def _of_run(wanted: Wanted, places: Sequence[Place]) -> Path | Snapshot | None:
    if file := adapter_in(FOLDER / wanted.run):
        return _version_at(file, wanted)
    for place in places:
        if found := place(wanted):
            return found
    return None


def _version_at(file: Path, wanted: Wanted) -> Path | Snapshot:
    """The wanted version of the model at a path. The folder of a run also leads to the versions in the store."""
    if wanted.version is None and not wanted.best:
        return file
    if not is_of_run_folder(file):
        facts = run_folder.checked_adapter(file).facts
        if facts.version != wanted.version:
            hint = f"name the run instead: {FOLDER}/{facts.run}"
            raise ConfigError(f"{wanted.run} holds only version {facts.version}", hint=hint)
        return file
    if wanted.version is None:
        return run_folder.best_in(file.parent)
    return _version_of_folder(file.parent, wanted.version, wanted.client)


def _version_of_folder(folder: Path, version: int, client: str | None) -> Path | Snapshot:
    report = run_folder.read_report(folder / run_folder.REPORT)
    here = {report.best.version: folder / BEST} if report.best else {}
    here[report.version] = folder / ADAPTER
    if version in here:
        return here[version]
    start, stored = read_ends(folder)[:1], StoredRun.find(report.run)
    if stored and stored.commits.beginning()[:1] != start:
        stored = None  # another run of this name
    if found := (stored and stored.snapshot(version, client)) or _copy(report.run, version, start):
        return found
    raise snapshots.not_stored(report.run, version, {*here, *(stored.versions() if stored else ())})


def _copy(run: str, version: int | None, start: object = None) -> Path | None:
    """A version that was copied to `runs/` while the store had it. start: the run's first event, if it is known."""
    folder = FOLDER / f"{run}@{version}"
    if not (keys.is_run_name(run) and (folder / ADAPTER).is_file()):
        return None
    return folder / ADAPTER if start is None or start == read_ends(folder)[:1] else None


def _at_site(wanted: Wanted) -> Snapshot | None:
    site = site_here(wanted.site)
    if site is None or not (results := KeptResults(site.private)).versions(wanted.run):
        return None
    if wanted.best:
        raise ConfigError("only the coordinator knows the best version", hint="ask for its number, and use --version")
    return kept_versions.snapshot(results, wanted.run, wanted.version, wanted.client)


def in_store(wanted: Wanted) -> Path | Snapshot | None:
    """Look for a run in the store of the settings."""
    if (stored := _stored_run(wanted)) is None:
        return _copy(wanted.run, wanted.version)
    version = _best_version(stored) if wanted.best else wanted.version
    if version is None:
        return stored.newest(wanted.client)
    if found := stored.snapshot(version, wanted.client) or _copy(wanted.run, version, stored.commits.beginning()[:1]):
        return found
    raise snapshots.not_stored(wanted.run, version, stored.versions())


def _stored_run(wanted: Wanted) -> StoredRun | None:
    try:
        return StoredRun.find(wanted.run)
    except SettingsError:
        if site_here(wanted.site):  # only a site that is also the coordinator can read the store
            return None
        raise


def _best_version(stored: StoredRun) -> int:
    final = stored.commits.final()
    if final is None or final.best is None:
        raise ConfigError(f"run {stored.commits.run} has no best version", hint="it is chosen when the run ends")
    return final.best.version


def _not_found(wanted: Wanted, base: Path) -> ConfigError:
    name, hint = _without_suffix(wanted).run, "quorate runs lists the runs"
    if os.path.isdir(base / os.path.expanduser(name)):
        hint = f"that folder has no {ADAPTER}; {hint}"
    elif site := site_here(wanted.site):
        hint = suggestion(name, KeptResults(site.private).runs())
        return ConfigError(f"this site has no result of run {shorten(name)!r}", hint=hint)
    return ConfigError(f"there is no run, export or adapter file {name!r}", hint=hint)
