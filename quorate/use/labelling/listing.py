"""The images of an archive, and how a table in some folder names them."""

import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from quorate.data.findings import Finding, left_out, note
from quorate.data.images import NO_DOMAIN, ListedImage
from quorate.data.reading.cells import parse_cell
from quorate.data.reading.dicom_files import NEVER_DICOM, without_extras
from quorate.data.reading.layouts import refuse_without_images
from quorate.data.reading.table_paths import TablePaths
from quorate.discovery.propose.files import Files
from quorate.discovery.reading import Choices
from quorate.infra.formats.safe_csv import kept_as_text, without_marks
from quorate.pixels import image_files
from quorate.schemas.errors import DataError
from quorate.use.review.corrections import path_cell


class Listing:
    """The images below a folder, as `init` lists them. Raises DataError.

    names: their paths from the folder. Elsewhere, an image is its place in this list. findings: what is left out.
    """

    def __init__(self, folder: Path, choices: Choices) -> None:
        self.folder = folder
        self._start = folder.as_posix().removesuffix("/") + "/"
        self._real = folder.resolve()
        self.files = Files(folder, replace(choices, roles={}))
        if self.files.is_huggingface:
            raise DataError(f"{folder} is a data set of Hugging Face", hint="name a folder of image files")
        refuse_without_images(self.files.tree)
        scans, extras = self._without_extras(self.files.tree.images)
        self.names = list(filter(_fits_a_cell, scans))
        self.places = {name: place for place, name in enumerate(self.names)}
        odd = [ascii(name) for name in scans if name not in self.places]
        self.findings = [*self._masks(), *extras, *left_out(odd, "a table cannot hold the name")]
        if not self.names:
            raise DataError(f"a table cannot hold the names in {folder}, such as {odd[0]}", hint="rename the files")
        self._check_one_is_readable()

    def path(self, image: int) -> Path:
        """Return the file of an image."""
        return self.folder / self.names[image]

    def image_at(self, path: Path) -> int | None:
        """Return the image that has this absolute path, also through a link to the folder."""
        image = self.places.get(path.as_posix().removeprefix(self._start))
        if image is None and (real := path.parent.resolve() / path.name).is_relative_to(self._real):
            return self.places.get(real.relative_to(self._real).as_posix())
        return image

    def _damage(self, image: int) -> str:
        """Return why an image cannot be read; an empty text if it can."""
        try:
            image_files.verify(self.path(image))
        except DataError as e:
            return e.message
        return ""

    def _check_one_is_readable(self) -> None:
        if all(map(self._damage, range(len(self.names)))):
            hint = "copy the files again, or convert them to PNG"
            raise DataError(f"no image in {self.folder} can be read, for example: {self._damage(0)}", hint=hint)

    def _without_extras(self, names: Sequence[str]) -> tuple[list[str], Sequence[Finding]]:
        dicom = {self.folder / name: name for name in names if os.path.splitext(name)[1].lower() not in NEVER_DICOM}
        kept, findings = without_extras([ListedImage(NO_DOMAIN, "", path) for path in dicom])
        extras = {dicom[path] for path in dicom.keys() - {image.path for image in kept}}
        return [name for name in names if name not in extras], findings

    def _masks(self) -> Iterator[Finding]:
        if masked := self.files.masked:
            yield note("masks", f"taken for masks: {len(masked):,} files, such as {masked[0]}")


class PathCells:
    """Translates between images and the cells of a table in some folder."""

    def __init__(self, listing: Listing, folder: Path) -> None:
        self._listing = listing
        self._folder = folder
        self._paths = TablePaths(folder)
        self._in_archive = TablePaths(listing.folder)

    @cached_property
    def _way(self) -> str:
        """What stands before the name of an image."""
        return path_cell(self._listing.folder / "x", self._folder).removesuffix("x")

    def cell(self, image: int) -> str:
        """Return the path from the table's folder, which a spreadsheet leaves as it is."""
        return self.cell_for(self._listing.names[image])

    def cell_for(self, name: str) -> str:
        """Return the cell for a path from the archive.

        A name that could pass for a number or a formula, such as `007` or `=a.png`, begins with `./`.
        """
        text = self._way + name
        if text[0].isalnum() and os.path.splitext(text)[1][1:].isalpha():  # the extension makes it text
            return kept_as_text(f"./{text}").removeprefix("./")
        return kept_as_text(text if self._way or text[0].isalpha() else f"./{text}")

    def exact(self, cell: str) -> int | None:
        """Return the image whose path a cell has, as `cell` writes it."""
        text = cell if cell.isascii() else without_marks(cell)
        if not text.startswith(self._way):
            return None
        return self._listing.places.get(text.removeprefix(self._way).removeprefix("./"))

    def path(self, cell: str) -> Path:
        """Return the file that a cell names exactly: from the table's folder, or else from the archive."""
        if (image := self.exact(cell)) is not None:
            return self._listing.path(image)
        path = self._paths.find(cell)
        return other if not os.path.lexists(path) and os.path.lexists(other := self._in_archive.find(cell)) else path

    def image(self, cell: str) -> int | None:
        """Return the image that a cell names exactly."""
        image = self.exact(cell)
        return self._listing.image_at(self.path(cell)) if image is None else image


def _fits_a_cell(name: str) -> bool:
    try:
        return bool(parse_cell("path", name, "") == name.rstrip())
    except DataError:
        return False
