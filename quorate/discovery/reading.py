"""What the user has chosen, and a proposed way to read the files."""

import os
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Self, cast, get_args

from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.reading.fields import BESIDE
from quorate.data.reading.layouts import check_layout
from quorate.data.reading.old_keys import COLUMNS, TARGETS
from quorate.data.reading.path_patterns import Exclusions, placeholders_in
from quorate.data.reading.recipe import SELECTIONS, Recipe
from quorate.data.reading.row_images import Match
from quorate.data.reading.unknown_labels import Meanings, parse_meanings
from quorate.data.splitting.owners import Owners
from quorate.data.train_test_split import PARTS
from quorate.infra.formats.text_encoding import text_encoding
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Data
from quorate.schemas.validation_errors import suggestion

COLUMN_OF = {"class": "label", "owner": "client", "group": "group", "split": "split", "domain": "domain"}
"""The roles that a field can have, each with its name among the columns of a table."""

ROLES = (*COLUMN_OF, *SELECTIONS)
"""The last ones are for some values of a field: `test=fold=1`."""

RoleNames = Mapping[str, str | Sequence[str] | None]
"""The field of each role, as users give it. A role may have several; None or an empty text means none."""

SplitOfRun = Callable[[Data, Images, Owners], Owners]


@dataclass(frozen=True)
class Reading:
    """A proposed recipe, and roughly what it would find.

    images: how many it reads. classes: images by label. dropped: those that it leaves out but that may have a class.
    score: how likely it is meant, among readings of the same images; 0 is plausible.
    question: what the user must decide before it can be used.
    usual_layout: that of the usual folders, which the recipe does not need to name.
    are_domains_owners: without clients, each domain is an owner.
    labels: the class of each image, or its cell with several. is_titled: a title or a format says that they are labels.
    huggingface: such a data set. Its own library reads it, so the recipe only has its folder.
    """

    recipe: Recipe
    images: int
    classes: Counter[str] = field(default_factory=Counter)
    owners: tuple[str, ...] = ()
    score: float = 0.0
    findings: tuple[Finding, ...] = ()
    question: DataError | None = None
    dropped: Sequence[str] = ()
    usual_layout: tuple[str, ...] = ()
    are_domains_owners: bool = True
    huggingface: Data | None = None
    labels: Mapping[str, str] = field(default_factory=dict)
    is_titled: bool = False

    @property
    def is_folder(self) -> bool:
        """Whether it reads the images in a folder, and not those that a table lists."""
        return not (self.recipe.file or self.huggingface)

    @property
    def layout(self) -> tuple[str, ...]:
        """The patterns that its paths follow."""
        return self.recipe.layout or self.usual_layout

    def with_recipe(self, **changes: Any) -> Self:
        """The reading with other attributes of its recipe."""
        return replace(self, recipe=replace(self.recipe, **changes))

    def with_findings(self, *findings: Finding) -> Self:
        """The reading with further findings."""
        return replace(self, findings=(*self.findings, *findings))


