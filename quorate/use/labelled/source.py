"""Reads the labelled images that a command names: a folder, a table, an experiment or a site's file.

For an experiment or a site, unused tables are sought only directly in its `root` and beside its tables.
"""

import os
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

import numpy as np

from quorate.data._opened_once import remembering_files
from quorate.data.findings import Finding, left_out
from quorate.data.image_copies import with_copies
from quorate.data.images import NO_DOMAIN, Images, Indices, ListedImage, build_images, why_unreadable
from quorate.data.reading import group_rules
from quorate.data.reading.cells import UNLABELLED, whole_numbers
from quorate.data.reading.data_params import data_of, recipe_of
from quorate.data.reading.doubts import is_like_no_label, words_among_numbers
from quorate.data.reading.field_values import open_main_tables
from quorate.data.reading.fields import MAIN
from quorate.data.reading.group_ids import group_ids
from quorate.data.reading.loader import unused_columns
from quorate.data.reading.old_keys import TARGETS
from quorate.data.reading.patients import with_patients
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.selection_column import CAN_TEST
from quorate.data.reading.tables import TableFile
from quorate.data.splitting.group_split import units_of
from quorate.data.splitting.owners import Owner, Owners, read_images
from quorate.data.train_test_split import all_for_testing
from quorate.discovery.check.trial import Trial, read, read_with_groups
from quorate.discovery.check.unused_tables import check_unused_logs, table_findings, unused_tables_nearby
from quorate.discovery.decision import Decision, DoubtfulReading, check_unread_tables, decide
from quorate.discovery.options import Option, Question
from quorate.discovery.propose.class_answers import class_answers
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.groups import with_named_groups
from quorate.discovery.propose.search import best_reading
from quorate.discovery.propose.titles import label_rank
from quorate.discovery.reading import Choices, Reading
from quorate.discovery.show.origins import origins
from quorate.infra.disk.file_status import is_dir
from quorate.infra.formats.yaml_files import read_mapping
from quorate.schemas.advice import Command, Flag, advise, joined
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Data, Experiment, SiteData
from quorate.schemas.names import matching_name, separator_variants
from quorate.schemas.objective import Objective
from quorate.use.labelled.true_labels import (
    with_one_class,
    with_several_labels,
)

MISREADINGS = ("drops", "copies", "storage", "stray", "measurements", "spelling")
"""The doubts of `init` that also matter if nothing is trained."""

SHOWN_NOTES = ("repeated rows", "unknown labels", "unknown by label", "given meanings", "ticks", CAN_TEST)
"""The same for its notes."""

NO_FINDING = re.compile(r"no[ _-]?findings?|none|normal|healthy", re.IGNORECASE)
"""What a table with several labels per image says for an image that has none."""


@dataclass(frozen=True)
class Labelled:
    """All images of a data set, whatever their split, with their copies.

    data: says how they were read. experiment, site: the file that names them, if there is one.
    notes: sentences on how they were read. unreadable: why files were left out.
    offers: sentences on the options of a model's run that were not taken over.
    whole: with `for_scores`, the images before it.
    """

    images: Images
    data: Data
    experiment: Experiment | None = None
    site: SiteData | None = None
    notes: tuple[str, ...] = ()
    unreadable: tuple[str, ...] = ()
    offers: tuple[str, ...] = ()
    whole: Images | None = None

    @cached_property
    def recipe(self) -> Recipe:
        """How a folder or a table was read; empty for other data sets."""
        return recipe_of(self.data) or Recipe()

    @cached_property
    def tables(self) -> list[TableFile]:
        """The files of the main table."""
        return open_main_tables(self.recipe)

    @property
    def unused_columns(self) -> list[str]:
        """The titles of their columns that have no role."""
        return [title for table in self.tables for title in unused_columns(table, self.recipe)]

    def with_offers(self, hint: str) -> str:
        """The hint of an error, followed by these options."""
        return joined("; ", [hint, *self.offers])

    @property
    def units(self) -> Indices:
        """For each image a number that it shares with its group and its copies."""
        return np.unique(units_of(self.images), return_inverse=True)[1].astype(np.int64)

    @property
    def labels(self) -> Sequence[tuple[str, ...]]:
        """The labels of each image."""
        images = self.images
        return images.texts or [(images.classes[label],) for label in images.labels.tolist()]

    def for_scores(self) -> "Labelled":
        """Without the images that may only train. Raises DataError if none is left."""
        images = self.images
        if not images.has_chosen:
            return self
        if not images.may_test.any():
            message = f"a model chose all {len(images):,} labelled images, so a score on them would be too low"
            raise DataError(message, hint="label more, because a fifth of each batch is random")
        kept = replace(images.take(np.flatnonzero(images.may_test)), splits=images.splits)
        return replace(self, images=kept, whole=images)

    def without(self, reasons: Mapping[int, str]) -> "Labelled":
        """Without the images that cannot be read. reasons: by their places. Raises DataError if none is left."""
        kept = np.setdiff1d(np.arange(len(self.images)), list(reasons))
        if not len(kept):
            raise DataError(f"none of the {len(reasons):,} images can be read: {reasons[0]}")
        images = replace(self.images.take(kept), splits=self.images.splits)
        return replace(self, images=images, unreadable=(*self.unreadable, *reasons.values()))


