"""The rows of a table that give no image: those without a label, and further rows for a file.

A file with one label counts only once, or it could be both trained on and tested on.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from quorate.schemas.collected_errors import ErrorCollector
from quorate.schemas.errors import DataError
from quorate.schemas.names import reading
from quorate.workers.data.images import ListedImage, Part
from quorate.workers.data.reading.file_tree import left_out
from quorate.workers.data.train_test_split import PARTS

FEW_DISPUTED = 0.01
"""Up to this share of the images, rows with different labels are slips. More suggest several labels for each."""


@dataclass
class UnusedRows:
    """repeated: files with a row that says the same again. disputed: files whose rows differ only in the label.

    parts: for a file in the tables of several parts of the split, the last of these.
    """

    unlabelled: list[Path] = field(default_factory=list)
    repeated: list[str] = field(default_factory=list)
    disputed: dict[str, DataError] = field(default_factory=dict)
    parts: dict[Path, Part] = field(default_factory=dict)

    def add_second_row(self, earlier: ListedImage, image: ListedImage, *, parts_may_differ: bool = False) -> None:
        """Note another row for a file. Raises DataError if it has another owner, group or part of the split."""
        if parts_may_differ and earlier.part != image.part and earlier._replace(part=image.part, at=image.at) == image:
            known = (earlier.part, image.part, self.parts.get(image.path))
            self.parts[image.path] = next(part for part in reversed(PARTS) if part in known)
            return
        hint = "keep one row for it, or name the column as `labels` if it has several"
        error = DataError(f"{image.at}{image.path} is listed twice", hint=hint)
        if earlier._replace(label="", at="") != image._replace(label="", at=""):
            raise error
        if reading(earlier.label) == reading(image.label):
            self.repeated.append(str(image.path))
        else:
            self.disputed.setdefault(str(image.path), error)

    def refuse_many_disputes(self, images: int, problems: ErrorCollector) -> None:
        """Add the disputed files to the problems, unless they are few among so many images."""
        for error in self.disputed.values() if len(self.disputed) > FEW_DISPUTED * images else ():
            with problems.collecting():
                raise error

    def without_disputed(self, listed: list[ListedImage]) -> list[ListedImage]:
        """The images whose label is certain."""
        return [image for image in listed if str(image.path) not in self.disputed] if self.disputed else listed

    def settled(self, listed: list[ListedImage]) -> list[ListedImage]:
        """The same, each in one part of the split."""
        if self.parts:
            listed = [image._replace(part=self.parts.get(image.path, image.part)) for image in listed]
        return self.without_disputed(listed)

    def notes(self) -> list[str]:
        """Sentences on what is left out."""
        return [
            *left_out(list(map(str, self.unlabelled)), "no label"),
            *left_out(self.repeated, "a repeated row"),
            *left_out(list(self.disputed), "rows with different labels"),
            *in_several_parts(list(map(str, self.parts))),
        ]


def in_several_parts(paths: Sequence[str]) -> list[str]:
    """A warning about images that the data put into several parts of the split, or none."""
    if not paths:
        return []
    return [f"warning: in several parts of the split, and so not trained on: {len(paths):,}, such as {paths[0]}"]
