"""Tries a reading out: reads its images, searches their groups, and gives them to owners, as a run would."""

from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

import numpy as np

from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.reading.data_params import data_of
from quorate.data.reading.field_values import FieldValues
from quorate.data.reading.fields import MAIN, columns_in
from quorate.data.reading.part_names import part_named
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.unsure import FOREIGN_PATHS, Unsure
from quorate.data.splitting.owners import Owners, owners_of, read_images
from quorate.discovery.check.doubts import doubts_of, dropped
from quorate.discovery.check.odd_cells import odd_cells
from quorate.discovery.options import Option, Question, asking
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.groups import count_groups, with_named_groups
from quorate.discovery.propose.renames import rename_patterns, with_patterns_applied
from quorate.discovery.reading import Choices, Reading, SplitOfRun
from quorate.discovery.twins import Twins
from quorate.schemas.base import Choice
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data
from quorate.schemas.objective import FEWEST_CLASSES

SIMULATED_OWNERS = 4

TESTABLE = 10
"""The images, or groups, that a simulated owner gets at least if there are enough."""


@dataclass(frozen=True)
class Trial:
    """What a reading gives. note: a few words on where the owners come from."""

    reading: Reading
    data: Data
    images: Images
    owners: Owners
    note: str
    split: SplitOfRun | None = None

    @cached_property
    def tested_owners(self) -> Owners:
        """The owners with the split of the run, as far as that decides who has a score."""
        return self.split(self.data, self.images, self.owners) if self.split else self.owners

    @cached_property
    def twins(self) -> Twins:
        """Which of the images are identical files."""
        return Twins(self.images.paths)

    @cached_property
    def doubts(self) -> list[Finding]:
        """What suggests that the reading is wrong."""
        drops = dropped(self.images, self.reading.recipe.root or Path(), self.reading.dropped)
        return [*drops, *doubts_of(self.images, self.tested_owners, self.twins)]

    @property
    def has_simulated_owners(self) -> bool:
        """Whether chance divides the images among the owners."""
        return self.data.partition is not None and self.data.partition.name != "by_domain"


def try_reading(reading: Reading, files: Files, cache: Path, *, is_site: bool) -> Trial:
    """The result of a reading. Raises DataError."""
    reading = as_one_client(reading, files.choices) if is_site else reading
    reading, data, images = read_with_groups(reading, files, cache)
    if not is_site and len(images.classes) < FEWEST_CLASSES[images.objective]:
        where, unreadable = reading.recipe.file or reading.recipe.root, len(images.skipped)
        besides = f", besides {unreadable:,} files that cannot be read" if unreadable else ""
        raise DataError(f"{where} has a single class, {images.classes[0]!r}{besides}: a classifier needs two")
    if is_site:
        owners, note = owners_of(images, data, seed=0, site="site"), "this site"
    else:
        data, owners, note = _with_owners(data, images, by_domain=reading.are_domains_owners)
    return Trial(reading, data, images, owners, note, files.choices.split)


@asking()
def read(reading: Reading, cache: Path) -> tuple[Data, Images]:
    """The data of a reading and their images. They skip unreadable files if there are any. Raises DataError."""
    data = reading.huggingface or data_of(reading.recipe)
    try:
        images = read_images(data, cache)
    except Unsure:
        raise
    except DataError:
        data = Data(name=data.name, params={**data.params, "on_unreadable": "skip"})
        images = read_images(data, cache)
    for_testing = () if images.parts else (name for name in set(images.domains) if part_named(name) in ("val", "test"))
    return data.model_copy(update={"hold_out": tuple(sorted(for_testing))}), images


def read_with_groups(reading: Reading, files: Files, cache: Path) -> tuple[Reading, Data, Images]:
    """As `read`, with the patterns of `--rename`, and with preselected groups if none are chosen.

    Raises DataError, and Question for the warnings that the user must answer.
    """
    reading, data, images = _grouped(reading, files, cache)
    tables = reading.recipe.tables
    foreign = [name for own in images.findings if own.kind == FOREIGN_PATHS for name in own.paths if name in tables]
    if foreign and files.choices.match == "path":
        answered = {name: tables[name].model_copy(update={"match": "path"}) for name in foreign}
        reading = reading.with_recipe(tables={**tables, **answered})
        data, images = read(reading, cache)
    if finding := next((own for own in images.findings if own.readings), None):
        raise _question(finding, reading, files.choices)
    return reading, data, images