def read_labelled(
    source: Path, choices: Choices, cache: Path, known: Sequence[str] = (), objective: Objective | None = None,
    *, takes_captions: bool = False,
) -> Labelled:  # fmt: skip
    """The images of a source. Raises ConfigError, and DataError, also with the question that `init` would ask.

    known, objective: those of a model. They help to read a folder with a single class, and a table's empty cells.
    takes_captions: the images need no classes.
    """
    source = Path(os.path.abspath(source.expanduser()))
    is_yaml = is_yaml_file(source)
    found = _of_file(source, choices, cache) if is_yaml else _discovered(source, choices, cache, known, objective)
    images = found.images
    if images.objective == "captions" and not takes_captions:
        raise DataError(f"the images of {source} have captions", hint="this command needs images with classes")
    shown = (own for own in images.findings if own.level != "note" or own.kind in SHOWN_NOTES)
    findings = [own.line(has_options=not is_yaml) for own in sorted(shown, key=lambda own: own.level == "warning")]
    unused = map(str, unused_tables_nearby(found.recipe)) if is_yaml else []
    return replace(
        found,
        images=with_copies(images, cache),
        notes=(*origins(images, found.data), *unused, *found.notes, *findings),
        unreadable=tuple(map(why_unreadable, images.skipped)),
    )


def is_yaml_file(source: Path) -> bool:
    """Whether a source is an experiment or a site's file."""
    return source.suffix.lower() in (".yaml", ".yml") and not is_dir(source)


def model_names(names: Iterable[str], known: Sequence[str]) -> dict[str, str]:
    """For each name that a model knows, its spelling there: `Oak_Tree` finds `oak tree`, and `1.0` finds `1`."""
    names = set(names)
    variants = {name: same for same in separator_variants([*names, *known]) for name in same}
    found = {
        name: matching_name(name, known) or next((other for other in variants.get(name, ()) if other in known), None)
        for name in names
    }
    pairs = whole_numbers({*names, *known}).items()
    whole = {name: other for pair in pairs for name, other in (pair, pair[::-1]) if name in names and other in known}
    return whole | {name: match for name, match in found.items() if match}


def _of_file(file: Path, choices: Choices, cache: Path) -> Labelled:
    # These load torch, which `init` does not need.
    from quorate.orchestrator.experiment.loader import read_experiment  # noqa: PLC0415
    from quorate.workers.execution.site import read_site  # noqa: PLC0415

    if choices != Choices():
        raise ConfigError(f"{file.name} says how its images are read", hint="leave out the options that say so too")
    if "method" not in read_mapping(file):
        site = read_site(file)
        return Labelled(read_images(site.data, cache), site.data, site=site)
    experiment = read_experiment(file)
    if experiment.data is None:
        hint = advise(
            "each owner runs this command with its site.yaml; `{}` asks for scores",
            Command("evaluate", "MODEL", Flag("at", "SITE")),
        )
        raise ConfigError(f"the images of {file.name} stay at its sites", hint=hint)
    return Labelled(read_images(experiment.data, cache), experiment.data, experiment)


