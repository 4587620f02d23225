"""The answers that `quorate predict` prints: one for each image, or one for each group.

Memory holds the names in the current folders, those of unreadable and skipped files, and a sum for each group.
`--table` also keeps the table and all paths. Groups are printed at the end.
"""

from collections.abc import Iterator
from typing import NamedTuple

from quorate.infra.terminal.formatting import counted, path_text, print_note
from quorate.learning.inference.classifier import Classifier
from quorate.schemas._prediction import Prediction
from quorate.use.predicting.given_images import GivenImages
from quorate.use.predicting.group_answer import GroupAnswer
from quorate.use.predicting.group_names import GroupOf
from quorate.use.predicting.ranking import ranked


class Row(NamedTuple):
    """The name of an image or a group, and its answer or the reason why the image cannot be read."""

    name: str
    result: Prediction | str


def image_rows(model: Classifier, files: GivenImages, top: int) -> Iterator[Row]:
    """A row for each image."""
    for path, answer in files.answers(model):
        yield Row(path_text(path), answer if isinstance(answer, str) else ranked(model, answer, top))


def group_rows(model: Classifier, files: GivenImages, group_of: GroupOf, top: int) -> Iterator[Row]:
    """The unreadable images, and then the groups. An image without a group is one of its own, named by its path."""
    groups: dict[tuple[str, str], GroupAnswer] = {}
    for path, answer in files.answers(model):
        if isinstance(answer, str):
            yield Row(path_text(path), answer)
            continue
        key = (name, "") if (name := group_of(path)) else ("", str(path))
        groups.setdefault(key, GroupAnswer.empty(len(model.facts.classes))).add(answer)
    if alone := sum(not name for name, _ in groups):
        print_note(f"found no group for {counted(alone, 'image')}: each has an answer of its own")
    for (name, image), group in groups.items():
        yield Row(path_text(name or image), group.prediction(model, top))
