"""Finds the picture that an answer from another tool is about: the one that had this name when it was handed out."""

from collections import defaultdict
from pathlib import Path

from quorate.schemas.errors import DataError
from quorate.schemas.validation_errors import shorten
from quorate.use.labelling.events import Picture
from quorate.use.labelling.labels import Labels
from quorate.use.labelling.listing import PathCells


class NamedPictures(PathCells):
    """The cells of some answers, which may also name files that have moved since. source: the name of their file."""

    def __init__(self, labels: Labels, folder: Path, source: str) -> None:
        super().__init__(labels.listing, folder)
        self.source = source
        self._labels = labels
        self._history = labels.history
        self._used: set[Picture] = set()
        self._versions = defaultdict[Path, list[tuple[Picture, str]]](list)
        with labels.updating():
            handed_out = {picture.path for picture, _ in self._history.handed_out}
            first = (self._history.states(key)[0].picture for key in self._history.rows)
            unasked = [(picture, "") for picture in first if picture.path not in handed_out and picture.sha256]
            for picture, file in (*unasked, *self._history.handed_out):
                self._versions[labels.cells.path(picture.path)].append((picture, file))

    @property
    def former_names(self) -> set[str]:
        """The paths from the archive of the images that were handed out or labelled, whether they are there or not."""
        folder = self._listing.folder
        return {path.relative_to(folder).as_posix() for path in self._versions if path.is_relative_to(folder)}

    def picture(self, name: str, label: str) -> Picture:
        """Return the picture that an answer is about. Call it once for each answer. Raises DataError."""
        path = self.path(name) if name and "\0" not in name else None
        if path is None or path not in self._versions:
            if path is None or (image := self.image(name)) is None:
                hint = "correct the path, or delete the row"
                raise DataError(f"{shorten(name, 200)!r} is no image in {self._listing.folder}", hint=hint)
            return self._labels.picture(image)
        picture = self._version(self._versions[path], label)
        self._check_is_meant(picture, label, path)
        self._used.add(picture)
        return picture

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
