"""Names fields that may deserve a role which the reading has not given them. It only advises."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.reading.cells import are_marks
from quorate.data.reading.name_words import stem, words
from quorate.data.reading.part_names import part_named, parts_of, parts_within
from quorate.data.reading.tables import is_group_name, plain
from quorate.discovery.check.trial import Trial
from quorate.discovery.options import Option, either
from quorate.discovery.propose.class_answers import class_answers
from quorate.discovery.propose.columns import NO_LABEL_NAMES, PERSON, ROLE_NAMES, divide_alike
from quorate.discovery.propose.fields import (
    DIGIT,
    MOST_CLASSES,
    ColumnField,
    Field,
    PathField,
    below,
    class_candidates,
)
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.sheets import shape
from quorate.discovery.propose.tables import NOT_LABELS
from quorate.discovery.propose.titles import label_rank
from quorate.infra.terminal.formatting import counted
from quorate.schemas.advice import Flag, advise

FEWEST_NAMES = 40
"""Fewer names that repeat are probably views or positions, such as `left`."""

LIKE_TEST = re.compile(r"(validat(e|ing)|evaluat(e|ing)|h[eo]ld[ _-]?out|unseen)(?![a-z])", re.IGNORECASE)

FEW_VALUES = 8
"""A column with more values and no title for labels probably has ages, dates or ids."""

FEWEST_OF_CLASS = 5
"""With fewer images for each of its values, such a column probably has numbers or names."""

MANY = 0.2
"""A table that names this share of the number of images may be the real data, beside copies and crops."""


def role_advice(trial: Trial, files: Files) -> Iterator[Finding]:
    """Warn of roles that may belong to other fields, each with the option that changes it."""
    if trial.images.classes and not files.choices.names_classes:
        yield from _other_classes(trial, files)
    yield from list(_parts_as_classes(trial.images)) or _unused_split(trial, files)
    yield from list(_with_the_same_counts(trial, files)) or _with_the_same_names(trial.images)


def _parts_as_classes(images: Images) -> Iterator[Finding]:
    """Warn of a class such as `test`. `valid` may be a real class, and so may `train` among several."""
    for name in filter(part_named, images.classes):
        if part_named(name) == "test" or (part_named(name) == "train" and len(images.classes) == 2):
            others = Flag("role", {"class": "FIELD"})
            flags = advise(
                "if so, leave its images out with {}, or choose other classes with {}", Flag("exclude"), others
            )
            yield Finding("part as class", f"the class {name!r} may be a part of a split", option=flags, role="class")


def _with_the_same_counts(trial: Trial, files: Files) -> Iterator[Finding]:
    """Warn if two owners have as many images of each class, and that is no balanced design."""
    images = trial.images
    are_preselected = not (trial.has_simulated_owners or "owner" in files.choices.roles)
    if not are_preselected or any(doubt.kind == "copies" for doubt in trial.doubts):
        return
    counts, seen = defaultdict[str, Counter[int]](Counter), dict[object, str]()
    for owner, label in zip(images.clients or images.domains, images.labels.tolist(), strict=True):
        counts[owner][label] += 1
    for owner, own in counts.items():
        first = seen.setdefault(frozenset(own.items()), owner)
        if first != owner and own.total() >= FEWEST_NAMES and len(set(own.values())) > 1:
            text = f"the owners {first} and {owner} have the same number of images in each class"
            cure = "if one is a resized or edited copy, leave it out with " + Flag("exclude")
            yield Finding("same counts", text, option=cure)
            return


def _with_the_same_names(images: Images) -> Iterator[Finding]:
    """Warn if most names occur in several classes or at several owners, and are more than running numbers."""
    names = [stem(path.name) for path in images.paths]
    if images.groups or 3 * len(set(names)) > 2 * len(names) or len(set(names)) < FEWEST_NAMES:
        return
    for role, values in {"owners": images.clients or images.domains, "classes": images.labels.tolist()}.items():
        counts = Counter(name for name, _ in set(zip(names, values, strict=True)))
        shared = [name for name in names if counts[name] > 1 and shape(name).count("0") != 1]
        if 2 * len(shared) > len(names):
            cure = "if they are versions of the same pictures, exclude all but one, or add "
            option = cure + Flag("role", {"group": "name"})
            text = f"several {role} have files with the same names, such as {shared[0]}"
            yield Finding("same names", text, option=option, role="group")
            return


def _unused_columns(files: Files) -> list[ColumnField]:
    return [
        own for own in class_candidates(files.fields) if isinstance(own, ColumnField) and _may_have_labels(own, files)
    ]


def unread_labels(trial: Trial, files: Files) -> list[ColumnField]:
    """Return the columns that may have other classes than those of the paths.

    Many tables only describe the images. A column counts if its title names labels, or if it has few values.
    """
    columns = [own for own in _unused_columns(files) if not own.source.table.startswith("../")]
    titled = _disagreeing([own for own in columns if label_rank(own.title)], trial.images, files)
    found = titled or [own for own in _disagreeing(columns, trial.images, files) if _is_list_of_labels(own, files)]
    read = files.for_images(found, trial.images)
    return [own for own, values in zip(found, read, strict=True) if not _follows_folders(values, trial)]


def _is_list_of_labels(column: ColumnField, files: Files) -> bool:
    """Whether a column sorts images or studies into a few kinds, or is all that a table says about patients."""
    said = [own for own in files.columns if own.source.table == column.source.table and not _has_other_role(own)]
    is_vague = column.join.matches or not column.join.header
    if is_vague and len(column.counts) <= FEW_VALUES and [own.source for own in said] == [column.source]:
        return True
    is_of_people = column.join.matches and any(PERSON.search(plain(key).replace("path", "")) for key in column.join.key)
    return not is_of_people and column.source in [own.source for own in said if _could_be_classes(own, files)]


def _could_be_classes(column: ColumnField, files: Files) -> bool:
    """Whether a column sorts most images into a few kinds. A table for each folder may only describe that one."""
    known = column.counts.total()
    if 2 * known <= len(files.tree.images) or "{owner}" in column.table.name:
        return False
    return len(column.counts) <= min(FEW_VALUES, known / FEWEST_OF_CLASS)


def _has_other_role(column: ColumnField) -> bool:
    title = plain(column.title)
    has_role = is_group_name(title) or any(name.fullmatch(title) for name in ROLE_NAMES.values())
    return has_role or column.gives_split or title in NO_LABEL_NAMES


def _follows_folders(column: ColumnField, trial: Trial) -> bool:
    """Whether a column describes the classes or the owners, such as the family of each species."""
    images = trial.images
    folders: list[Sequence[object]] = [images.labels.tolist(), images.clients or images.domains]
    pairs = ({pair for pair in zip(own, column.values, strict=True) if pair[1]} for own in folders)
    return any(len(own) == len(dict(own)) for own in pairs)


def _other_classes(trial: Trial, files: Files) -> Iterator[Finding]:
    """Offer the columns that may have the classes, if paths or several columns with 0 and 1 were preselected."""
    recipe = trial.reading.recipe
    if trial.reading.is_folder:
        text = "the classes come from the paths, but a table may have them"
        columns = _disagreeing(_unused_columns(files), trial.images, files)
    elif recipe.flags and recipe.target == "labels":
        text = "the columns with 0 and 1 are taken as labels, but another may have the classes"
        columns = [field for field in class_candidates(files.fields) if isinstance(field, ColumnField)]
        columns = [own for own in columns if not (are_marks(own.counts) or any(map(DIGIT.search, own.counts)))]
    else:
        return
    if answers := class_answers(columns):
        yield Finding("other classes", text, option="if so, add " + either(answers), role="class")


def _may_have_labels(column: ColumnField, files: Files) -> bool:
    """Whether a column has no other role, and its table is unlikely to fit the images by chance."""
    taken = {name.rpartition(":")[2] for names in files.choices.roles.values() for name in names}
    is_far = column.join.matches and column.source.table.startswith("../")
    is_vague = column.join.header and not (column.join.key or label_rank(column.title))
    return bool(column.column) and not (column.title in taken or is_group_name(column.title) or is_far or is_vague)


def _disagreeing(columns: Sequence[ColumnField], images: Images, files: Files) -> list[ColumnField]:
    """Return the columns that say other things about many images; none if a column confirms their classes."""
    labels, names = images.labels.tolist(), list(map(words, images.classes))
    different, of_many = [], set()
    for column, read in zip(columns, files.for_images(columns, images), strict=True):
        known = [(value, label) for value, label in zip(read.values, labels, strict=True) if value]
        covers_half = 2 * len(known) >= len(images)
        if covers_half and divide_alike(*zip(*known, strict=True)):
            return []
        is_for_all_parts = column.family and not parts_within(below(column.table, files.tree.root))
        if covers_half or (is_for_all_parts and column.counts.total() >= MANY * len(images)):
            of_many.add(column.title)
        if len(known) < column.counts.total() or any(words(value) != names[label] for value, label in set(known)):
            different.append(column)
    return [own for own in different if own.title in of_many and not NOT_LABELS.search(own.title)]


def _unused_split(trial: Trial, files: Files) -> Iterator[Finding]:
    """Warn if the reading has no split, although a field divides its images into parts such as train and test."""
    images = trial.images
    if images.parts or images.splits or files.choices.names_split:
        return
    fields = [field for field in files.fields if len(field.counts) <= MOST_CLASSES and parts_of(field.counts)]
    fields = files.for_images(fields, images)
    if best := max((own for own in fields if own.gives_split), key=lambda own: own.counts.total(), default=None):
        count = sum(best.counts[value] for value in parts_of(best.counts))
        tables = _test_table(best, images, files)
        count += sum(tables.values())
        option = Option(roles={"split": (best.name, *tables)})
        text = f"the data give a split of {counted(count, 'image')}"
        cure = "to keep it, add " + option.advice
        yield Finding("unused split", text, option=cure, role="split")
        return
    used = {*trial.data.hold_out, *images.classes, *trial.reading.recipe.classes}
    used |= set(images.clients) if "owner" in files.choices.roles else set()
    for field in (own for own in fields if isinstance(own, PathField) and not own.span and len(own.counts) > 1):
        tests = (value for value in field.counts if parts_within(value) == {"test"} or LIKE_TEST.match(value))
        if value := next((value for value in tests if value not in used), None):
            option = Option(roles={"test": (f"{field.name}={value}",)})
            text = f"the images in the folder {value} are trained on too"
            cure = "exclude it, or test on them with " + option.advice
            yield Finding("test folder", text, option=cure, role="split")
            return


def _test_table(split: Field, images: Images, files: Files) -> dict[str, int]:
    """The table for the test beside the train and val of a fold, with the number of its images; or none."""
    columns = [own for own in files.fields if isinstance(own, ColumnField) and parts_within(own.table.name) == {"test"}]
    for column in files.for_images(columns, images):
        if column.counts and not any(map(all, zip(column.values, split.values, strict=True))):
            return {below(column.table, files.tree.root): column.counts.total()}
    return {}
