"""Finds the model that a name stands for. The commands, `start_from` and `quorate.load` all ask here.

A name is the path of an export, a run's folder or an adapter file, or it is the name of a run. It may end with
`@VERSION` or `@best`. A run is looked for in `runs/`, then among this site's results, then in the store.

A model on this disk is returned as the path of its adapter file, and any other as a Snapshot.
Loading this module must not load torch.

In `start_from`, a path starts at the experiment's folder, and `runs/NAME` is tried there first. In Python, `./NAME`
must be text, because a Path drops the dot.
"""

import os
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.infra import settings
from quorate.infra.disk.file_status import is_file
from quorate.infra.formats.safetensors_header import read_metadata
from quorate.orchestrator.storage import kept_versions, keys, run_folder, snapshots
from quorate.orchestrator.storage.journal import read_ends, read_journal
from quorate.orchestrator.storage.run_folder import ADAPTER, BEST, FOLDER, adapter_in, is_of_run_folder
from quorate.orchestrator.storage.snapshots import Snapshot, StoredRun
from quorate.schemas.advice import Command, Flag
from quorate.schemas.errors import BlobError, CodecError, ConfigError, SettingsError
from quorate.schemas.from_events.evaluations import EarlyStart
from quorate.schemas.from_events.short_names import owner_id
from quorate.schemas.validation_errors import shorten, suggestion
from quorate.workers.governance.kept_results import KeptResults
from quorate.workers.governance.site_file import site_here, waiting_hint

if TYPE_CHECKING:
    from quorate.learning.inference.adapter_file import Adapter

LONGEST_NAME = 300
"""Characters of a name that a message shows."""


