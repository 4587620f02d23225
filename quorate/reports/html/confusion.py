"""The confusion matrix as the page draws it: square cells, coloured by their share of the row."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from quorate.infra.terminal.formatting import counted, plain
from quorate.schemas.scores.class_scores import Cell, ClassScores

MOST = 100
"""Classes that the matrix has. Of more, it shows those with the most errors."""
NUMBERED = 25
"""With more classes, cells are too small for a number."""
WIDTH, WIDEST_CELL = 1000, 44
"""Of the drawing and of a cell, in its units."""
_PHONE = 356
"""The width to which the cells shrink, as long as their numbers fit."""
LONGEST = 16
"""Characters of a name beside the matrix."""


@dataclass(frozen=True)
class Square:
    """A cell that is not 0. x, y: column and row. share: of the row. note: what it says in words."""

    x: int
    y: int
    count: int
    share: float
    note: str


@dataclass(frozen=True)
class Matrix:
    """names: of the rows and columns. cell: the side of a cell. margin: the room for names. of: all classes."""

    names: tuple[str, ...]
    squares: tuple[Square, ...]
    cell: float
    margin: int
    of: int

    @property
    def side(self) -> float:
        """The side of the drawing."""
        return self.margin + self.cell * len(self.names) + 2

    @property
    def is_numbered(self) -> bool:
        """Whether cells have room for their number."""
        return len(self.names) <= NUMBERED


def matrix(classes: Sequence[ClassScores], cells: Sequence[Cell]) -> Matrix | None:
    """The matrix of the classes that have images or were seen, or None without cells."""
    errors, seen = Counter[int](), set[int]()
    for true, predicted, count in cells:
        seen |= {true, predicted}
        errors.update({true: count, predicted: count} if true != predicted else {})
    shown = sorted(sorted(seen, key=lambda c: -errors[c])[:MOST])
    if not shown:
        return None
    place, names = {c: i for i, c in enumerate(shown)}, [plain(c.name) for c in classes]
    squares = [
        Square(
            place[p], place[t], n, n / classes[t].images,
            f"{names[t]} taken for {names[p]}: {n} of {counted(classes[t].images, 'image')}"
            if t != p else f"{names[t]} recognised: {n} of {counted(classes[t].images, 'image')}",
        )
        for t, p, n in cells if t in place and p in place
    ]  # fmt: skip
    short = tuple(n if len(n) <= LONGEST else f"{n[: LONGEST - 1]}…" for n in (names[c] for c in shown))
    margin = 20 + 7 * max(map(len, short))
    needed = max(18, 6 + 7 * len(str(max(s.count for s in squares)))) if squares else 18
    cell = min(WIDEST_CELL, max(needed, (_PHONE - margin) / len(shown)), (WIDTH - margin) / len(shown))
    return Matrix(short, tuple(squares), cell, margin, len(seen))
