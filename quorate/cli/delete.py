"""`quorate delete`: deletes a run at the coordinator, or a site's part of it. Imports torch only to trim a result."""

import json
import os
import time
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from dataclasses import dataclass
from pathlib import Path

import click

from quorate.cli.options import SITE
from quorate.infra import settings
from quorate.infra.disk.file_status import exists, is_dir
from quorate.infra.disk.files import is_folder
from quorate.infra.local.own_servers import OwnServers, has_own_store
from quorate.infra.object_store.blobs import FileBlobs
from quorate.infra.runtime import Runtime, connect, connect_blobs
from quorate.infra.settings import Settings
from quorate.infra.site_access import UP_FOLDER
from quorate.infra.terminal import formatting
from quorate.infra.terminal.formatting import counted, listed, print_error, print_lines
from quorate.infra.terminal.status_line import Status
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage import _deletion, _used_names, keys, run_folder, trimming
from quorate.orchestrator.storage._deletion import Files
from quorate.orchestrator.storage.commits import LARGEST_EXPERIMENT
from quorate.orchestrator.storage.outages import warn_once
from quorate.orchestrator.storage.places import START, guesses
from quorate.reports import _descent
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.errors import BlobError, ConfigError, QuorateError, SettingsError, StoreError
from quorate.schemas.events import StartedEvent, first
from quorate.workers.governance import _run_files
from quorate.workers.governance.site_file import site_here


@dataclass(frozen=True)
class _Found:
    """What there is of a run. objects: their keys in the store. private: the folder of the site, if it has a part.

    servers: those of `quorate up` in this folder, if the store is theirs.
    other_store: says that a store which the settings do not name may hold the run, and how to reach it.
    untrimmed: the files of a result that stays, if they hold tensors that only serve the training.
    """

    run: str
    parts: list[Files]
    objects: list[str]
    private: Path | None
    servers: OwnServers | None
    other_store: StoreError | None
    untrimmed: list[Path]

    @property
    def is_at_coordinator(self) -> bool:
        """Whether the store or `runs/` has the run."""
        return bool(self.objects) or _deletion.has_result(self.run)


@click.command()
@click.argument("run")
@click.option("--yes", is_flag=True, help="Delete without asking.")
@click.option("--keep-result", is_flag=True, help="Keep the model and its scores; delete the sums and all other state.")
@SITE
def delete(run: str, yes: bool, keep_result: bool, site: Path | None) -> None:
    """Delete RUN from runs/ and from the store. At a site, delete the site's part of it.

    It lists what would go, and asks. In the folder of `quorate up`, it also erases the run from the files of the
    servers. A site's ledger and its spent epsilon stay. If the command is interrupted, repeat it.

    Erasing takes longer in a larger store, and other runs go on meanwhile. Links are removed, but never followed.
    A finished run that started from RUN keeps its model, but cannot get more versions.

    Deleting needs some free disk space. While another run is unfinished, the remains of an interrupted upload cannot
    be erased for about six hours, unless you restart `quorate up`. If a run that you deleted earlier still has objects
    in MinIO's folder from before --move-store, delete that run again.

    If a site has not seen the run end, it can delete the run ten minutes after it last sent anything for it.
    """
    environment = settings.read()
    found = _find(keys.valid_run_name(run), environment, site, keep_result=keep_result)
    runtime = connect(environment, notify=warn_once) if found.objects else None
    _refuse_if_in_use(found, runtime)
    if keep_result and runtime:
        _refuse_if_result_is_behind(run, runtime)
    print_lines(formatting.stdout(), "\n".join(_listing(found, environment)))
    print_lines(formatting.stdout(), " ".join(_remarks(found, environment)), wrap=True)
    if not yes:
        _confirm(run)
        _refuse_if_in_use(found, runtime)
    if _had_sites(found, environment):
        _used_names.add(run)
    if found.servers or has_own_store():  # so that a repetition with their settings ends well, even if nothing is left
        OwnServers(UP_FOLDER).reminder(run).touch()
    _delete(found, runtime)
    if found.servers:
        _erase(run, found.servers, environment)
    if found.other_store:
        raise StoreError(f"run {run} is not deleted in full: {found.other_store.message}", hint=found.other_store.hint)
    click.echo(f"deleted run {run}" + (", except its result" if keep_result else ""))


