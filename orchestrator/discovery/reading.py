"""One way to read a user's files."""

import os
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Self

from quorate.infra.formats.text_encoding import text_encoding
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.validation_errors import suggestion
from quorate.workers.data.reading.field_roles import SELECTIONS
from quorate.workers.data.reading.layouts import check_layout
from quorate.workers.data.reading.path_patterns import Exclusions
from quorate.workers.data.reading.table_columns import COLUMNS, TARGETS
from quorate.workers.data.train_test_split import PARTS

COLUMN_OF = {"class": "label", "owner": "client", "group": "group", "split": "split", "domain": "domain"}
"""The roles that a field can have, each with its name among the columns of a table."""

ROLES = (*COLUMN_OF, *SELECTIONS)
"""The last ones are for some values of a field: `test=fold=1`."""

RoleNames = Mapping[str, str | Sequence[str] | None]
"""The field of each role, as users give it. A role may have several; None or an empty text means none."""


@dataclass(frozen=True)
class Reading:
    """A data set with its parameters, and roughly what it would find.

    option: the words after `quorate init` that choose it. images: how many it reads. classes: images by class.
    score: how likely it is meant, among readings of the same images; 0 is plausible. notes: sentences for the user.
    question: what the user must decide before it can be used. dropped: the images that it leaves out, although
    they may have a class. tables: those beside the images. label_column: the column with the classes, if there is
    one. other_columns: those that could take its place. tags: the labels, if an image may have several.
    are_domains_owners: without clients, each domain is an owner. rename_patterns: those of `--rename` that `params`
    does not have yet.
    """

    name: str
    params: Mapping[str, Any]
    option: tuple[str, ...]
    images: int
    classes: Counter[str] = field(default_factory=Counter)
    owners: tuple[str, ...] = ()
    score: float = 0.0
    notes: tuple[str, ...] = ()
    question: DataError | None = None
    dropped: Sequence[str] = ()
    tables: Sequence[Path] = ()
    label_column: str = ""
    other_columns: Sequence[str] = ()
    tags: Counter[str] = field(default_factory=Counter)
    are_domains_owners: bool = True
    rename_patterns: Mapping[str, str] = field(default_factory=dict)

    def changed(self, params: Mapping[str, Any], *notes: str) -> Self:
        """The reading with more parameters and notes."""
        return replace(self, params={**self.params, **params}, notes=(*self.notes, *notes))


@dataclass(frozen=True)
class Choices:
    """What the user has decided. roles: the names of the fields for each role.

    The others mean the same as the parameters of the data sets `folder` and `csv`.
    """

    layout: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()
    columns: Mapping[str, str | None] = field(default_factory=dict)
    root: Path | None = None
    encoding: str | None = None
    classes: Mapping[str, str] = field(default_factory=dict)
    roles: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    @property
    def names_classes(self) -> bool:
        """Whether the user has said where the classes are."""
        in_layout = any("{class" in text for text in self.layout)
        return in_layout or "class" in self.roles or bool(self.columns.keys() & TARGETS)

    @property
    def names_split(self) -> bool:
        """Whether the user has said where the split is, or that there is none."""
        return bool(self.roles.keys() & {"split", *PARTS})

    @classmethod
    def checked(
        cls,
        layout: str | Sequence[str],
        exclude: str | Sequence[str],
        columns: Mapping[str, str | int | None],
        root: str | Path | None,
        encoding: str | None,
        *,
        classes: Mapping[str, str] | None = None,
        roles: RoleNames | None = None,
    ) -> Self:
        """The choices as users give them. Raises ConfigError."""
        layout, exclude = ((texts,) if isinstance(texts, str) else tuple(texts) for texts in (layout, exclude))
        if unknown := sorted(columns.keys() - set(COLUMNS)):
            raise ConfigError(f"no column has the role {unknown[0]!r}", hint=suggestion(unknown[0], COLUMNS))
        try:
            check_layout(layout)
            Exclusions(exclude)
            encoding = encoding and text_encoding(encoding)
        except ValueError as e:
            raise ConfigError(str(e)) from None
        names = {role: None if name is None else str(name) for role, name in columns.items()}
        folder = Path(os.path.abspath(os.path.expanduser(root))) if root else None
        return cls(layout, exclude, names, folder, encoding, dict(classes or {}), _checked_roles(roles or {}, names))


def _checked_roles(roles: RoleNames, columns: Mapping[str, str | None]) -> dict[str, tuple[str, ...]]:
    """Raises ConfigError."""
    found = {}
    for role, names in roles.items():
        if role not in ROLES:
            raise ConfigError(f"there is no role {role!r}", hint=f"the roles are {', '.join(ROLES)}")
        if twice := columns.keys() & (
            TARGETS if role == "class" else [COLUMN_OF.get(role, "split" if role in PARTS else "")]
        ):
            raise ConfigError(f"the role {role} and the column {min(twice)} say the same", hint="give only one of them")
        found[role] = tuple(filter(None, [names] if isinstance(names, str) else names or ()))
        if role in PARTS and (roles.get("split") or not found[role]):
            raise ConfigError(
                f"the role {role} needs a field, and replaces the role split",
                hint=f"write only --role {role}=FIELD=VALUE",
            )
    if found.get("class") == ():
        raise ConfigError("the role class needs a field", hint="write --role class=folder1, for example")
    return found
