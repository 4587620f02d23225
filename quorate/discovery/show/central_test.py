"""Finds out how the central test set of `init --test` is read, and says what it holds."""

import os
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from quorate.data.central_test import doubts_about, in_terms_of
from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.discovery.check.trial import Trial, read, read_with_groups
from quorate.discovery.check.unused_tables import short_path
from quorate.discovery.decision import Decision
from quorate.discovery.options import Disagreement, Option, Question
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.search import best_reading
from quorate.discovery.reading import Choices, Reading
from quorate.discovery.twins import Twins
from quorate.infra.terminal.formatting import counted, plain
from quorate.schemas.advice import for_caller
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Data

BY_LAST_FOLDER = Choices(layout=("**/{class}/*",))
LEAVES_OUT = "the test leaves out those that a model may learn from"


@dataclass(frozen=True)
class CentralSource:
    """A folder or a table of test images, which is read like the owners' images."""

    path: Path


@dataclass(frozen=True)
class CentralReading:
    """dataset: the value of `data.test`. lines: what to print about it."""

    dataset: Choice
    lines: tuple[str, ...]


def read_central_test(source: CentralSource, owned: Decision, cache: Path) -> CentralReading:
    """Take the first reading that fits the owners' images. Raises DataError, ConfigError."""
    path = Path(os.path.abspath(source.path))
    _refuse_disagreement(path, owned, cache)
    errors = []
    for choices in _likely_choices(owned):
        try:
            return _read(Files(path, choices), owned.trial, cache)
        except (ConfigError, DataError) as e:
            errors.append((choices, e))
    error = next((e for choices, e in errors if choices == _plain_choices(owned)), errors[0][1])
    # Other answers would change how the owners' images are read.
    if isinstance(error, Question) and not all(own.match or own.keep or own.drop for own, _ in error.answers):
        raise DataError(error.message, hint="lay the central test set out like the owners' images")
    raise error


def _refuse_disagreement(path: Path, owned: Decision, cache: Path) -> None:
    """Raise DataError if the test set has two sources of classes, and the user has chosen neither."""
    if owned.files.choices.names_classes:
        return
    try:
        best_reading(Files(path, _plain_choices(owned)), cache)
    except Disagreement as e:
        raise DataError(e.message, hint="remove the wrong one from the central test set") from None
    except ConfigError, DataError:  # other choices may fit
        return


def _plain_choices(owned: Decision) -> Choices:
    chosen = owned.files.choices
    return Choices(
        encoding=chosen.encoding,
        unknown_labels=chosen.unknown_labels,
        match=chosen.match,
        keep=chosen.keep,
        drop=chosen.drop,
    )


def _likely_choices(owned: Decision) -> Iterator[Choices]:
    """First the fields that the owners' images have, and then what `init` would guess."""
    chosen = owned.files.choices
    guessed = _plain_choices(owned)
    # A level of the folders may mean something else where there are no owners.
    roles = {role: names for role, names in chosen.roles.items() if not any("folder" in name for name in names)}
    same = Option.confirming(owned.trial.reading).added_to(guessed)
    if "class" in roles:
        same = replace(guessed, roles={"class": roles["class"]})
    grouped = replace(
        same,
        roles={**same.roles, **{role: names for role, names in roles.items() if role == "group"}},
        columns={**same.columns, **{key: name for key, name in chosen.columns.items() if key in ("group", "path")}},
    )
    yield from (replace(grouped, root=chosen.root), grouped) if chosen.root else (grouped,)
    yield from (same, guessed, BY_LAST_FOLDER)


def _read(files: Files, owned: Trial, cache: Path) -> CentralReading:
    reading = _without_owners_and_split(best_reading(files, cache))
    reading, data, images = read_with_groups(reading, files, cache)
    renames = {old: new for old, new in owned.reading.recipe.classes.items() if old in images.classes}
    if renames and not reading.huggingface:
        data, images = read(reading.with_recipe(classes={**reading.recipe.classes, **renames}), cache)
    return described_test(data, images, owned.images)


def described_test(data: Data, images: Images, owned: Images) -> CentralReading:
    """Return the central test set with these data and images, beside the owners' images. Raises DataError."""
    images = in_terms_of(owned, images)
    findings = [*doubts_about(images), *_unreadable(images), *_overlaps(owned, images)]
    groups = f" in {counted(len(set(images.groups) - {''}), 'group')}" if images.groups else ""
    lines = [f"central test set: {counted(len(images), 'image')}{groups}, only tested on"]
    lines += (for_caller(finding.line()) for finding in findings)
    return CentralReading(Choice(name=data.name, params=data.params), tuple(map(plain, lines)))


def _without_owners_and_split(reading: Reading) -> Reading:
    recipe = reading.recipe
    for role in ("owner", "split"):
        recipe = recipe.with_role(role)
    layout = tuple(text.replace("{split}", "{part}") for text in recipe.layout)
    return replace(reading, recipe=replace(recipe, layout=layout, split_lists=None))


def _unreadable(test: Images) -> Iterator[Finding]:
    if test.skipped:
        count = counted(len(test.skipped), "unreadable file")
        yield Finding("unreadable", f"the central test set leaves out {count}, such as {short_path(test.skipped[0])}")


def _overlaps(owned: Images, test: Images) -> Iterator[Finding]:
    """Warn of test images that are repeated, or that the owners have too, as identical files or by their groups."""
    paths = [*owned.paths, *test.paths]
    first = len(owned)
    twins = Twins(paths).sets
    if repeats := sum(max(0, sum(i >= first for i in same) - 1) for same in twins):
        yield Finding(
            "repeated test images", f"the central test set repeats {counted(repeats, 'file')}; each counts once"
        )
    copies = {i for same in twins if min(same) < first for i in same if i >= first}
    if copies:
        count = counted(len(copies), "image")
        example = short_path(paths[min(copies)])
        yield Finding(
            "owned test images", f"owners have {count} of the central test set, such as {example}; {LEAVES_OUT}"
        )
    groups = set(owned.groups) - {""}
    if related := {i for i, group in enumerate(test.groups, first) if group in groups} - copies:
        text = f"owners have the groups of {counted(len(related), 'image')} of the central test set; {LEAVES_OUT}"
        yield Finding("owned test groups", text)
    if groups and not test.groups:
        text = "the central test set names no groups, so it may have patients that the owners train on"
        yield Finding("test without groups", text, "name its groups in the same way as theirs")
