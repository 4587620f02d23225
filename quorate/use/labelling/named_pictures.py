"""Finds the picture that an answer from another tool is about: the one that had this name when it was handed out."""

import os
from collections import defaultdict
from pathlib import Path

from quorate.schemas.errors import DataError
from quorate.schemas.validation_errors import shorten
from quorate.use.labelling.events import Picture
from quorate.use.labelling.labellers import PYTHON
from quorate.use.labelling.labels import Labels
from quorate.use.labelling.listing import PathCells

_BY_HAND = "give the label on the page or in the table"


class NamedPictures(PathCells):
    """The cells of some answers, which may also name files that have moved since. source: the name of their file."""

    def __init__(self, labels: Labels, folder: Path, source: str) -> None:
        super().__init__(labels.listing, folder)
        self.source = source
        self._labels = labels
        self._history = labels.history
        self._like_before: list[Path] = []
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
        picture = self._version(path, label)
        self._check_is_meant(picture, label, path)
        return picture

    def check_is_no_old_copy(self, count: int) -> None:
        """Raise DataError if all of so many answers are those of an earlier batch in this file, with other contents."""
        if self._like_before and len(self._like_before) == count:
            text = f"{self.source} has the answers of an earlier batch, but files such as {self._like_before[0]}"
            raise DataError(f"{text} have been replaced since", hint=f"if the answers are new, {_BY_HAND}")

    def _version(self, path: Path, label: str) -> Picture:
        """A batch means what it had itself. An export may repeat its answer for a former content of the path."""
        versions = self._versions[path]
        own = [picture for picture, file in versions if file == self.source]
        *earlier, last = own or [picture for picture, _ in versions]
        others = [picture for picture in earlier if picture.sha256 != last.sha256]
        if not others or (own and self.source == PYTHON):
            return last
        if own and all(picture.place in self._history.keys for picture in others):
            is_like_before = not self._has_had(last, label) and any(self._has_had(old, label) for old in others)
            self._like_before += [path] * is_like_before
            return last
        given = [picture for picture in (*others, last) if self._has_given(picture, label)]
        if given and not own:
            return given[0]
        raise self._uncertain(path)

    def _uncertain(self, path: Path) -> DataError:
        files = list(dict.fromkeys(file for _, file in self._versions[path] if file not in ("", PYTHON)))
        hint = f"delete this answer, and {_BY_HAND}"
        if files[1:] and self.source not in files:
            names = " or ".join(os.path.normpath(self._labels.log.path.parent / file) for file in files)
            hint = f"put the answers into the batch that they are about, {names}; or {hint}"
        return DataError(f"{path} was handed out with different contents, and the answer may be for either", hint=hint)

    def _has_given(self, picture: Picture, label: str) -> bool:
        key = self._history.keys.get(picture.place)
        return key is not None and label in self._history.last_import(key, self.source)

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
