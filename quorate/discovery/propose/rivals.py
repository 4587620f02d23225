"""Asks if something else could give the classes too, and disagrees: another column, another table, or the folders."""

import os
import re
from collections.abc import Collection, Sequence
from functools import lru_cache
from pathlib import Path

from quorate.data.reading.cells import CHOICES, FLAGS, MAYBE_MISSING, NO_LABEL
from quorate.data.reading.fields import fits_pattern
from quorate.data.reading.path_patterns import literal
from quorate.data.reading.tables import plain, table_files
from quorate.discovery.options import Disagreement, Option, Question
from quorate.discovery.propose.sheets import Sheet
from quorate.discovery.propose.titles import title_of
from quorate.discovery.reading import Choices, Reading
from quorate.infra.terminal.formatting import counted, listed
from quorate.schemas.names import alike, matching_name, normalise_name, reading, separator_variants

GAPS = MAYBE_MISSING - {"None"}
"""Cells that contradict no label. `None` may mean that there is no finding."""

MANY_VALUES = 12
"""A column with more values than this, than half of its rows, and than twice the labels has no classes."""


def rival_columns(sheet: Sheet, label: int, others: Sequence[int], known: frozenset[str]) -> list[int]:
    """Return those of the other columns that could have the labels too, and say something else about some image."""
    labels = sheet.values(label)
    classes = known.union(*map(label_names, set(labels)))
    named = [i for i in others if not title_of(sheet, i).is_of_a_model]
    if sheet.export:  # where an annotator gave no answer, a label may be one that was imported
        gaps = (
            i for i in named if any(label and not cell for cell, label in zip(sheet.values(i), labels, strict=True))
        )
        if found := [i for i in gaps if has_classes(sheet.values(i), classes - FLAGS.keys())]:
            return found
    return [i for i in named if _disagrees(sheet.values(i), labels, classes, is_named=title_of(sheet, i).names_labels)]


def _disagrees(cells: Sequence[str], labels: Sequence[str], classes: frozenset[str], *, is_named: bool) -> bool:
    """Numbers and yes or no need a title that names labels. Codes agree if each stands for one class."""
    if len(set(cells)) > max(MANY_VALUES, len(cells) // 2, 2 * len(set(labels))):
        return False
    filled = {pair for pair in zip(cells, labels, strict=True) if pair[0] not in GAPS}
    pairs = {(label_names(cell), label_names(label)) for cell, label in filled}
    pairs = {pair for pair in pairs if pair[0]}
    words = classes if is_named else frozenset(name for name in classes if not (name.isdecimal() or name in FLAGS))
    if has_classes([cell for cell, _ in filled], words):
        return any(names != label for names, label in pairs)
    if not (is_named and pairs):
        return False
    pairs = {pair for pair in pairs if pair[1]}
    has_numbers = any(all(name.isdecimal() for own in side for name in own) for side in zip(*pairs, strict=True))
    return not (_are_codes(pairs) and (has_numbers or 2 * len(pairs) < len(cells)))


def has_classes(cells: Sequence[str], classes: frozenset[str]) -> bool:
    """Return whether at least half of a column's values name one of some classes, as `label_names` spells them."""
    values = set(map(label_names, set(cells))) - {frozenset()}
    return 2 * sum(not names.isdisjoint(classes) for names in values) >= len(values) > 0


def _are_codes(pairs: set[tuple[frozenset[str], frozenset[str]]]) -> bool:
    """Whether each name on one side goes with just one on the other."""
    return len(pairs) == len(dict(pairs)) == len({second for _, second in pairs})


@lru_cache(maxsize=2**12)
def label_names(cell: str) -> frozenset[str]:
    """Return the labels in a cell, without what their spellings differ in."""
    parts = () if cell in NO_LABEL else re.split(r"[|;,]", CHOICES.sub(r"\1", cell))
    return frozenset(re.sub(r"[\s_'\"\[\]-]+|\.0$", "", plain(part)) for part in parts) - {""}


def refuse_contradiction(best: Reading, others: Sequence[Reading]) -> None:
    """Raise Question if a table and the folders, or two tables, disagree on an image."""
    for other in (own for own in others if not own.question and own.recipe.file != best.recipe.file):
        if differing := _differing(best, other):
            path = differing[0]
            message = f"{_source(best)} and {_source(other)} disagree on {counted(len(differing), 'image')}"
            answers = [(_choosing(best, other), _source(best)), (_choosing(other, best), _source(other))]
            raise Disagreement(f"{message}: {path} is {best.labels[path]!r} or {other.labels[path]!r}", answers)


def _differing(best: Reading, other: Reading) -> list[str]:
    """The images that the other gives another of the same classes, or other labels under a title that names them."""
    shared = (path for path, name in other.labels.items() if name and best.labels.get(path))
    pairs = {path: (label_names(best.labels[path]), label_names(other.labels[path])) for path in shared}
    differing = [path for path, (own, rival) in pairs.items() if own != rival]
    if other.is_titled and not _are_codes(set(pairs.values())):
        return differing
    classes = set(map(label_names, best.classes))
    return [path for path in differing if pairs[path][1] in classes]


def _source(reading: Reading) -> str:
    return reading.recipe.file.name if reading.recipe.file else "the folders"


def _choosing(wanted: Reading, other: Reading) -> Option:
    if not (wanted.recipe.file and other.recipe.file):
        return Option.confirming(wanted)
    top = Path(os.path.commonpath([wanted.recipe.file, other.recipe.file]))
    files = table_files(other.recipe.file, ())
    return Option(exclude=tuple(literal(file.relative_to(top).as_posix()) for file in files))


def refuse_similar_names(classes: Collection[str], choices: Choices) -> None:
    """Raise Question for classes such as `oak tree` and `Oak_Tree`. classes: the commonest first."""
    classes = list(dict.fromkeys(map(normalise_name, classes)))
    patterns = [old for old in choices.classes if "*" in old]
    renamed = {matching_name(old, classes): new for old, new in choices.classes.items()}
    unwanted = set(map(reading, choices.drop))
    own = (
        name
        for name in classes
        if reading(name) not in unwanted and not any(fits_pattern(name, old) for old in patterns)
    )
    names = list(dict.fromkeys(renamed.get(name, name) for name in own))
    sets = [sorted(own, key=names.index) for own in separator_variants(names)]
    if not (sets := [own for own in sets if alike(own) or not set(own) <= set(choices.keep)]):
        return
    merged = {name: first for first, *rest in sets for name in rest}
    numbered = {name: f"{name} {number}" for own in sets if alike(own) for number, name in enumerate(own[1:], start=2)}
    apart = Option(classes=numbered, keep=tuple(name for own in sets if not alike(own) for name in own))
    message = f"{listed([' and '.join(map(repr, own)) for own in sets], 3)} may be one class or two"
    raise Question(message, [(Option(classes=merged), "one"), (apart, "two; better names will do too")])