@dataclass(frozen=True)
class Wanted:
    """A name, and all options that choose a model. They are those of `quorate.load`.

    plugins: those from outside of Quorate that may be loaded; None allows all.
    is_implied: nobody has named the client (see `with_own_model`), so no export may hold its model.
    is_resolved: `run` is the file to which a name without a version has led.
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
    is_implied: bool = False
    is_resolved: bool = False

    @property
    def names_version(self) -> bool:
        """Whether the user has named the model by the number of its version, or by its file."""
        path = Path(self.run)
        is_in_name = path.suffix == ".safetensors" or snapshots.split_version(path.name)[1] is not None
        return self.version is not None or (is_in_name and not self.is_resolved)


Place = Callable[[Wanted], Path | Snapshot | None]
"""Looks for a run by its name. Returns None if it has no such run, and raises ConfigError if it lacks the version."""


def find_model(
    wanted: Wanted, base: Path = Path(), *, store_first: bool = False, needs_run: bool = False
) -> Path | Snapshot:
    """The model that is wanted. Raises ConfigError, also for a name with two meanings, and BlobError.

    base: where a relative path starts. store_first: prefer the whole run in the store to what this site has kept of it.
    needs_run: the caller cannot use an export, so one with the name of a run is no second meaning.
    """
    places = (in_store, _at_site) if store_first else (_at_site, in_store)
    if found := search(wanted, base, places, needs_run=needs_run):
        return found
    raise _not_found(wanted, base)


def with_own_model(wanted: Wanted) -> Wanted:
    """Return what a site predicts with after a private run: the personal model of its only owner. Raises ConfigError.

    The variant ALL names the joint model there. Anything else that is wanted stays as it is.
    """
    plain = _without_suffix(wanted)
    site = None if plain.client or plain.best or plain.error_rate or search(wanted) else site_here(wanted.site)
    owner = site and KeptResults(site.private).predicting_owner(_run_name(plain.run), plain.version)
    return replace(wanted, client=owner, is_implied=True) if owner and not wanted.group else wanted


def search(
    wanted: Wanted, base: Path = Path(), places: Sequence[Place] = (), *, needs_run: bool = False
) -> Path | Snapshot | None:
    """As `find_model`, but None if there is no such model. places: where to look for a run that is not in `runs/`."""
    shortened = _without_suffix(wanted)
    if shortened.best and shortened.version is not None:
        raise ConfigError("give either a version or " + Flag("best"))
    run = replace(shortened, run=_run_name(shortened.run))
    for path in (wanted, shortened):
        if not (file := adapter_in(base / os.path.expanduser(path.run))):
            continue
        if needs_run and not is_of_run_folder(file):
            return _of_run(run, places) or file
        return _version_at(file, path) if _is_written_as_path(path.run) else _path_or_run(file, path, run, places)
    return _of_run(run, places)


def _without_suffix(wanted: Wanted) -> Wanted:
    """The same, with `@VERSION` or `@best` turned into an option."""
    run, _, suffix = wanted.run.rpartition("@")
    if run and suffix == "best":
        return replace(wanted, run=run, best=True)
    if wanted.version is not None:
        return wanted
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
    nearby = [place for place in places if place is not in_store or _is_store_local()]
    newest = replace(run, version=None, best=False)
    if not (_if_found(_of_run, newest, nearby) and _holds_model(file)):
        return _if_found(_of_run, run, nearby) or _version_at(file, path)
    of_run, of_path = _if_found(_of_run, run, nearby), _if_found(_version_at, file, path)
    if of_run and (of_path is None or _identity(of_path, run) == _identity(of_run, run)):
        return of_run
    if of_run is None and (of_path is None or _adapter(of_path).facts.run == run.run):
        return of_path or _version_at(file, path)
    name = Path(path.run).as_posix()
    hint = f"write ./{name} for the path, or {FOLDER}/{name} for the run"
    raise ConfigError(f"{name!r} is both a path and a run, and their models differ", hint=hint)


def _if_found(find: Callable[..., Path | Snapshot | None], *arguments: object) -> Path | Snapshot | None:
    """What one meaning of a name gives, or None if it lacks the version or cannot be read."""
    with suppress(ConfigError, BlobError):
        return find(*arguments)
    return None


def _is_store_local() -> bool:
    """An S3 is not asked about a name that is a path, because an export must work without a network."""
    return settings.read().blobs.startswith("file:")


def _holds_model(file: Path) -> bool:
    """Whether a file is an adapter, or is named like one. Any other file may have the name of a run by chance."""
    with suppress(OSError, CodecError):
        return "sha256" in read_metadata(file)
    return file.suffix == ".safetensors" and is_file(file)


def _adapter(model: Path | Snapshot) -> "Adapter":
    return model.adapter() if isinstance(model, Snapshot) else run_folder.checked_adapter(model)


def _identity(model: Path | Snapshot, wanted: Wanted) -> object:
    """All that decides the answers of a model; None for a run without one. Raises ConfigError for a damaged file."""
    from quorate.compute.tensors import fingerprint  # noqa: PLC0415
    from quorate.learning.inference.adapter_file import of_group, shared_part  # noqa: PLC0415

    if isinstance(model, Path) and not is_file(model):
        return None
    adapter = _adapter(model).for_predicting()
    client = owner_id(wanted.client or "", [*adapter.facts.groups, adapter.facts.client or ""])
    with suppress(ConfigError):
        adapter = of_group(adapter, wanted.group or adapter.facts.groups.get(client))
    facts = adapter.facts
    if client and facts.client in (None, client) and not facts.adaptations:
        # A run keeps the client's own tensors elsewhere.
        return facts.run, facts.version, fingerprint(shared_part(adapter))
    return facts.sha256, facts.backbone_fingerprint, facts.classes, facts.thresholds, facts.doubt, facts.zero_shot_share


def _of_run(wanted: Wanted, places: Sequence[Place]) -> Path | Snapshot | None:
    if os.path.isabs(wanted.run) or ".." in Path(wanted.run).parts:
        return None
    if file := adapter_in(FOLDER / wanted.run):
        is_plain = wanted.version is None and not wanted.best
        return _version_at(file, replace(wanted, version=_early_version(file.parent)) if is_plain else wanted)
    for place in places:
        if found := place(wanted):
            return found
    return None


def _early_version(folder: Path) -> int | None:
    """The early model of a run that has started anew and not finished. Its last version may be untrained."""
    with suppress(ConfigError):
        if run_folder.read_report(folder / run_folder.REPORT).status != "finished":
            return max(0, EarlyStart(read_journal(folder)).first_version - 1) or None
    return None


def _version_at(file: Path, wanted: Wanted) -> Path | Snapshot:
    """The wanted version of the model at a path. The folder of a run also leads to the versions in the store."""
    if wanted.version is None and not wanted.best:
        return file
    if not is_of_run_folder(file):
        facts = run_folder.checked_adapter(file).facts
        if facts.version != wanted.version:
            hint = f"name the run instead: {FOLDER}/{run_folder.present_name(facts, file)}"
            raise ConfigError(f"{wanted.run} holds only version {facts.version}", hint=hint)
        return file
    if wanted.version is None:
        return run_folder.best_in(file.parent)
    return _version_of_folder(file.parent, wanted.version, wanted.client)


def _version_of_folder(folder: Path, version: int, client: str | None) -> Path | Snapshot:
    report = run_folder.stored_report(folder / run_folder.REPORT)
    here = {report.best.version: folder / BEST} if report.best else {}
    here[report.version] = folder / ADAPTER
    if version in here:
        return here[version]
    start, stored = read_ends(folder)[:1], StoredRun.find(report.run)
    if stored and stored.commits.beginning()[:1] != start:
        stored = None  # another run of this name
    if found := (stored and stored.snapshot(version, client)) or _copy(report.run, version, start):
        return found
    name = run_folder.read_report(folder / run_folder.REPORT).run
    raise snapshots.not_stored(name, version, {*here, *(stored.versions() if stored else ())})


def _copy(run: str, version: int | None, start: object = None) -> Path | None:
    """A version that was copied to `runs/` while the store had it. start: the run's first event, if it is known."""
    folder = FOLDER / f"{run}@{version}"
    if not (keys.is_run_name(run) and is_file(folder / ADAPTER)):
        return None
    return folder / ADAPTER if start is None or start == read_ends(folder)[:1] else None


def _at_site(wanted: Wanted) -> Snapshot | None:
    site = site_here(wanted.site)
    if site is None or not (results := KeptResults(site.private)).versions(wanted.run):
        return None
    if wanted.best:
        hint = "ask for its number, and use " + Flag("version")
        raise ConfigError("only the coordinator knows the best version", hint=hint)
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
    if final and stored.commits.is_last_the_best():
        return final.version
    if final is None or final.best is None:
        raise ConfigError(f"run {stored.commits.run} has no best version", hint="it is chosen when the run ends")
    return final.best.version


def _not_found(wanted: Wanted, base: Path) -> ConfigError:
    name = _without_suffix(wanted).run
    hint = Command("runs") + " lists the runs"
    if os.path.isdir(base / os.path.expanduser(name)):
        hint = f"that folder has no {ADAPTER}; {hint}"
    elif site := site_here(wanted.site):
        hint = waiting_hint(site, name) or suggestion(name, KeptResults(site.private).runs())
        return ConfigError(f"this site has no result of run {shorten(name)!r}", hint=hint)
    return ConfigError(f"there is no run, export or adapter file {name[:LONGEST_NAME]!r}", hint=hint)