@remembering_files()
def _discovered(
    source: Path, choices: Choices, cache: Path, known: Sequence[str], objective: Objective | None
) -> Labelled:
    """The images as `quorate init` reads them, or else those of a folder with a single class of the model."""
    meant = [*filter(is_like_no_label, known), *(["none"] if objective == "multi_label" else [])]
    choices = replace(choices, keep=(*choices.keep, *meant, *words_among_numbers(known)))
    try:
        decision = _chosen(source, choices, cache)
        _check_unread_tables(decision, known)
    except DataError as error:
        if not _is_about_rows(error) and (single := _of_one_class(source, choices, known)):
            return single
        raise
    trial = decision.trial
    if _may_be_one_class(trial, known) and (single := _of_one_class(source, choices, known)):
        return single
    unused = [own.line() for own in table_findings(trial.reading.recipe, decision.files)]
    trial = _for_objective(trial, choices, cache, known, objective)
    findings = [
        own.line(has_options=True) for own in trial.reading.findings if not objective or own.kind != "rare lists"
    ]
    doubts = [doubt.line(has_options=True) for doubt in trial.doubts if doubt.kind in MISREADINGS]
    return Labelled(trial.images, trial.data, notes=(*unused, *findings, *doubts))


def _is_about_rows(error: DataError) -> bool:
    """Whether it asks if some rows of a table take their labels back, which no folder can answer."""
    names = (name for option, _ in error.answers for name in option.keep) if isinstance(error, Question) else ()
    return any("=" in name or name in ("hidden", "struck") for name in names)


def _for_objective(
    trial: Trial, choices: Choices, cache: Path, known: Sequence[str], objective: Objective | None
) -> Trial:
    """The trial with its labels read as a model needs it. With several labels, an empty cell is no finding."""
    reading, recipe = trial.reading, trial.reading.recipe
    if objective == "multi_label" and recipe.file and (recipe.main_column("class") or recipe.main_column("labels")):
        if recipe.target == "class" and any(own.kind == "no label" for own in trial.images.findings):
            # The groups and the folders were proposed without the rows that now count too.
            columns = {key: name for key, name in choices.columns.items() if key not in TARGETS}
            columns["labels"] = Option.confirming(reading).columns["label"]
            roles = {role: names for role, names in choices.roles.items() if role != "class"}
            root, encoding = recipe.root or choices.root, recipe.tables[MAIN].encoding
            choices = replace(choices, columns=columns, roles=roles, root=root, encoding=encoding)
            trial = _preselected(recipe.file, choices, cache).trial
        recipe = with_several_labels(trial.reading.recipe, known)
    elif objective == "multi_label" and recipe.flags:
        recipe = recipe.with_role("labels", *recipe.roles[recipe.target])
    elif objective and recipe.main_column("labels") and "labels" not in choices.columns:
        recipe = with_one_class(recipe, trial.images, known)
    if recipe == trial.reading.recipe:
        return trial
    reading = replace(trial.reading, recipe=recipe)
    if recipe.roles.get("skip") != trial.reading.recipe.roles.get("skip"):
        text = "images with several choices are left out, because the model gives one class"
        reading = reading.with_findings(Finding("several choices", text))
    return _for_testing(reading, *read(reading, cache))


def _chosen(source: Path, choices: Choices, cache: Path) -> Decision:
    """The reading that `init` takes, also for images that are too few to train on. Raises Question where it asks.

    The question about a table that stays unread is left to `_check_unread_tables`.
    """
    try:
        return decide(source, choices, cache)
    except DoubtfulReading as question:
        if any(doubt.is_grave and doubt.kind != "untested" for doubt in question.decision.trial.doubts):
            raise
        return question.decision
    except Question:
        raise
    except DataError:
        return _preselected(source, choices, cache)


def _preselected(source: Path, choices: Choices, cache: Path) -> Decision:
    files = Files(source, choices)
    reading = best_reading(files, cache)
    check_unused_logs(reading.recipe, files)
    return Decision(_for_testing(*read_with_groups(reading, files, cache)), files)


def _check_unread_tables(decision: Decision, known: Sequence[str]) -> None:
    """Ask as `init` does. If the folders have a model's classes, a column needs one of these or a title for labels."""
    classes = decision.trial.images.classes
    if len(model_names(classes, known)) < len(classes):
        check_unread_tables(decision)
    else:
        check_unread_tables(decision, lambda own: bool(label_rank(own.title) or model_names(own.counts, known)))


