"""Settles the names of the classes: from `--classes`, from the last session, and from the labels that exist."""

import csv
from collections.abc import Iterable, Mapping, Sequence

from quorate.data.reading.cells import MISSING, NO_LABEL, valid_name
from quorate.infra.terminal.formatting import listed
from quorate.schemas.advice import Flag, Flags, advise
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.names import alike, normalise_name
from quorate.use.labelled.source import model_names


def split_classes(text: str) -> list[str]:
    """Return the names in `a,b`. One that has a comma stands in quotation marks. Raises ConfigError."""
    try:
        return next(csv.reader([text], skipinitialspace=True, strict=True), [])
    except csv.Error:
        hint = """separate them by commas, and quote a name that has one: '"cyst, large",other'"""
        raise ConfigError(f"cannot read the classes {text!r}", hint=hint) from None


def checked_classes(names: Iterable[str]) -> tuple[str, ...]:
    """Return the names as a run spells them. Raises ConfigError for one that a table cannot hold."""
    classes = tuple(_class_name(name) for name in names if name.strip())
    if missing := [name for name in classes if name in NO_LABEL | MISSING]:
        raise ConfigError(
            f"in a table, {missing[0]!r} means that there is no label", hint="give the class another name"
        )
    if twice := alike(classes) or [name for name in classes if classes.count(name) > 1]:
        raise ConfigError(f"the class {twice[0]!r} is named twice", hint="name each class once")
    if len(classes) == 1:
        hint = advise("name at least two, as in {}", Flag("classes", f"{classes[0]},other"))
        raise ConfigError(f"{classes[0]!r} is the only class", hint=hint)
    return classes


def new_names(renames: Mapping[str, str], names: set[str], former: Mapping[str, str]) -> dict[str, str]:
    """Return the new name of each of these classes and labels that is renamed. Raises ConfigError.

    former: today's names of those that were renamed before. To repeat such a renaming does nothing.
    """
    wanted = {normalise_name(old): _class_name(new) for old, new in renames.items()}
    if unknown := [old for old, new in wanted.items() if old not in names and former.get(old) != new]:
        raise ConfigError(
            f"there is no class {unknown[0]!r} to rename", hint=f"the classes are {listed(sorted(names))}"
        )
    spellings = model_names(names, [old for old in wanted if old in names])
    found = {name: wanted[old] for name, old in spellings.items()}
    return {old: new for old, new in found.items() if old != new}


def _class_name(name: str) -> str:
    try:
        return valid_name(name, "the class")
    except DataError as e:
        raise ConfigError(e.message, hint="a name is one line of up to 256 characters") from None


def settled_classes(named: Sequence[str], usual: Sequence[str], labels: set[str], source: str) -> tuple[str, ...]:
    """Return the classes in the order of their keys, spelled as the labels that exist. Raises ConfigError.

    named: by the user; they must cover the labels. usual: those to take otherwise. source: where the labels are.
    """
    wanted = named or usual
    matches = model_names(labels, wanted)
    others = sorted(labels - matches.keys())
    if named and others:
        hint = advise("add them to {}", Flag("classes"))
        if source.lower().endswith(".csv"):
            anew = Flags(Flag("exclude", source), Flag("to", "FILE.csv"))
            hint += advise("; or, to label something else, add {}", anew)
        raise ConfigError(
            f"{source} has labels that are not among the classes: {listed(list(map(repr, others)))}", hint=hint
        )
    spelled = {name: label for label, name in sorted(matches.items()) if name not in labels}
    classes = (*(spelled.get(name, name) for name in wanted), *others)
    if len(classes) < 2:
        found = f"{source} has only {classes[0]!r}" if classes else "the classes are not known"
        raise ConfigError(found, hint=advise("name them with {}, for example", Flag("classes", "benign,malignant")))
    return checked_classes(classes)
