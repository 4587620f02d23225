"""Finds what the classes of a model were called in the runs that it descends from."""

from contextlib import suppress

from quorate.orchestrator.experiment.starting_model import folder_of
from quorate.orchestrator.storage._lineage import _journal_before
from quorate.orchestrator.storage.journal import read_journal
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import ContinuedEvent, first
from quorate.use.open_model import Opened

History = dict[str, dict[str, str]]
"""For a model's run and then for each earlier one, the model's names for the classes that were renamed since."""


def renames_since(model: Opened) -> History:
    """Return the history of a model's classes, as far back as the folders of the runs are here."""
    renamed = dict[str, str]()
    found = {model.adapter.facts.run: renamed}
    if folder := folder_of(model.adapter, model.file):
        with suppress(ConfigError):
            events = read_journal(folder)
            while (start := first(events, ContinuedEvent)).run:
                renamed = renamed | {old: renamed.get(new, new) for old, new in start.class_changes.renamed.items()}
                found.setdefault(start.run, renamed)
                events = _journal_before(start.run, events[0])
    return found
