"""Finds the runs and owners that a model descends from. Never imports torch.

A run records its ancestors when it begins, so they stay known after they have been deleted.
"""

import json
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from pydantic import TypeAdapter

from quorate.infra.disk.file_status import is_file
from quorate.infra.disk.files import read_whole
from quorate.orchestrator.storage import keys, run_folder, whole_privacy
from quorate.orchestrator.storage.commits import LARGEST
from quorate.orchestrator.storage.journal import read_journal
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import Ancestor, ContinuedEvent, StartedEvent, first
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.run_records import Event


def lineage(run: str, version: int | None, events: Sequence[Event]) -> list[Ancestor]:
    """A run itself and then its ancestors. A site's own copy of a run does not name the other owners."""
    started = first(events, StartedEvent)
    is_whole = events and not started.site
    owners = tuple(sorted(Evaluations(events).clients)) if is_whole else None
    at_sites = bool(is_whole and started.experiment.get("sites"))
    privacy = whole_privacy.of_model(events, version)
    return [Ancestor(run=run, version=version, owners=owners, at_sites=at_sites, privacy=privacy), *ancestors(events)]


def ancestors(events: Sequence[Event]) -> list[Ancestor]:
    """The runs that the run of this journal descends from, the latest first."""
    start = first(events, ContinuedEvent)
    if not start.run:
        return [Ancestor(run=earlier)] if (earlier := first(events, StartedEvent).earlier) else []
    return list(start.ancestors) or lineage(start.run, start.version, _journal_before(start.run, events[0]))


def recorded(path: str, facts: AdapterFacts) -> list[dict[str, object]]:
    """The ancestors of a run that starts from the adapter at this path, as its journal holds them."""
    folder = run_folder.find_adapter(Path(path)).parent
    latest, *others = _of_export(folder, facts) or lineage(facts.run, facts.version, _journal_beside(folder, facts))
    privacy = whole_privacy.of_ancestor(latest, path, facts.first_sha256)
    return [ancestor.model_dump(mode="json") for ancestor in (latest.model_copy(update={"privacy": privacy}), *others)]


def _of_export(folder: Path, facts: AdapterFacts) -> list[Ancestor]:
    with suppress(OSError, ValueError, KeyError, TypeError, RecursionError):
        config = json.loads(read_whole(folder / "config.json", LARGEST))
        if config["sha256"] == facts.sha256:
            return TypeAdapter(list[Ancestor]).validate_python(config["lineage"])
    return []


def _journal_beside(folder: Path, facts: AdapterFacts) -> list[Event]:
    """The journal of the adapter's run, if the adapter is in that run's folder or in one of its versions."""
    is_of_run = is_file(folder / run_folder.REPORT) or folder.name == f"{facts.run}@{facts.version}"
    with suppress(ConfigError):
        return read_journal(folder) if is_of_run else []
    return []


def _journal_before(run: str, started: Event) -> list[Event]:
    """For a run that has recorded only the name of its parent. A run that began later is a namesake."""
    with suppress(ConfigError):
        events = read_journal(run_folder.FOLDER / keys.valid_run_name(run))
        if events and events[0].wall < started.wall:
            return events
    return []