def found_by_name(recipe: Recipe, files: Files) -> list[Finding]:
    """Return a warning for each further table whose paths lead into other folders than those of its images."""
    values = FieldValues(files.tables.all_images, recipe.tables, matching=lambda _: "warn")
    others = (name for name, join in recipe.tables.items() if name != MAIN and not join.matches)
    return [finding for name in others for finding in values.table(name).unsettled]


def _question(finding: Finding, reading: Reading, choices: Choices) -> Question:
    """Return the question about a warning. The user may also refuse the groups or the split that its table gives."""
    answers = [(Option(**params), does) for params, does in finding.readings]
    tables = {column.table for column in columns_in(*reading.recipe.roles.get("group", ()))}
    if "group" not in choices.roles and not tables.isdisjoint(finding.paths):
        answers.append((Option(roles={"group": ()}), "take no groups"))
    if reading.recipe.split_lists in finding.paths:
        answers.append((Option(roles={"split": ()}), "take no split"))
    return Question(finding.text, answers)


def _grouped(reading: Reading, files: Files, cache: Path) -> tuple[Reading, Data, Images]:
    choices = files.choices
    data, images = read(reading, cache)
    if rename_patterns(choices.classes, reading.classes):
        reading = with_patterns_applied(reading, choices.classes, images.classes)
        data, images = read(reading, cache)
    reading = reading.with_findings(*odd_cells(reading.recipe, images, files))
    if reading.huggingface or "group" in choices.columns or "group" in choices.roles:
        return reading, data, images
    grouped = with_named_groups(reading, images, files)
    return (grouped, data, images) if grouped.recipe == reading.recipe else (grouped, *read(grouped, cache))


def as_one_client(reading: Reading, choices: Choices) -> Reading:
    """The reading with domains in place of guessed owners, because the names of a site's clients leave it."""
    recipe, data = reading.recipe, reading.huggingface
    if "owner" in choices.roles:
        return reading
    if not choices.layout:
        recipe = replace(recipe, layout=tuple(text.replace("{owner}", "{domain}") for text in recipe.layout))
    if recipe.file:
        recipe = replace(recipe, file=Path(str(recipe.file).replace("{owner}", "{domain}")))
    if "client" not in choices.columns:
        recipe = recipe.with_role("owner")
        data = data and Data(name=data.name, params={k: value for k, value in data.params.items() if k != "client"})
    return replace(reading, recipe=recipe, huggingface=data)


def _with_owners(data: Data, images: Images, *, by_domain: bool) -> tuple[Data, Owners, str]:
    """The data with a partition if they need one, their owners, and a note on these. Raises DataError."""
    owners = owners_of(images, data, seed=0)
    if images.clients:
        return data, owners, "as the data name them"
    domains = {domain for owner in owners.clients.values() for domain in owner.domains}
    if by_domain and len(domains) > 1:
        data = data.model_copy(update={"partition": Choice(name="by_domain")})
        return data, owners_of(images, data, seed=0), "as the data name them"
    shared = images.take(np.flatnonzero([domain in domains for domain in images.domains])) if data.hold_out else images
    return *_simulated(data, images, shared), "no field names them, so the owners are simulated"


def _simulated(data: Data, images: Images, shared: Images) -> tuple[Data, Owners]:
    """As many owners as can all be trained and tested. shared: the images that are not held out."""
    units = count_groups(shared.groups) or len(shared)
    most = int(shared.may_test.sum()) // TESTABLE if shared.has_chosen else SIMULATED_OWNERS
    for clients in range(max(1, min(SIMULATED_OWNERS, units // 2, most)), 0, -1):
        params = {"clients": clients, "at_least": min(TESTABLE, units // clients)}
        data = data.model_copy(update={"partition": Choice(name="dirichlet", params=params)})
        owners = owners_of(images, data, seed=0)
        if all(len(owner.parts.train) and len(owner.parts.test) for owner in owners.clients.values()):
            break
    return data, owners
