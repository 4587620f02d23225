"""Names fields that may deserve a role which the reading has not given them. It only advises."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import filterfalse

from quorate.orchestrator.discovery.decision import Decision
from quorate.orchestrator.discovery.options import Option, either
from quorate.orchestrator.discovery.propose.columns import divide_alike, label_rank
from quorate.orchestrator.discovery.propose.fields import (
    DIGIT,
    MOST,
    MOST_CLASSES,
    ColumnField,
    Field,
    PathField,
    below,
    class_candidates,
)
from quorate.orchestrator.discovery.propose.other_files import with_caveats
from quorate.orchestrator.discovery.propose.sheets import shape
from quorate.orchestrator.discovery.propose.tables import NOT_LABELS
from quorate.orchestrator.discovery.show.field_list import class_answers, values_of
from quorate.orchestrator.formatting import counted
from quorate.workers.data.images import Images
from quorate.workers.data.reading.cells import are_marks
from quorate.workers.data.reading.name_words import stem, words
from quorate.workers.data.reading.part_names import part_named, parts_of, parts_within
from quorate.workers.data.reading.tables import is_group_name

FEWEST_NAMES = 40
"""Fewer names that repeat are probably views or positions, such as `left`."""

LIKE_TEST = re.compile(r"(validat(e|ing)|evaluat(e|ing)|h[eo]ld[ _-]?out|unseen)(?![a-z])", re.IGNORECASE)

MANY = 0.2
"""A table that names this share of the number of images may be the real data, beside copies and crops."""


def role_advice(decision: Decision) -> list[str]:
    """Warnings, each with the option that follows it."""
    return [
        *_unused_labels(decision),
        *_unread_with_classes(decision),
        *(list(_parts_as_classes(decision.trial.images)) or _unused_split(decision)),
        *_words_beside_flags(decision),
        *(list(_with_the_same_counts(decision)) or _with_the_same_names(decision.trial.images)),
    ]


def _parts_as_classes(images: Images) -> Iterator[str]:
    """A warning for a class such as `test`. `valid` may be a real class, and so may `train` among several."""
    for name in filter(part_named, images.classes):
        if part_named(name) == "test" or (part_named(name) == "train" and len(images.classes) == 2):
            cure = "if so, leave its images out with --exclude, or choose other classes with --role class=FIELD"
            yield f"the class {name!r} may be a part of a split ({cure})"


def _unread_with_classes(decision: Decision) -> Iterator[str]:
    """A warning if a part of the split is not read, although another field has the same classes for its images."""
    files, images = decision.files, decision.trial.images
    read, classes = {i for i in files.places(images.paths) if i is not None}, set(images.classes)
    if files.choices.names_classes or "skip" in files.choices.roles or len(read) == len(files.tree.images):
        return
    for split in (field for field in files.fields if isinstance(field, PathField) and field.gives_split):
        unread = [i for i, value in enumerate(split.values) if i not in read and part_named(value)]
        first, second = (_field_with(classes, places, files.fields) for places in (list(read), unread))
        if first and second:
            option = Option(roles={"class": tuple(dict.fromkeys([first.name, second.name])), "split": (split.name,)})
            count = counted(len(unread), "unread image")
            yield f"{second.name} has these classes for {count}; to read them, add {option}"
            return


def _with_the_same_counts(decision: Decision) -> Iterator[str]:
    """A warning if two owners have as many images of each class, and that is no balanced design."""
    trial, images = decision.trial, decision.trial.images
    are_preselected = not (trial.has_simulated_owners or "owner" in decision.files.choices.roles)
    if not are_preselected or any(doubt.kind == "copies" for doubt in trial.doubts):
        return
    counts, seen = defaultdict[str, Counter[int]](Counter), dict[object, str]()
    for owner, label in zip(images.clients or images.domains, images.labels.tolist(), strict=True):
        counts[owner][label] += 1
    for owner, own in counts.items():
        first = seen.setdefault(frozenset(own.items()), owner)
        if first != owner and own.total() >= FEWEST_NAMES and len(set(own.values())) > 1:
            cure = "if one is a resized or edited copy, leave it out with --exclude"
            yield f"the owners {first} and {owner} have the same number of images in each class ({cure})"
            return


def _with_the_same_names(images: Images) -> Iterator[str]:
    """A warning if most names occur in several classes or at several owners, and are more than running numbers."""
    names = [stem(path.name) for path in images.paths]
    if images.groups or 3 * len(set(names)) > 2 * len(names) or len(set(names)) < FEWEST_NAMES:
        return
    for role, values in {"owners": images.clients or images.domains, "classes": images.labels.tolist()}.items():
        counts = Counter(name for name, _ in set(zip(names, values, strict=True)))
        shared = [name for name in names if counts[name] > 1 and shape(name).count("0") != 1]
        if 2 * len(shared) > len(names):
            cure = "if they are versions of the same pictures, exclude all but one, or add --role group=name"
            yield f"several {role} have files with the same names, such as {shared[0]}; {cure}"
            return


def _field_with(classes: set[str], places: Sequence[int], fields: Sequence[Field]) -> Field | None:
    """The first field that has several of these classes, and hardly anything else, for some images."""
    for field in fields:
        known = [value for place in places if (value := field.values[place]) in classes]
        if len(set(known)) > 1 and len(known) >= MOST * len(places):
            return field
    return None


def _unused_labels(decision: Decision) -> Iterator[str]:
    """A warning if folders were preselected, although a table says other things about many images."""
    files, images = decision.files, decision.trial.images
    if not decision.trial.reading.is_folder or files.choices.names_classes:
        return
    columns = [field for field in class_candidates(files.fields) if isinstance(field, ColumnField)]
    columns = [field for field in columns if field.column and not is_group_name(field.title)]
    columns = [field for field in columns if not field.join.matches or not field.source.table.startswith("../")]
    columns = [own for own in columns if own.join.key or not own.join.header or label_rank(own.title)]
    taken = {name.rpartition(":")[2] for names in files.choices.roles.values() for name in names}
    columns = [field for field in columns if field.title not in taken]
    values, labels = values_of(columns, images, files), images.labels.tolist()
    agreeing = [field for field, own in zip(columns, values, strict=True) if _agrees(own, labels)]
    if not agreeing:
        titles = {field.title for field, own in zip(columns, values, strict=True) if 2 * own.count("") <= len(own)}
        of_all_parts = (own for own in columns if own.family and not parts_within(below(own.table, files.tree.root)))
        titles |= {own.title for own in of_all_parts if own.counts.total() >= MANY * len(images)}
        titles = set(filterfalse(NOT_LABELS.search, titles))
        columns = [own for own in columns if own.title in titles and not _repeats_classes(own, decision)]
        if answers := with_caveats(class_answers(columns), files):
            yield f"the classes come from the paths, but a table may have them; if so, add {either(answers)}"


def _repeats_classes(field: Field, decision: Decision) -> bool:
    """Whether a column only names some of the images that were read, each with its class."""
    images = decision.trial.images
    (values,) = values_of([field], images, decision.files)
    pairs = zip(values, images.labels.tolist(), strict=True)
    return sum(words(value) == words(images.classes[label]) for value, label in pairs) == field.counts.total()


def _unused_split(decision: Decision) -> Iterator[str]:
    """A warning if the reading has no split, although a field divides its images into parts such as train and test."""
    files, images = decision.files, decision.trial.images
    if images.parts or images.splits or files.choices.names_split:
        return
    fields = [field for field in files.fields if len(field.counts) <= MOST_CLASSES and parts_of(field.counts)]
    fields = [replace(field, values=own) for field, own in zip(fields, values_of(fields, images, files), strict=True)]
    if best := max((own for own in fields if own.gives_split), key=lambda own: own.counts.total(), default=None):
        count = sum(best.counts[value] for value in parts_of(best.counts))
        tables = _test_table(best, decision)
        count += sum(tables.values())
        option = Option(roles={"split": (best.name, *tables)})
        yield f"the data give a split of {counted(count, 'image')}; to keep it, add {option}"
        return
    used = {*decision.trial.data.hold_out, *images.classes, *decision.trial.reading.recipe.classes}
    used |= set(images.clients) if "owner" in files.choices.roles else set()
    for field in (own for own in fields if isinstance(own, PathField) and not own.span and len(own.counts) > 1):
        for value in (value for value in _maybe_for_testing(field) if value not in used):
            option = Option(roles={"test": (f"{field.name}={value}",)})
            yield f"the images in the folder {value} are trained on too; exclude it, or test on them with {option}"
            return


def _maybe_for_testing(field: Field) -> list[str]:
    """The folders with `test` in their names, or with a word that may mean the same."""
    return [value for value in field.counts if parts_within(value) == {"test"} or LIKE_TEST.match(value)]


def _test_table(split: Field, decision: Decision) -> dict[str, int]:
    """The table for the test beside the train and val of a fold, with the number of its images; or none."""
    files = decision.files
    columns = [own for own in files.fields if isinstance(own, ColumnField) and parts_within(own.table.name) == {"test"}]
    for field, own in zip(columns, values_of(columns, decision.trial.images, files), strict=True):
        if any(own) and not any(map(all, zip(own, split.values, strict=True))):
            return {below(field.table, files.tree.root): sum(map(bool, own))}
    return {}


def _words_beside_flags(decision: Decision) -> Iterator[str]:
    """A warning if columns with 0 and 1 were preselected as several labels, although another column has words."""
    files, recipe = decision.files, decision.trial.reading.recipe
    if not recipe.flags or recipe.target == "class" or files.choices.names_classes:
        return
    columns = [
        own for own in class_candidates(files.fields) if isinstance(own, ColumnField) and not are_marks(own.counts)
    ]
    columns = [own for own in columns if not any(map(DIGIT.search, own.counts))]
    if answers := with_caveats(class_answers(columns), files):
        yield f"the columns with 0 and 1 are taken as labels; if another has the classes, add {either(answers)}"


def _agrees(values: Sequence[str], labels: Sequence[int]) -> bool:
    """Whether a column divides the images as their classes do, as far as it has values for them."""
    known = [i for i, value in enumerate(values) if value]
    return divide_alike([values[i] for i in known], [labels[i] for i in known]) and 2 * len(known) >= len(values)