def _has_unread_labels(images: Images, data: Data, files: Files, known: Sequence[str]) -> bool:
    """Whether a table may give other classes to images that lie in the folder of one. Raises DataError."""
    reading = Reading(recipe_of(data) or Recipe(), len(images))
    check_unused_logs(reading.recipe, files)
    try:
        _check_unread_tables(Decision(_for_testing(reading, data, images), files), known)
    except DoubtfulReading:
        return True
    return False


def _check_other_classes(label: str, files: Files, known: Sequence[str]) -> None:
    """Raise Question if a column of labels has a model's classes besides that of the folder, even the same for all."""
    titled = [own for own in files.columns if label_rank(own.title) and not own.source.table.startswith("../")]
    if columns := [own for own in titled if set(model_names(own.counts, known).values()) - {label}]:
        of_folder = Option(exclude=tuple(dict.fromkeys(own.source.table for own in columns))), "the class of the folder"
        doubt = f"{files.source}: a folder has the name {label!r}, but {columns[0].table.name} has other labels"
        raise Question(doubt, [*class_answers(columns), of_folder])


def _for_testing(reading: Reading, data: Data, images: Images) -> Trial:
    """The trial in which all images are test images, because nothing is trained."""
    everybody = Owner("all", images, all_for_testing(len(images)))
    return Trial(reading, data, images, Owners({"all": everybody}, {}, images.classes), "")


def _may_be_one_class(trial: Trial, known: Sequence[str]) -> bool:
    """Whether folders give no class of the model, or only one beside images without a label."""
    names = model_names(trial.images.classes, known)
    others = set(trial.images.classes) - names.keys()
    is_beside_unlabelled = len(names) == 1 and bool(others) and all(map(UNLABELLED.fullmatch, others))
    return (trial.reading.is_folder or trial.reading.recipe.target == "caption") and (not names or is_beside_unlabelled)


def _of_one_class(source: Path, choices: Choices, known: Sequence[str]) -> Labelled | None:
    """The images below folders with the name of one known class. A folder above that is a domain, one below a group."""
    has_patterns = any("*" in old for old in choices.classes)
    if not (known and is_dir(source)) or choices.layout or choices.columns or choices.roles or has_patterns:
        return None
    files = Files(source, choices)
    folders = {path: (source.name, *path.split("/")[:-1]) for path in sorted(files.tree.images)}
    old_names = model_names((name for names in folders.values() for name in names), list(choices.classes))
    renames = {name: choices.classes[old] for name, old in old_names.items()}
    folders = {path: tuple(renames.get(name, name) for name in names) for path, names in folders.items()}
    classes = model_names((name for names in folders.values() for name in names), known)
    listed, unlabelled = list[ListedImage](), list[str]()
    for path, names in folders.items():
        place = max((i for i, name in enumerate(names) if name in classes), default=None)
        if any(map(UNLABELLED.fullmatch, names[(place or 0) + 1 :])):
            unlabelled.append(path)
        elif place is None:
            return None
        else:
            domain, group = names[1] if place > 1 else NO_DOMAIN, "".join(names[place + 1 : place + 2])
            listed.append(ListedImage(domain, classes[names[place]], source / path, group=group))
    if len({image.label for image in listed}) != 1:
        return None
    images = build_images(listed).with_findings(*left_out(files.masked, "masks"), *left_out(unlabelled, "no label"))
    images, data = _with_named_groups(with_patients(images), files)
    if _has_unread_labels(images, data, files, known):
        return None
    _check_other_classes(listed[0].label, files, known)
    taken = f"all images are taken as {listed[0].label!r}, because a folder on their path has that name"
    return Labelled(images, data, notes=(*map(Finding.line, table_findings(recipe_of(data) or Recipe(), files)), taken))


def _with_named_groups(images: Images, files: Files) -> tuple[Images, Data]:
    """The images of a folder with the groups that `init` would preselect, and the data that say so."""
    recipe = with_named_groups(Reading(Recipe(root=files.source), len(images)), images, files).recipe
    if fields := recipe.roles.get("group"):
        values = files.joined.values
        ids = dict(zip(values.index.files.values(), group_ids(fields, values, values.index.images), strict=True))
        images = replace(images, groups=group_rules.joined(images.groups, [ids[path] for path in images.paths]))
    return group_rules.with_groups(images, recipe.groups, files.source), data_of(recipe)
