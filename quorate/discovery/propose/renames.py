"""Turns a pattern of `--rename`, such as `*_forg=forged`, into an entry of `classes` for each class that it fits.

An exact name wins, then the longest pattern, and then the first.
"""

from collections.abc import Collection, Mapping

from quorate.data.findings import Finding, note
from quorate.data.reading.cells import MAYBE_MISSING
from quorate.data.reading.fields import fits_pattern
from quorate.discovery.reading import Reading
from quorate.infra.terminal.formatting import listed
from quorate.schemas.errors import ConfigError
from quorate.schemas.names import matching_name


def rename_patterns(renames: Mapping[str, str], classes: Collection[str]) -> dict[str, str]:
    """The renames that are patterns. A class may have a star in its name, as the grade `A*` has."""
    return {old: new for old, new in renames.items() if "*" in old and matching_name(old, classes) is None}


def with_patterns_applied(reading: Reading, renames: Mapping[str, str], classes: Collection[str]) -> Reading:
    """The reading with a new name for each class that fits. classes: after the exact renames. Raises ConfigError."""
    patterns, earlier = rename_patterns(renames, reading.classes), reading.recipe.classes
    if starred := next((old for old, new in patterns.items() if "*" in new), None):
        raise ConfigError(f"the new name for {starred!r} has a star", hint="write one name for all that fit")
    exact = [new for old, new in renames.items() if old not in patterns]
    free = sorted(name for name in classes if name not in exact)
    found = {old: new for old in free if (new := _new_name(old, patterns, renames.values())) != old}
    findings = [
        note("renamed", f"renamed to {new}: {listed([old for old in found if found[old] == new])}")
        for new in sorted(set(found.values()))
    ]
    unused = (old for old in patterns if not any(fits_pattern(name, old) for name in classes))
    findings += [Finding("unused pattern", f"no class fits the pattern {old!r}") for old in unused]
    names = {old: found.get(new, new) for old, new in earlier.items()} | found
    return reading.with_recipe(classes=names).with_findings(*findings)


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
