"""Lets a run go on after its files have moved, if they are the same by their content.

The stored experiment then gets the new paths. Its journal keeps those that the run began with.
"""

import secrets
from collections.abc import Iterator
from pathlib import Path

from quorate.data.reading.part_names import part_named
from quorate.infra.local.own_servers import OwnServers
from quorate.infra.runtime import Runtime
from quorate.infra.settings import Settings
from quorate.infra.terminal.formatting import listed
from quorate.orchestrator import run as runs
from quorate.orchestrator.experiment import preflight, refused_changes, starting_model
from quorate.orchestrator.storage import keys, more_versions
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.lease import LEASE_S, Lease
from quorate.orchestrator.storage.places import (
    BACKBONE,
    DATA,
    PUBLIC,
    START,
    Places,
    at_places_of,
    guesses,
    is_there,
    places_of,
)
from quorate.schemas.base import canonical
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.events import ContinuedEvent, first
from quorate.schemas.experiment import Experiment, Setting, with_values
from quorate.schemas.migrations.domains import as_begun


def follow(runtime: Runtime, run: str, asked: Experiment, environment: Settings, *, is_given: bool) -> Experiment:
    """Return the experiment with the present paths, and store them. Raises ConfigError if they lead to other files.

    is_given: the user has just named this experiment, so its paths count if they exist.
    """
    commits = Commits(run, runtime.blobs)
    if not (places_of(asked) and _may_go_on(runtime, commits)):
        return asked
    known, errors = runs.stored_experiment(runtime, run), []
    for places in _candidates(asked, environment, is_given=is_given):
        found = with_values(asked, places)
        moved = at_places_of(found, known)
        if places_of(moved) == places_of(known):
            if all(map(is_there, places.values())):
                return found
            continue
        try:
            _check(known, moved, commits, environment, is_guess=places != places_of(asked))
        except (ConfigError, DataError) as e:
            if found == asked or str(Path.cwd()) not in places.values():  # the project itself is only a last resort
                errors.append(_refusal(known, moved, commits, e.message))
        else:
            _store(runtime, commits, moved)
            return found
    if errors:
        raise errors[0]
    return asked  # whoever needs the missing files says so


def _may_go_on(runtime: Runtime, commits: Commits) -> bool:
    if keys.experiment(commits.run) not in runtime.blobs.keys(keys.experiment(commits.run)):
        return False
    final = commits.final()
    return not final or final.status == "finished" or more_versions.is_resumable(final.code)


def _candidates(experiment: Experiment, environment: Settings, *, is_given: bool) -> Iterator[Places]:
    """A path that workers read on other machines is never guessed."""
    places = places_of(experiment)
    if is_given and all(map(is_there, places.values())):
        yield places
        return
    has_pool = environment.bus.startswith("local:") or OwnServers.of(environment)
    of_pool = (PUBLIC,) if experiment.sites else (PUBLIC, DATA, BACKBONE)
    here = places_of(experiment, START, "simulate.", *(of_pool if has_pool else ()))
    yield from (places | guess for guess in guesses(here, Path.cwd()))


def _check(known: Experiment, moved: Experiment, commits: Commits, environment: Settings, *, is_guess: bool) -> None:
    """Raise ConfigError or DataError unless the files are the same.

    What is not on record by its content must have kept its place in the project.
    """
    last, changed = commits.last(), _changed(known, moved)
    setting = last and Setting.model_validate_json(commits.blobs.get(last.setting))
    recorded = (BACKBONE, START, *([DATA] if setting.split else [])) if setting else ()
    unchecked = {key: path for key, path in places_of(known).items() if key in changed and not key.startswith(recorded)}
    if {key: changed[key] for key in unchecked} not in guesses(unchecked, Path.cwd()):
        raise ConfigError("it has no record by which to recognise the files")
    is_doubtful = all(map(is_there, unchecked.values())) or str(Path.cwd()) in changed.values()
    if is_guess and len(unchecked) == len(changed) and is_doubtful:
        raise ConfigError("nothing shows that the project has moved")
    if setting:
        _check_models(changed, moved, setting, commits, environment)
    if last and any(key.startswith(DATA) for key in changed):
        preflight.check_moved_data(as_begun(moved, last, part_named), last, commits.blobs, environment)


def _changed(known: Experiment, moved: Experiment) -> Places:
    before = places_of(known)
    return {key: path for key, path in places_of(moved).items() if path != before[key]}


def _check_models(
    changed: Places, moved: Experiment, setting: Setting, commits: Commits, environment: Settings
) -> None:
    sha256 = first(commits.beginning(), ContinuedEvent).sha256
    if START in changed and sha256 and starting_model.read(changed[START]).facts.first_sha256 != sha256:
        raise ConfigError("there is another model")
    has_weights = any(key.startswith(BACKBONE) for key in changed)
    if has_weights and preflight.backbone_fingerprint(moved, environment) != setting.fingerprint:
        raise ConfigError("there are other weights")


def _refusal(known: Experiment, moved: Experiment, commits: Commits, cause: str) -> ConfigError:
    usual = refused_changes.refusal(commits.run, known, moved, runs.spent_so_far(commits) if known.privacy else None)
    message = f"{usual.message}; at {listed(list(_changed(known, moved).values()))}, {cause}"
    return ConfigError(message, hint=usual.hint if known.privacy else "restore its files, or " + usual.hint)


def _store(runtime: Runtime, commits: Commits, moved: Experiment) -> None:
    """Raises LeaseLost if a loop is at work, which would go on with the former paths."""
    lease = Lease(commits.run, f"move-{secrets.token_hex(4)}", runtime.state)
    lease.acquire(wait_s=LEASE_S + 1)
    try:
        if moved.data and commits.last() is None:  # the start must list the images again
            runtime.stream.delete(commits.run)
        runtime.blobs.put(keys.experiment(commits.run), canonical(moved))
    finally:
        lease.release()
