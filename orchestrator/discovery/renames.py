"""Turns a pattern of `--rename`, such as `*_forg=forged`, into an entry of `classes` for each class that it fits."""

from collections.abc import Collection, Mapping
from dataclasses import replace

from quorate.orchestrator.discovery.reading import Reading
from quorate.orchestrator.formatting import listed
from quorate.schemas.errors import ConfigError
from quorate.schemas.names import matching_name
from quorate.workers.data.field_roles import fits_pattern
from quorate.workers.data.image_tables import MAYBE_MISSING


def with_renames(reading: Reading, renames: Mapping[str, str]) -> Reading:
    """The reading with other names for classes. A class may have a star in its name, as the grade `A*` has."""
    known = reading.classes or reading.tags
    patterns = {old: new for old, new in renames.items() if "*" in old and matching_name(old, known) is None}
    exact = {old: new for old, new in renames.items() if old not in patterns}
    return replace(_renamed(reading, exact), rename_patterns=patterns)


def with_patterns_applied(reading: Reading, renames: Mapping[str, str], classes: Collection[str]) -> Reading:
    """classes: those that the reading gives. An exact name wins, and then the longest pattern. Raises ConfigError.

    No pattern changes a class that has one of the new names already, or that may stand for a missing value.
    """
    patterns, found = reading.rename_patterns, dict[str, str]()
    for pattern in sorted(patterns, key=lambda old: -len(old.replace("*", ""))):
        if "*" in patterns[pattern]:
            raise ConfigError(f"the new name for {pattern!r} has a star", hint="write one name for all that fit")
        if not (fitting := [name for name in classes if fits_pattern(name, pattern) and name not in MAYBE_MISSING]):
            raise ConfigError(f"no class fits {pattern!r}", hint=f"the classes are {listed(sorted(classes))}")
        found = {name: matching_name(name, renames.values()) or patterns[pattern] for name in fitting} | found
    found = {old: new for old, new in sorted(found.items()) if old != new}
    notes = [f"renamed to {new}: {listed([old for old in found if found[old] == new])}" for new in set(found.values())]
    found |= {old: found[new] for old, new in reading.params.get("classes", {}).items() if new in found}
    return replace(_renamed(reading, found), rename_patterns={}).changed({}, *sorted(notes))


def _renamed(reading: Reading, names: Mapping[str, str]) -> Reading:
    return reading.changed({"classes": {**reading.params.get("classes", {}), **names}}) if names else reading
