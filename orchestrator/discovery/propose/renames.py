"""Turns a pattern of `--rename`, such as `*_forg=forged`, into an entry of `classes` for each class that it fits."""

from collections.abc import Collection, Mapping
from dataclasses import replace

from quorate.orchestrator.discovery.reading import Reading
from quorate.orchestrator.formatting import listed
from quorate.schemas.errors import ConfigError
from quorate.schemas.names import matching_name
from quorate.workers.data.reading.field_roles import fits_pattern
from quorate.workers.data.reading.image_tables import MAYBE_MISSING


def with_renames(reading: Reading, renames: Mapping[str, str]) -> Reading:
    """The reading with other names for classes. A class may have a star in its name, as the grade `A*` has."""
    known = reading.classes or reading.tags
    patterns = {old: new for old, new in renames.items() if "*" in old and matching_name(old, known) is None}
    exact = {old: new for old, new in renames.items() if old not in patterns}
    return replace(_renamed(reading, exact), rename_patterns=patterns)


def with_patterns_applied(reading: Reading, renames: Mapping[str, str], classes: Collection[str]) -> Reading:
    """classes: those that the reading gives, after the exact renames. Raises ConfigError."""
    patterns = reading.rename_patterns
    if starred := next((old for old, new in patterns.items() if "*" in new), None):
        raise ConfigError(f"the new name for {starred!r} has a star", hint="write one name for all that fit")
    exact = [new for old, new in renames.items() if old not in patterns]
    free = sorted(name for name in classes if name not in exact)
    found = {old: new for old in free if (new := _new_name(old, patterns, renames.values())) != old}
    notes = [f"renamed to {new}: {listed([old for old in found if found[old] == new])}" for new in set(found.values())]
    unused = (old for old in patterns if not any(fits_pattern(name, old) for name in classes))
    notes += [f"warning: no class fits the pattern {old!r}" for old in unused]
    found |= {old: found[new] for old, new in reading.params.get("classes", {}).items() if new in found}
    return replace(_renamed(reading, found), rename_patterns={}).changed({}, *sorted(notes))


def _new_name(name: str, patterns: Mapping[str, str], new_names: Collection[str]) -> str:
    """The longest pattern wins. A lone `*` spares the new names, and missing values. Raises ConfigError."""
    fitting = (old for old in patterns if fits_pattern(name, old))
    if not (pattern := max(fitting, key=lambda old: len(old.replace("*", "")), default=None)):
        return name
    own = matching_name(name, new_names)
    if pattern == "*":
        return own or (name if name in MAYBE_MISSING else patterns[pattern])
    if own not in (None, patterns[pattern]):
        message = f"{name!r} is one of the new names, and also fits {pattern!r}"
        raise ConfigError(message, hint="narrow that pattern, or rename these classes one by one")
    return patterns[pattern]


def _renamed(reading: Reading, names: Mapping[str, str]) -> Reading:
    return reading.changed({"classes": {**reading.params.get("classes", {}), **names}}) if names else reading
