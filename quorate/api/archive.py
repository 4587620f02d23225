"""Searches the images of a folder by a text or by an example. Each query is compared with every image."""

import zipfile
from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import numpy as np

from quorate.api.hints import python_hints
from quorate.api.image_inputs import Images, as_file, each_image, temporary_files
from quorate.compute.standard_settings import standard_settings
from quorate.infra.terminal.formatting import counted, print_warning
from quorate.learning.inference.classifier import Unreadable, readable
from quorate.learning.inference.embedder import Embedder, Vectors
from quorate.orchestrator.monitoring._encoding_status import status_line
from quorate.schemas.errors import ConfigError, DataError
from quorate.use.predicting.given_images import GivenImages
from quorate.use.predicting.queries import image_meant_by


class Match(NamedTuple):
    """An image that a search has found. image: its path, or its index if it has no file. A higher score is better."""

    image: Any
    score: float


class Archive:
    """The images of a folder, ready for many searches. It does not notice later changes of the folder.

    paths: of the readable images. vectors: theirs, float32 (images, E). unreadable: the other images, with the reasons.
    """

    @standard_settings()
    def __init__(self, embedder: Embedder, files: GivenImages, names: Mapping[Path, Path | int] | None = None) -> None:
        """names: what to call the files that are only temporary. Raises DataError if no image can be read."""
        self._embedder = embedder
        self.paths: list[Any] = []
        self.unreadable: dict[Any, str] = {}
        with status_line("listing the images") as status:
            listed = files.listed()
            vectors = np.empty((len(listed), embedder.dim), np.float32)
            for done, (path, found) in enumerate(zip(listed, embedder.images(listed), strict=True), start=1):
                status.text = f"embedding images: {done:,} of {len(listed):,}"
                name = names.get(path, path) if names else path
                if isinstance(found, Unreadable):
                    self.unreadable[name] = found.why.replace(str(path), f"image {name}") if name != path else found.why
                else:
                    vectors[len(self.paths)] = found
                    self.paths.append(name)
        self.vectors = vectors[: len(self.paths)]
        if why := next(iter(self.unreadable.values()), None):
            if not self.paths:
                raise DataError(f"there is no image to search: {why}")
            print_warning(f"skipped {counted(len(self.unreadable), 'unreadable file')}; the first: {why}")

    def __repr__(self) -> str:
        return f"<quorate.Archive of {counted(len(self.paths), 'image')}>"

    @python_hints()
    def search(self, text: str | Path, *, top: int = 10) -> list[Match]:
        """The images that match a text best. A score is the dot product of the two vectors. Raises ConfigError.

        The path of an image is no text, and gives what `like` gives.
        """
        if isinstance(text, str | Path) and (image := image_meant_by(text)):
            return self.like(image, top=top)
        if not isinstance(text, str):
            hint = "call search once for each text, or like(image) for an image"
            raise ConfigError(f"a search takes one text, not a {type(text).__name__}", hint=hint)
        if not text.strip():
            raise ConfigError("the text to search for is empty")
        return self._best(self.vectors @ self._embedder.texts([text])[0], top)

    def like(self, image: Images, *, top: int = 10) -> list[Match]:
        """The images that are most like this one. A score is the cosine of the two vectors. Raises DataError."""
        examples = embed_images(self._embedder, image)
        if len(examples) != 1:
            raise DataError(f"a search takes one example, not {len(examples):,}")
        lengths = np.sqrt(np.einsum("ij,ij->i", self.vectors, self.vectors)) * np.linalg.norm(examples)
        return self._best(self.vectors @ examples[0] / lengths.clip(min=1e-12), top)

    def _best(self, scores: Vectors, top: int) -> list[Match]:
        if top < 1:
            raise ConfigError(f"top is {top}, but must be at least 1")
        best = np.flatnonzero(scores >= np.sort(scores)[-top:][0])  # a stable sort of all would take far longer
        return [Match(self.paths[i], float(scores[i])) for i in best[np.argsort(-scores[best], kind="stable")[:top]]]


def archive_of(embedder: Embedder, images: Images) -> Archive:
    """Return the archive of folders, files and images in memory. Raises DataError."""
    files: list[Path] = []
    names: dict[Path, Path | int] = {}
    with TemporaryDirectory(prefix="quorate-") as folder:
        for index, image in enumerate(each_image(images)):
            spare = Path(folder, f"image-{index}")
            files.append(as_file(image, spare))
            names[spare] = Path(str(image)) if isinstance(image, zipfile.Path) else index
        if not files:
            raise DataError("there is no image to search", hint="pass a folder, or a list of images")
        return Archive(embedder, GivenImages(tuple(files)), names)


@standard_settings()
def embed_images(embedder: Embedder, images: Images) -> Vectors:
    """A vector for each image (images, E). Raises DataError."""
    with temporary_files(images) as files:
        rows = readable(embedder.images(files))
    return np.array(rows, np.float32).reshape(-1, embedder.dim)
