"""Finds the picture that an answer from another tool is about: the one that had this name when it was handed out."""

import os
import re
from collections import defaultdict
from collections.abc import Iterable
from itertools import takewhile
from pathlib import Path
from urllib.parse import unquote

from quorate.infra.formats.safe_csv import without_marks
from quorate.schemas.errors import DataError
from quorate.schemas.validation_errors import shorten
from quorate.use.labelling.events import Picture
from quorate.use.labelling.labels import Labels
from quorate.use.labelling.listing import PathCells

GONE = -1
"""Stands for an image that no longer has the name."""

Versions = dict[Path, list[tuple[Picture, str]]]
"""The contents that some paths have had, from the oldest, each with the file in which it was handed out."""


class NamedPictures(PathCells):
    """The cells of some answers, which may also name files that have moved since. source: the name of their file."""

    def __init__(self, labels: Labels, folder: Path, source: str) -> None:
        super().__init__(labels.listing, folder)
        self.source = source
        self._labels = labels
        self._history = labels.history
        self._used: set[Picture] = set()
        self._known = defaultdict[str, list[tuple[Picture, str]]](list)
        with labels.updating():
            handed_out = {picture.path for picture, _ in self._history.handed_out}
            first = (self._history.states(key)[0].picture for key in self._history.rows)
            unasked = [(picture, "") for picture in first if picture.path not in handed_out and picture.sha256]
            for picture, file in (*unasked, *self._history.handed_out):
                self._known[_parts(picture.path)[-1]].append((picture, file))

    def candidates(self, cell: str) -> list[int]:
        """Return the images that a cell may mean, or GONE if only a former one has such a name."""
        return super().candidates(cell) or [GONE] * (_parts(cell)[-1] in self._known)

    def picture(self, name: str, label: str) -> Picture:
        """Return the picture that an answer is about. Call it once for each answer. Raises DataError."""
        present = {self._listing.path(image): image for image in super().candidates(name)}
        versions = self._versions({_parts(own)[-1] for own in (name, *(path.name for path in present))})
        path = self._path(name, present, versions)
        if path not in versions:
            return self._labels.picture(present[path])
        picture = self._version(versions[path], label)
        self._check_is_meant(picture, label, path)
        self._used.add(picture)
        return picture

    def _versions(self, names: Iterable[str]) -> Versions:
        versions = defaultdict[Path, list[tuple[Picture, str]]](list)
        for picture, file in (own for name in names for own in self._known.get(name, ())):
            versions[self._labels.cells.path(picture.path)].append((picture, file))
        return dict(versions)

    def _path(self, name: str, present: dict[Path, int], versions: Versions) -> Path:
        """The exact path, or else the one that ends most like the name. Of several, one that was handed out."""
        exact = self.path(name) if name and "\0" not in name else None
        if exact and (exact in versions or exact in present):
            return exact
        paths = [*present] if exact and os.path.isfile(exact) else [*{*present, *versions}]
        if not paths:
            hint = "correct the path, or delete the row"
            raise DataError(f"{shorten(name)!r} is no image in {self._listing.folder}", hint=hint)
        ranks = {path: (_common_end(name, path), path in versions) for path in paths}
        best = [path for path in paths if ranks[path] == max(ranks.values())]
        if best[1:]:
            raise DataError(f"{shorten(name)!r} may mean several images", hint="write the whole path")
        return best[0]

    def _version(self, versions: list[tuple[Picture, str]], label: str) -> Picture:
        """A batch means what it had itself. An export may still have the answer for a former content of the path."""
        if own := [picture for picture, file in versions if file == self.source]:
            return own[-1]
        former = (picture for picture, _ in versions if picture not in self._used and self._has_had(picture, label))
        return next(former, versions[-1][0])

    def _has_had(self, picture: Picture, label: str) -> bool:
        key = self._history.keys.get(picture.place)
        return key is not None and self._history.is_repeated(key, label)

    def _check_is_meant(self, picture: Picture, label: str, path: Path) -> None:
        """A new answer for a path whose labelled file was replaced may correct the old file, or label the new one."""
        key = self._history.keys.get(picture.place)
        if key is None or not any(self._history.rows[key].entry) or self._has_had(picture, label):
            return
        if self._labels.hashed(Picture(picture.path)).sha256 not in ("", picture.sha256):
            hint = "delete this answer, and give the label in the table"
            raise DataError(f"{path} is not the file that had this name at its first answer", hint=hint)


def _parts(name: str) -> list[str]:
    return re.split(r"[/\\]|\?d=", unquote(without_marks(name)))


def _common_end(name: str, path: Path) -> int:
    pairs = zip(reversed(_parts(name)), reversed(_parts(str(path))), strict=False)
    return sum(1 for _ in takewhile(lambda pair: pair[0] == pair[1], pairs))
