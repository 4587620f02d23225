"""The rules for the cells of all tables: missing values, ids, names, lists of labels, and columns of 0 and 1."""

import ast
import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Any, get_args

from pydantic import TypeAdapter, ValidationError

from quorate.data.images import Part
from quorate.data.reading.name_words import words
from quorate.data.reading.part_names import part_named
from quorate.infra.formats.workbooks import SAVE_FORMULAS, UNSAVED
from quorate.schemas.advice import Flag
from quorate.schemas.base import Label, Shown
from quorate.schemas.errors import DataError
from quorate.schemas.validation_errors import shorten

MISSING = {
    "nan",
    "NaN",
    "<NA>",
    "#N/A",
    "#REF!",
    "#VALUE!",
    "#NAME?",
    "#DIV/0!",
    "#NUM!",
    "#NULL!",
    "#SPILL!",
    "#CALC!",
    UNSAVED,
}
"""What programs write for a missing value."""


NO_LABEL = {"", "nan", "NaN", "<NA>", "#N/A", "unlabeled", "_unlabeled", "unlabelled", "Unlabeled", "Unlabelled"}
"""The cells of images that have no label yet. Others of MISSING show that a formula is broken."""


UNLABELLED = re.compile(r"_?(un|not?[ _-]?)(label+(ed|s)?|sorted|classified|annotated)([ _-]?(images|data))?", re.I)
"""The name of a folder whose images may have no class yet."""

MAYBE_MISSING = {"NA", "na", "N/A", "n/a", "NULL", "Null", "null", "None", "NAN", "\\N", "?", "-", "."}
"""What R, databases and people write for one. These may also be real names."""


NO_ID = frozenset({"", "nan", "na", "n a", "nd", "null", "none", "unknown"})
"""The words of cells that name no patient or other group."""

SEPARATORS = "|;,\n"


FLAGS = {"1": True, "1.0": True, "true": True, "yes": True, "0": False, "0.0": False, "false": False, "no": False}


UNCERTAIN = {"-1", "-1.0", "\N{MINUS SIGN}1", "\N{MINUS SIGN}1.0"}
"""What a column of 0 and 1 has where a reader could not decide."""


EMPTY = {cell.lower() for cell in NO_LABEL | MAYBE_MISSING}
"""The cells that say nothing in such a column, in lower case."""


SLIPS = 0.05
"""A column keeps its role if up to this share of its cells are not understood."""


TEST_OF_ALL = "a test set for all owners needs a table of its own, for " + Flag("test")

MAX_CAPTION = 10_000
"""Characters. CLIP reads about 300."""


MARKS = FLAGS | {"x": True, "": False}
"""What a column for one class may hold."""


TICKS = frozenset({*"✓✔√☑✅+*•●y", "✔\N{VARIATION SELECTOR-16}", "☑\N{VARIATION SELECTOR-16}"})
CROSSES = frozenset("x\N{MULTIPLICATION SIGN}\N{CYRILLIC SMALL LETTER HA}✕✖✗✘☒❌")
BLANKS = frozenset("-\N{EN DASH}☐n")
"""What people write in place of 1 and 0, in lower case."""


ANY_MARK = frozenset({*TICKS, *CROSSES, *BLANKS, *(cell for cell, is_set in FLAGS.items() if not is_set)})


CHOICES = re.compile(r"""\{\s*["']choices["']\s*:\s*(\[.*\])\s*\}""", re.DOTALL)
"""How Label Studio writes several labels."""

_TYPES: dict[str, tuple[TypeAdapter[Any], str]] = {
    "path": (TypeAdapter(Shown), "a file"),
    "label": (TypeAdapter(Label), "the name of a class"),
    "domain": (TypeAdapter(Label), "the name of a domain"),
    "client": (TypeAdapter(Label), "the name of an owner"),
    "group": (TypeAdapter(Label), "the name of a group"),
    "split": (TypeAdapter(Part), f"one of {', '.join(get_args(Part))}"),
}


@lru_cache(maxsize=2**16)
def id_key(cell: str) -> str:
    """The id in a cell without case, separators and leading zeros; empty if the cell names none."""
    key = words(cell.removesuffix(".0"))
    return "" if key in NO_ID or cell in MISSING else key


