"""What the engine writes into the journal fits the types of `schemas.events`."""

import ast
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate import ConfigError
from quorate.schemas.base import Facts
from quorate.schemas.events import TYPES, facts_of
from quorate.schemas.from_events.totals import Totals
from quorate.schemas.migrations import exposures
from tests.support.embedded import run
from tests.support.product import Event, canonical
from tests.support.small_runs import MODES, SYNC, small
from tests.support.sources import product_files
from tests.support.summary_events import make_event
from tests.support.toys import paint

ROOT = Path(__file__).parents[2]
RUNS = {name: MODES[name] for name in ("k of n", "expiring", "refined", "groups")}
RUNS["private"] = {"rounds": {**SYNC, "versions": 1}, "privacy": {"epsilon": 8, "unit": "client"}}


def assert_fits(event: Event) -> None:
    """Every fact is a field, and has exactly its type."""
    kind = TYPES[event.event]
    kind.model_validate_json(canonical(event.facts), strict=True)
    assert event.event == "evaluated" or event.facts.keys() <= kind.model_fields.keys(), event


def written() -> Iterator[tuple[str, set[str]]]:
    """The name and the named facts of each `journal.record("name", ...)` in the source."""
    for path in product_files().values():
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            match node:
                case ast.Call(func=ast.Attribute(attr="record"), args=[ast.Constant(value=str(name)), *_]):
                    yield name, {keyword.arg for keyword in node.keywords if keyword.arg}


def test_every_event_in_the_source_has_a_type() -> None:
    found = list(written())
    assert len(found) > 10
    assert [(n, facts) for n, facts in found if n not in TYPES or not facts <= TYPES[n].model_fields.keys()] == []


@pytest.mark.parametrize("name", RUNS)
def test_the_events_of_a_run_fit_their_types(name: str, tmp_path: Path) -> None:
    events = run(small(paint(tmp_path / "images"), **RUNS[name]), tmp_path).events
    assert events[-1].facts["status"] == "finished"
    for event in events:
        assert_fits(event)


@pytest.mark.parametrize("archive", sorted((ROOT / "tests/releases").glob("*.tar.xz")), ids=lambda path: path.name)
def test_the_events_of_earlier_releases_fit_their_types(archive: Path) -> None:
    with tarfile.open(archive) as files:
        journals = [files.extractfile(member).read() for member in files if member.name.endswith("journal.jsonl")]
    assert journals
    for event in map(Event.model_validate_json, filter(None, b"\n".join(journals).splitlines())):
        if event.event == "exposed":  # only its migration has a type for it
            assert not any("damaged" in warning for warning in exposures.in_journal([event]))
        else:
            assert_fits(event)


def test_events_and_facts_of_a_later_release_are_passed_over() -> None:
    unknown = make_event("dreamt", 0.0, 0, bytes=5)
    assert facts_of(unknown) == Facts()
    totals = Totals([unknown, make_event("asked", 0.0, 0, "ann", bytes=7, colour="red")])
    assert (totals.bytes_up, totals.bytes_down) == (0, 7)


def test_a_damaged_event_is_named() -> None:
    with pytest.raises(ConfigError, match="damaged event `asked` at version 3"):
        Totals([make_event("asked", 0.0, 3, "ann", bytes="many")])
