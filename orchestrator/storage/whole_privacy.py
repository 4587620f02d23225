"""The privacy of a model after `start_from`: that of its own run and of all earlier ones together.

A model has no guarantee if one of these runs had no privacy, had another unit, or is not on record. A run records the
guarantee of the earlier model when it begins, so that stays known after the earlier run has been deleted.
"""

from collections.abc import Sequence
from contextlib import suppress
from math import inf
from pathlib import Path

from quorate.orchestrator.storage import run_folder
from quorate.orchestrator.storage.journal import read_journal
from quorate.protection.budget import composed
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import Ancestor, ClosedEvent, ContinuedEvent, StartedEvent, first, of_type
from quorate.schemas.privacy import Guarantee, PrivacySpent
from quorate.schemas.run_records import Event


def with_earlier(spent: PrivacySpent | None, events: Sequence[Event]) -> PrivacySpent | None:
    """Return what the run of this journal has spent, with its `whole_epsilon` if there is one."""
    whole = spent and composed(_of_earlier_model(events), spent)
    return spent.model_copy(update={"whole_epsilon": whole.epsilon}) if spent and whole else spent


def of_model(events: Sequence[Event], version: int | None = None) -> Guarantee | None:
    """Return the guarantee of a version of the run of this journal; by default that of its last one."""
    if version == 0:
        return _of_earlier_model(events)
    own = _of_run(events, version)
    if own and first(events, StartedEvent).experiment.get("start_from"):
        return composed(_of_earlier_model(events), own)
    return own


def of_ancestor(ancestor: Ancestor, path: str, sha256: str, before: float = inf) -> Guarantee | None:
    """Return the guarantee of the model with this path and hash: as recorded, or else from the folder of its run.

    before: in Unix seconds. A run that began later is another one of that name.
    """
    if ancestor.privacy:
        return ancestor.privacy
    folder = run_folder.FOLDER / ancestor.run
    for file in (Path(path), folder / run_folder.ADAPTER, folder / run_folder.BEST):
        with suppress(ConfigError):
            events = read_journal(file.parent)
            may_be_it = _of_run(events, ancestor.version) and events[0].wall < before
            if may_be_it and run_folder.checked_adapter(file).facts.first_sha256 == sha256:
                return of_model(events, ancestor.version)
    return None


def _of_run(events: Sequence[Event], version: int | None) -> Guarantee | None:
    """That of the run alone. A site's copy knows only the budget, which is an upper bound."""
    started = first(events, StartedEvent)
    if started.site and (budget := started.experiment.get("privacy")):
        return Guarantee.model_validate(budget)
    closed = [facts for event, facts in of_type(events, ClosedEvent) if version is None or event.version <= version]
    spent = next((facts.privacy for facts in reversed(closed) if facts.privacy), None)
    return Guarantee.model_validate(spent.model_dump()) if spent else None


def _of_earlier_model(events: Sequence[Event]) -> Guarantee | None:
    started = first(events, StartedEvent)
    start = first(events, ContinuedEvent)
    if not start.run:
        return started.earlier_privacy
    earlier = next(iter(start.ancestors), Ancestor(run=start.run, version=start.version))
    return of_ancestor(earlier, str(started.experiment.get("start_from")), start.sha256, events[0].wall)