@dataclass(frozen=True)
class Choices:
    """What the user has decided. roles: the names of the fields for each role.

    split: gives the owners the split of the chosen method; None keeps 60/20/20.
    The others mean the same as the parameters of the data sets `folder` and `csv`.
    """

    layout: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()
    columns: Mapping[str, str | None] = field(default_factory=dict)
    root: Path | None = None
    encoding: str | None = None
    classes: Mapping[str, str] = field(default_factory=dict)
    roles: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    unknown_labels: Meanings = field(default_factory=dict)
    match: Match | None = None
    keep: tuple[str, ...] = ()
    drop: tuple[str, ...] = ()
    split: SplitOfRun | None = None

    @property
    def names_classes(self) -> bool:
        """Whether the user has said where the classes are."""
        in_layout = "class" in placeholders_in(*self.layout)
        return in_layout or bool(self.roles.keys() & {"class", "caption"} or self.columns.keys() & TARGETS)

    @property
    def names_split(self) -> bool:
        """Whether the user has said where the split is, or that there is none."""
        return bool(self.roles.keys() & {"split", *PARTS})

    @classmethod
    def checked(
        cls,
        layout: str | Sequence[str],
        exclude: str | Sequence[str],
        columns: Mapping[str, str | int | None] | None,
        root: str | Path | None,
        encoding: str | None,
        *,
        classes: Mapping[str, str] | None = None,
        roles: RoleNames | None = None,
        unknown: str | Mapping[str, str] | None = None,
        match: str | None = None,
        keep: str | Sequence[str] = (),
        drop: str | Sequence[str] = (),
    ) -> Self:
        """The choices as users give them. Raises ConfigError."""
        layout, exclude, keep, drop = map(as_texts, (layout, exclude, keep, drop))
        if match not in (None, *get_args(Match)):
            raise ConfigError(f"rows cannot be matched by {match!r}", hint="write path or name")
        if both := set(keep) & set(drop):
            raise ConfigError(f"{min(both)!r} is both kept and dropped", hint="choose one")
        columns = columns or {}
        if wrong := sorted(columns.keys() - set(COLUMNS)):
            raise ConfigError(f"no column has the role {wrong[0]!r}", hint=suggestion(wrong[0], COLUMNS))
        try:
            check_layout(layout)
            Exclusions(exclude)
            encoding = encoding and text_encoding(encoding)
            meanings = parse_meanings(unknown)
        except ValueError as e:
            raise ConfigError(str(e)) from None
        names = {role: None if name is None else str(name) for role, name in columns.items()}
        if names.get("labels") and names.get("label") == names["labels"]:  # the answer to a question about that column
            del names["label"]
        folder = Path(os.path.abspath(os.path.expanduser(root))) if root else None
        fields = _checked_roles(roles or {}, names)
        if not all(map(BESIDE.fullmatch, fields.get("caption", ()))):
            names["caption"], *others = fields.pop("caption")
            if others:
                raise ConfigError("the role caption takes one column", hint="for numbered ones, write 'caption_*'")
        return cls(
            layout,
            exclude,
            names,
            folder,
            encoding,
            dict(classes or {}),
            fields,
            meanings,
            cast("Match | None", match),
            keep,
            drop,
        )


def as_texts(given: str | Sequence[str]) -> tuple[str, ...]:
    """Return one text or several as a tuple."""
    return (given,) if isinstance(given, str) else tuple(map(str, given))


def _checked_roles(roles: RoleNames, columns: Mapping[str, str | None]) -> dict[str, tuple[str, ...]]:
    """Raises ConfigError."""
    found = {}
    for role, names in roles.items():
        if role not in (*ROLES, "caption"):
            raise ConfigError(f"there is no role {role!r}", hint=f"the roles are {', '.join(ROLES)}, caption")
        column = COLUMN_OF.get(role, "split" if role in PARTS else "")
        if role == "class" and list(as_texts(names or ())) == [columns.get("labels")]:
            continue  # `--column labels=` says more about the same column
        if twice := columns.keys() & (TARGETS if role in ("class", "caption") else [column]):
            raise ConfigError(f"the role {role} and the column {min(twice)} say the same", hint="give only one of them")
        found[role] = tuple(filter(None, [names] if isinstance(names, str) else names or ()))
        if role in PARTS and (roles.get("split") or not found[role]):
            raise ConfigError(
                f"the role {role} needs a field, and replaces the role split",
                hint="write only " + Flag("role", {role: "FIELD=VALUE"}),
            )
    if found.get("class") == ():
        hint = advise("write {}, for example", Flag("role", {"class": "folder1"}))
        raise ConfigError("the role class needs a field", hint=hint)
    if "caption" in found and ("class" in found or not found["caption"]):
        raise ConfigError(
            "the role caption needs a field, and replaces the role class",
            hint=advise("write only {}", Flag("role", {"caption": "FIELD"})),
        )
    return found