def loose_id(cell: str) -> str:
    """As `id_key`, but the same for `7`, `7,0` and `7.00`. It also joins `7-0`, so it only serves checks."""
    return re.sub(r"^(\d+) 0$", r"\1", id_key(cell))


def whole_numbers(names: Collection[str]) -> dict[str, str]:
    """`1` for `1.0` if both occur: programs write a column of numbers with decimals as soon as one value is missing."""
    return {name: name[:-2] for name in names if re.fullmatch(r"-?[0-9]+\.0", name) and name[:-2] in names}


def parse_cell(column: str, text: str, at: str) -> Any:
    """The checked value of a cell in one of the COLUMNS. at: the beginning of an error message. Raises DataError."""
    if column == "group" and (not text or text in MISSING):
        return ""
    if not text:
        extras = "; a table has one header row, and no totals or notes" if column == "path" else ""
        extras = "; " + TEST_OF_ALL if column == "client" else extras
        raise DataError(f"{at}no {column}", hint="fill it in, or leave the row out" + extras)
    if text == UNSAVED:
        raise DataError(f"{at}no {column}: its formula has no saved value", hint=SAVE_FORMULAS)
    if text in MISSING and column != "path":
        raise DataError(f"{at}no {column}: {text} stands for a missing value", hint="fill it in, or leave the row out")
    if column == "path" and len(text) <= 256 and text.isprintable():
        return text  # nearly all paths: the validation below takes most of the time for a long table
    if column == "caption":
        return parse_caption(text, at)
    kind, needed = _TYPES[column]
    try:
        return kind.validate_python(part_named(text) if column == "split" else text)
    except ValidationError:
        broken = "; remove its line break, or close the quotation mark that opens it" if "\n" in text else ""
        raise DataError(f"{at}{column} {shorten(text)!r} is not {needed}{broken}") from None


def split_labels(cell: str, separator: str | None, at: str) -> list[str]:
    """The labels in `cat|dog` or `['cat', 'dog']`. separator None: one of SEPARATORS. Raises DataError."""
    if separator is None and (choices := CHOICES.fullmatch(cell)):
        return split_labels(choices[1].replace("\\/", "/"), None, at)  # its JSON may escape a slash
    if separator is None and cell.startswith("["):
        if (names := parse_list(cell)) is None:
            raise DataError(f"{at}labels {shorten(cell)!r} is not a list", hint="write ['cat', 'dog'], or cat|dog")
        return without_vector(names, at)
    if separator is None and cell[:1] + cell[-1:] in ("()", "{}"):
        raise DataError(f"{at}labels {shorten(cell)!r} is a tuple or a set", hint="write ['cat', 'dog'], or cat|dog")
    found = [separator] if separator else [s for s in SEPARATORS if s in cell] or [SEPARATORS[0]]
    if len(found) > 1:
        message = f"{at}labels {shorten(cell)!r} has both {found[0]!r} and {found[1]!r}"
        raise DataError(message, hint="say which one separates labels: data.params.separator")
    return without_vector([name for part in cell.split(found[0]) if (name := part.strip())], at)


def without_vector(names: list[str], at: str) -> list[str]:
    """The labels. Raises DataError for a multi-hot vector, which would be read as the classes `0` and `1`."""
    if len(names) > len(set(names)) and all(name.lower() in FLAGS for name in names):
        raise DataError(f"{at}the labels are a vector of 0 and 1", hint="list the names of the image's labels")
    return names


def parse_list(cell: str) -> list[str] | None:
    """The items of a list of texts or whole numbers, as Python or JSON write it; None for anything else."""
    if not cell.startswith("[") or "' '" in " ".join(cell.split()):  # Python would join numpy's ['a' 'b'] into 'ab'
        return None
    try:
        items = ast.literal_eval(cell)
        if isinstance(items, list) and all(type(item) in (str, int) for item in items):
            # JSON writes an emoji as two surrogates.
            return [str(item).encode("utf-16", "surrogatepass").decode("utf-16").strip() for item in items]
    except ValueError, TypeError, SyntaxError, MemoryError, RecursionError:
        pass
    return None


