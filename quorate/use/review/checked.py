"""What earlier rounds of a review have left in its table: corrected labels, and the marks of checked images."""

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from quorate.data.image_copies import with_copies
from quorate.data.images import Images
from quorate.data.reading.corrections import Corrections
from quorate.data.reading.review_tables import CHECKED, listing_of, review_columns
from quorate.data.splitting.owners import read_images
from quorate.schemas.errors import DataError
from quorate.use.labelled.source import Labelled


@dataclass(frozen=True)
class Progress:
    """labelled: the images with their corrected labels. source: the images without the earlier corrections."""

    labelled: Labelled
    source: Images
    earlier: Corrections | None = None

    @property
    def checked(self) -> set[Path]:
        """The files that a person has checked."""
        return {self.source.paths[place] for place in self.earlier.checked} if self.earlier else set()


def progress_of(labelled: Labelled, table: Path | None, cache: Path) -> Progress:
    """Apply the review's table to these images, or else the one that their data name. Raises DataError."""
    data, source, listing = labelled.data, labelled.images, listing_of(labelled.data)
    file = table if table and CHECKED in review_columns(table) else data.corrections or listing
    if file is None:
        return Progress(labelled, source)
    if data.corrections:
        source = with_copies(read_images(data.model_copy(update={"corrections": None}), cache), cache)
    earlier = Corrections(source, data, Path(file))
    if not is_same_file(file, listing):
        notes = dict.fromkeys((*labelled.notes, *map(str, earlier.findings())))
        labelled = replace(labelled, images=earlier.applied(), notes=tuple(notes))
    elif file == table and "client" not in earlier.table.header and not (labelled.site or labelled.experiment):
        labelled = replace(labelled, images=replace(source, clients=()))  # guessed from the table's paths
    return Progress(labelled, source, earlier)


def is_same_file(file: Path | str, *others: Path | str | None) -> bool:
    """Whether one of the other paths leads to this file."""
    return any(other and Path(other).resolve() == Path(file).resolve() for other in others)


def unused_corrections(labelled: Labelled, source: Path, own_table: Path | None = None) -> Iterator[str]:
    """Warn of each review, here or beside the source, in which a person has given these images other labels.

    own_table: that of the running review.
    """
    folders, data = {Path.cwd(), source.expanduser().resolve().parent}, labelled.data
    for table in sorted(page.with_suffix(".csv") for folder in folders for page in folder.glob("*.html")):
        if CHECKED in review_columns(table) and not is_same_file(table, own_table, data.corrections, listing_of(data)):
            with suppress(DataError):
                if count := _corrected(labelled, table):
                    cure = "if its labels are newer, use an experiment that names it in data.corrections"
                    yield f"warning: the review {os.path.relpath(table)} corrects {count:,} of these images; {cure}"


def _corrected(labelled: Labelled, table: Path) -> int:
    """Count the checked images with other labels in a table, which may have the old names. Raises DataError."""
    found, labels = Corrections(labelled.images, labelled.data, table), labelled.labels
    renames: Any = labelled.data.params.get("classes") or {}
    if {*labelled.images.classes, *renames}.isdisjoint(name for row in found.table.rows for name in row.labels):
        return 0  # a review of another task
    places = found.checked & found.changed.keys()
    return sum({renames.get(name, name) for name in found.changed[place]} != set(labels[place]) for place in places)


def is_of_review(file: Path) -> bool:
    """Whether a review has written this table."""
    return bool(review_columns(file))