def _find(run: str, environment: Settings, site: Path | None, *, keep_result: bool) -> _Found:
    here = site_here(site)
    try:
        objects = _deletion.stored_keys(connect_blobs(environment, warn_once), run)
    except SettingsError:
        if not here:  # a site has no credentials for the store
            raise
        objects = []
    if keep_result and objects and not _deletion.has_result(run):
        hint = Command("run", Flag("resume", run)) + " writes it"
        raise ConfigError(f"runs/ has no result of {run} to keep", hint=hint)
    at_site = [p for p in _deletion.site_files(here.private, run, keep_result=keep_result) if p.files] if here else []
    job = Files.at("the service's log and events", Spool().job(run).folder)
    servers = OwnServers.of(environment)
    moved = servers.moved_objects(keys.root(run)) if servers else None
    originals = [Files.at("its objects from before --move-store", moved)] if moved else []
    results = [] if keep_result else _deletion.result_folders(run)
    parts = [part for part in (job, *originals, *at_site, *results) if part.files]
    other = _other_store(run, environment, servers)
    untrimmed = trimming.untrimmed(run, here.private if here else None) if keep_result else []
    if not (parts or objects or untrimmed or (servers and exists(servers.reminder(run)))):
        problem = f"run {run} has only its result here" if _deletion.has_result(run) else f"there is no run {run!r}"
        if other:
            raise ConfigError(f"{problem}, but {other.message}", hint=other.hint)
        raise ConfigError(problem, hint=Command("runs") + " lists what there is")
    return _Found(run, parts, objects, here.private if here and at_site else None, servers, other, untrimmed)


def _other_store(run: str, environment: Settings, servers: OwnServers | None) -> StoreError | None:
    """Where this folder may keep the run, apart from the store of the settings."""
    default = Settings.model_fields["blobs"].default
    local = settings.folder(default)
    is_named = environment.blobs.startswith("file:") and settings.folder(environment.blobs).resolve() == local.resolve()
    if not is_named and is_dir(local / keys.root(run)) and any(FileBlobs(local).keys(keys.root(run))):
        hint = f"repeat this command in a new shell, with QUORATE_BLOBS={default}"
        return StoreError(f"{local} holds objects of it", hint=hint)
    if has_own_store() and not servers:
        hint = advise(
            "start `{}` unless it runs, type `. {}`, and repeat this command", Command("up"), UP_FOLDER / "env"
        )
        return StoreError(f"{UP_FOLDER} may hold objects of it", hint=hint)
    return None


def _refuse_if_in_use(found: _Found, runtime: Runtime | None) -> None:
    job = Spool().job(found.run)
    is_submitted = job.is_open() and not job.is_cancelled()
    if is_submitted or job.has_loop() or (runtime and runtime.state.owner(found.run)):
        raise _deletion.running(found.run)
    if found.private:
        _run_files.refuse_if_working(found.private, found.run)
    places = {part.place.absolute() for part in _deletion.result_folders(found.run)}  # also if only the sums go
    for other, start in _starting_points(runtime):
        now = guesses({START: start}, Path.cwd())[0][START]
        if other != found.run and Path(now).parent in places:
            message = f"run {other} starts from the model of {found.run}, and needs it until it has ended"
            raise ConfigError(message, hint=f"let {other} end, or delete it first")


def _refuse_if_result_is_behind(run: str, runtime: Runtime) -> None:
    """A run that has gone on since its folder was written has its newest model only in the store."""
    stored = max(map(keys.commit_version, runtime.blobs.keys(keys.versions(run))), default=0)
    kept = run_folder.read_report(run_folder.FOLDER / run / run_folder.REPORT).version
    if kept < stored:
        message = f"runs/{run} has version {kept}, but the store has version {stored}, which would be lost"
        raise ConfigError(message, hint=Command("run", Flag("resume", run)) + " writes the last one")


def _had_sites(found: _Found, environment: Settings) -> bool:
    with suppress(QuorateError):  # a damaged or partly deleted run can be deleted too
        events = RunCatalog(environment).events(found.run) if found.is_at_coordinator else []
        return bool(first(events, StartedEvent).experiment.get("sites"))
    return False