def parse_flag(cell: str, column: str, at: str, marks: Mapping[str, bool] = FLAGS) -> bool:
    """Whether a cell in the column of a class says that the image has it. Raises DataError."""
    if cell.lower() not in marks:
        raise DataError(f"{at}{column} is {shorten(cell)!r}", hint="write 1 if the image has this label, or else 0")
    return marks[cell.lower()]


def marks_in(cells: Iterable[str]) -> Mapping[str, bool]:
    """What says yes or no in the cells of all the columns for classes: FLAGS, or ticks or crosses in place of 1.

    A cross beside ticks says no. If there are empty cells too, it may say either, so neither mark is understood.
    """
    seen = {cell.lower() for cell in set(cells)}
    ticks, crosses = seen & TICKS, seen & CROSSES
    if any(map(FLAGS.get, seen)) or not (ticks or crosses) or (ticks and crosses and "" in seen):
        return FLAGS
    return FLAGS | dict.fromkeys(crosses | BLANKS, False) | dict.fromkeys(ticks or crosses, True)


def marks_and_gaps_in(cells: Collection[str]) -> Mapping[str, bool]:
    """As `marks_in`. An empty cell says no too, unless other cells do."""
    marks = marks_in(cells)
    return marks if any(marks.get(cell.lower()) is False for cell in cells) else {**marks, "": False}


def mark_one_each(columns: Sequence[Sequence[str]]) -> bool:
    """Whether several columns have only ticks or crosses, and no row has two."""
    marks, rows = marks_in(cell for own in columns for cell in own), set(zip(*columns, strict=True))
    are_known = len(columns) > 1 and marks != FLAGS and all(are_flags(own, marks) for own in columns)
    return are_known and all(sum(marks.get(cell.lower(), False) for cell in row) < 2 for row in rows)


def parse_caption(text: str, at: str) -> str:
    """A caption on one line. Raises DataError, which does not quote it."""
    if len(text) > MAX_CAPTION:
        raise DataError(f"{at}the caption has {len(text):,} characters", hint=f"shorten it to {MAX_CAPTION:,} or fewer")
    return " ".join(text.split())


def is_unknown(cell: str) -> bool:
    """Whether a cell in a column of 0 and 1 is empty or uncertain."""
    return cell in UNCERTAIN or cell.lower() in EMPTY


def are_flags(cells: Iterable[str], marks: Collection[str] = FLAGS) -> bool:
    """Whether some cells say yes or no, and nearly all others are unknown. The reader names the slips."""
    counts = Counter(cells)
    filled = Counter({cell: count for cell, count in counts.items() if cell.lower() not in EMPTY})
    known = sum(count for cell, count in filled.items() if cell.lower() in marks)
    slips = filled.total() - known - sum(filled[cell] for cell in UNCERTAIN)
    return known > 0 and slips <= round(SLIPS * filled.total())


def are_marks(cells: Collection[str]) -> bool:
    """Whether the cells only say yes or no."""
    seen = {cell.lower() for cell in cells} - {""}
    return seen <= MARKS.keys() or seen <= TICKS or seen <= CROSSES


def cell_values(role: str, cell: str, separator: str | None = None, *, has_choices: bool = True) -> tuple[str, ...]:
    """The values that a cell gives for a role. Raises DataError if it is not understood.

    has_choices: the separator does not apply to a list of Label Studio.
    """
    if role == "labels":
        separator = None if has_choices and CHOICES.fullmatch(cell) else separator
        return tuple(parse_cell("label", name, "") for name in split_labels(cell, separator, ""))
    if role == "caption":
        captions = parse_list(cell)
        return tuple(parse_cell("caption", text, "") for text in ([cell] if captions is None else captions or [""]))
    if role == "class":
        return () if cell in NO_LABEL else (parse_cell("label", cell, ""),)
    return (parse_cell("client" if role == "owner" else role, cell, ""),)


def valid_name(text: str, what: str = "the name") -> str:
    """The normalised name of a folder or a file. Raises DataError, which begins with `what`, if it cannot be shown."""
    try:
        return str(_TYPES["label"][0].validate_python(text))
    except ValidationError:
        raise DataError(f"{what} {text!r} is not valid text", hint="rename it") from None
