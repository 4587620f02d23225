"""The images in the files and folders that `quorate predict` or `quorate search` is given."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.infra.terminal.formatting import path_text, print_note
from quorate.schemas.errors import DataError

if TYPE_CHECKING:
    from quorate.learning.inference.classifier import Answer, Classifier

WIDEST_PATH = 48
"""Paths are padded up to this length, so that the classes after them form a column."""

MAX_NAMED = 10
"""How many of the files left out are named. With --json all are."""

AHEAD = 1024
"""The first so many paths set the width of the column."""


@dataclass
class GivenImages:
    """The images in the given files and folders. `answers` or `listed` fills in the rest.

    on_answer: is called with each image that gets an answer.
    """

    given: tuple[Path, ...]
    left_out: list[str] = field(default_factory=list)
    images: int = 0
    unreadable: int = 0
    on_answer: "Callable[[Path, Answer], None] | None" = None

    def walk(self, leave_out: Callable[[Path], object] = lambda _: None) -> Iterator[Path]:
        """The images, one by one. leave_out: is called with each other file."""
        from quorate.pixels.decoding import walk_images  # noqa: PLC0415

        return (image for path in self.given for image in walk_images(path, leave_out))

    def width(self) -> int:
        """The width of the column of paths. Raises DataError if there is no image."""
        if not (width := column_width(map(str, islice(self.walk(), AHEAD)))):
            raise self._no_image()
        return width

    def listed(self) -> list[Path]:
        """All images at once. Raises DataError if there is none."""
        paths = list(self.walk(lambda other: self.left_out.append(path_text(other))))
        if not paths:
            raise self._no_image()
        self.images = len(paths)
        return paths

    def _no_image(self) -> DataError:
        from quorate.pixels.decoding import FORMAT_NAMES  # noqa: PLC0415

        return DataError(f"there is no image in {self.given[0]}", hint=FORMAT_NAMES)

    def answers(self, model: "Classifier") -> Iterator[tuple[Path, "Answer | str"]]:
        """Each image with its answer, or with the reason why it cannot be read."""
        from quorate.learning.inference.classifier import Unreadable  # noqa: PLC0415

        waiting = deque[Path]()  # another thread reads ahead, which `itertools.tee` does not allow

        def paths() -> Iterator[Path]:
            for path in self.walk(lambda other: self.left_out.append(path_text(other))):
                waiting.append(path)
                yield path

        for answer in model._answers(paths()):
            self.images += 1
            self.unreadable += isinstance(answer, Unreadable)
            if self.on_answer and not isinstance(answer, Unreadable):
                self.on_answer(waiting[0], answer)
            yield waiting.popleft(), answer.why if isinstance(answer, Unreadable) else answer

    def print_left_out(self) -> None:
        """Name the files that are not images."""
        if others := len(self.left_out):
            names = ", ".join(self.left_out[:MAX_NAMED]) + (", ..." if others > MAX_NAMED else "")
            print_note(f"left out {others} of {self.images + others} files (not images): {names}")


def column_width(names: Iterable[str]) -> int:
    """The width to which these names are padded."""
    return min(WIDEST_PATH, max(map(len, names), default=0))