def _starting_points(runtime: Runtime | None) -> Iterator[tuple[str, str]]:
    """The runs that have not ended, with their `start_from`. One that cannot be read will not go on anyway."""
    for job in Spool().jobs():
        with suppress(ConfigError):
            if job.is_open() and not job.is_cancelled():
                yield job.name, str((job.submission().experiment or {}).get("start_from"))
    if runtime:
        for name in _deletion.unfinished_runs(runtime.blobs):
            with suppress(ValueError, KeyError, TypeError):
                text = runtime.blobs.read(keys.experiment(name), limit=LARGEST_EXPERIMENT)
                yield name, str(json.loads(text)["start_from"])


def _listing(found: _Found, environment: Settings) -> Iterator[str]:
    yield f"This deletes of run {found.run}:"
    if found.objects:
        yield f"- {environment.blobs}: its versions and sums ({counted(len(found.objects), 'object')})"
    if any(key.startswith(keys.uploads(found.run, "private")) for key in found.objects):
        yield "  with the owners' private state, where some methods keep personal models"
    for part in found.parts:
        place = part.place.absolute()
        shown = os.path.relpath(place) if place.is_relative_to(Path.cwd()) else place
        yield f"- {shown}: {part.what} ({counted(len(part.files), 'file')})"
    if found.untrimmed:
        yield f"- in the result: the tensors that only serve the training ({counted(len(found.untrimmed), 'file')})"
    if found.servers:
        yield f"- {found.servers.folder}: what the servers' files still hold of it"


def _remarks(found: _Found, environment: Settings) -> Iterator[str]:
    """What stays."""
    yield "Exports and backups stay."
    if found.private:
        yield "So do the ledger, the spent epsilon, and what the coordinator holds."
        if not _run_files.has_seen_end(found.private, found.run):
            yield "This site has not seen the run end. If it is only paused, the site cannot go on with it."
    if found.other_store:
        yield f"With these settings, the command cannot reach all of the run: {found.other_store.message}."
    if not found.is_at_coordinator:
        return
    if not found.servers:
        yield from _store_remarks(found, environment)
    if later := _descent.descendants(_descent.lineages(RunCatalog(environment), print_error), found.run):
        yield f"These runs descend from it, and keep what it has learned: {listed(later)}."


def _store_remarks(found: _Found, environment: Settings) -> Iterator[str]:
    """What may stay in stores whose files this command cannot reach."""
    if not found.objects:
        yield f"The store {environment.blobs} has nothing of this run. If it ran with other settings, load them first."
    elif not environment.blobs.startswith("file:"):
        yield "The store and Redis may keep deleted data in their files, because they were not started in this folder."
        yield "docs/maintenance.md says how to erase them."


def _confirm(run: str) -> None:
    with suppress(click.Abort):
        if click.confirm(f"Delete run {run}? This cannot be undone."):
            return
    raise ConfigError("nothing was deleted", hint="answer y, or add --yes")


def _delete(found: _Found, runtime: Runtime | None) -> None:
    """The submission goes first, so that the service does not start the run again."""
    job = Spool().job(found.run).folder
    with _deletion.owning(runtime, found.run) if runtime else nullcontext() as blobs:
        if is_folder(job):
            (job / "submission.json").unlink(missing_ok=True)
        if runtime and blobs:
            _deletion.delete_stored(runtime, blobs, found.run)
        for part in found.parts:
            part.delete()
    for file in found.untrimmed:
        trimming.trim(file)


def _erase(run: str, servers: OwnServers, environment: Settings) -> None:
    try:
        with Status(formatting.stdout(), "erasing it from the files of the servers"):
            now = time.time()
            servers.erase(has_writers=bool(_deletion.unfinished_runs(connect_blobs(environment))), now=now)
    except (BlobError, StoreError, OSError) as e:
        message = f"run {run} is gone from the store, but files in {servers.folder} may still hold its tensors"
        hint = getattr(e, "hint", "") or "remove the cause, and repeat this command"
        raise StoreError(f"{message}: {getattr(e, 'message', e)}", hint=hint) from None
    servers.reminder(run).unlink(missing_ok=True)
