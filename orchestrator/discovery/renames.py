"""Turns a pattern of `--rename`, such as `*_forg=forged`, into an entry of `classes` for each class that it fits."""

from collections.abc import Collection, Mapping
from dataclasses import replace

from quorate.orchestrator.discovery.reading import Reading
from quorate.orchestrator.formatting import listed
from quorate.schemas.errors import ConfigError
from quorate.schemas.names import matching_name
from quorate.workers.data.field_roles import fits_pattern


def with_renames(reading: Reading, renames: Mapping[str, str]) -> Reading:
    """The reading with other names for classes. A class may have a star in its name, as the grade `A*` has."""
    known = reading.classes or reading.tags
    patterns = {old: new for old, new in renames.items() if "*" in old and matching_name(old, known) is None}
    exact = {old: new for old, new in renames.items() if old not in patterns}
    return replace(_renamed(reading, exact), rename_patterns=patterns)


def with_patterns_applied(reading: Reading, renames: Mapping[str, str], classes: Collection[str]) -> Reading:
    """classes: those that the reading gives. An exact name wins, and then the longest pattern. Raises ConfigError."""
    patterns, found = reading.rename_patterns, dict[str, str]()
    named = {new for old, new in renames.items() if old not in patterns}
    for pattern in sorted(patterns, key=lambda old: -len(old.replace("*", ""))):
        if not (fitting := [name for name in classes if fits_pattern(name, pattern)]):
            raise ConfigError(f"no class fits {pattern!r}", hint=f"the classes are {listed(sorted(classes))}")
        found = {name: patterns[pattern] for name in fitting if name not in named} | found
    found |= {old: found[new] for old, new in reading.params.get("classes", {}).items() if new in found}
    return replace(_renamed(reading, dict(sorted(found.items()))), rename_patterns={})


def _renamed(reading: Reading, names: Mapping[str, str]) -> Reading:
    return reading.changed({"classes": {**reading.params.get("classes", {}), **names}}) if names else reading
