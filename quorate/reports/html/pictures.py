"""A few pictures with their predictions, for the page of a run."""

import base64
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from math import prod
from pathlib import Path
from random import Random
from typing import TYPE_CHECKING, Self

from PIL import Image

from quorate.data.images import Images
from quorate.data.splitting.owners import read_images
from quorate.data.splitting.run_split import Splitter, ignoring_copies
from quorate.data.splitting.split_records import require_known
from quorate.infra.formats.yaml_files import read_mapping
from quorate.infra.plugins import plugin_class
from quorate.orchestrator.storage.places import DATA, at_places_of, guesses, places_of
from quorate.orchestrator.storage.run_folder import project_of, read_split
from quorate.pixels.decoding import FORMAT_NAMES, decode, find_images
from quorate.pixels.previews import picture_file
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Experiment, with_values
from quorate.schemas.migrations.readings import as_read
from quorate.schemas.names import reading
from quorate.schemas.splits import SplitRecord

if TYPE_CHECKING:
    from quorate.learning.inference.classifier import Classifier

COUNT, SIDE = 16, 192
"""Pictures on a page, and their longer side in pixels at most."""

_SEARCHED = 500
"""Labelled images among which mistakes are looked for. Those of a folder may have to be encoded first."""

Labelled = tuple[Path, str]
"""An image file and its class; empty if that is unknown."""


class _KnownLabels(str):
    """The labels of an image as text. It says nothing about the `unknown` ones, nor about any beyond the `recorded`."""

    unknown: set[str]
    recorded: set[str]

    def __new__(cls, images: Images, index: int) -> Self:
        text = super().__new__(cls, _joined(images.texts[index]))
        text.unknown = set(map(reading, images.unknown[index] if images.unknown else ()))
        text.recorded = set(map(reading, images.recorded))
        return text

    def is_known(self, name: str) -> bool:
        """Whether the data say if the image has this label."""
        return reading(name) not in self.unknown and (not self.recorded or reading(name) in self.recorded)


@dataclass(frozen=True)
class Picture:
    """jpeg: a thumbnail in base64, without the file's metadata. label: its class; empty if that is unknown."""

    jpeg: str
    label: str
    predicted: str
    probability: float
    model: str

    @property
    def is_right(self) -> bool:
        """Whether the prediction is its class."""
        return reading(self.label) == reading(self.predicted)


def of_run(
    folder: Path, experiment: Experiment, cache: Path, plugins: Collection[str] | None
) -> dict[Labelled, int | None]:
    """The `tested_images` of the result in a folder, wherever they are now. experiment: as the run began."""
    with suppress(ConfigError, ValueError):  # it has the paths with which the run went on last
        experiment = at_places_of(Experiment.from_stored(read_mapping(folder / "experiment.yaml")), experiment)
    errors = []
    for places in guesses(places_of(experiment, DATA), project_of(folder)):
        try:
            return tested_images(with_values(experiment, places), cache, plugins, read_split(folder))
        except DataError as e:
            errors.append(e)
    raise errors[0]


def tested_images(
    experiment: Experiment, cache: Path, plugins: Collection[str] | None, split: SplitRecord | None = None
) -> dict[Labelled, int | None]:
    """The test images of a run whose data are on this machine, each with its fold if it has one. split: its record.

    plugins: those from outside Quorate that may be loaded; None allows all. Raises ConfigError, DataError.
    """
    if experiment.data is None:
        raise ConfigError(
            "the images of this run stay at its sites", hint="name a folder of pictures that you may show"
        )
    for family, choice in (("datasets", experiment.data), ("partitions", experiment.data.partition)):
        if choice:
            plugin_class(f"quorate.data.{family}", choice.name, allowed=plugins)
    images = read_images(as_read(experiment.data, experiment), cache)
    if split:
        require_known(images, split, experiment.data)
    splitter = Splitter(experiment.data, experiment.seed)
    owners = splitter.owners(images if split else ignoring_copies(images), split).clients.values()

    def labelled(images: Images, index: int) -> Labelled:
        has_one = experiment.objective == "single_label"
        return images.paths[index], images.classes[images.labels[index]] if has_one else _KnownLabels(images, index)

    return {
        labelled(owner.images, index): fold
        for owner in owners
        for fold, part in ((None, owner.parts.test), *enumerate(owner.parts.test_folds))
        for index in part
    }


def of_folder(folder: Path, classes: Sequence[str]) -> list[Labelled]:
    """The images below a folder. Those in a folder with the name of a class are of that class. Raises DataError."""
    paths, known = find_images([folder])[0], {reading(name): name for name in classes}
    if not paths:
        raise DataError(f"there is no image in {folder}", hint=FORMAT_NAMES)
    return [(path, known.get(reading(path.parent.name), "")) for path in paths]


def classified(
    images: Sequence[Labelled], model: "Classifier", without: Mapping[Labelled, "Classifier"] | None = None
) -> list[Picture]:
    """The surest mistakes, up to half of the pictures, and then a random sample; the same each time.

    without: for an image that the model has learned from, the one that leaves out its fold.
    Raises DataError, ConfigError.
    """
    if model.facts.objective == "captions":
        raise ConfigError("a run on captions has no classes to show with pictures", hint="leave out the pictures")
    shuffled = Random(0).sample(images, len(images))
    searched = [image for i, image in enumerate(shuffled[:_SEARCHED]) if i < COUNT or image[1]]
    found = dict(enumerate(_predicted(searched, model)))
    for i, image in enumerate(searched):
        if without and image in without:
            picture = next(_predicted([image], without[image]))
            found[i] = replace(picture, model=f"version {model.facts.version}, without the fold of each picture")
    wrong = [i for i, picture in found.items() if picture.label and not picture.is_right]
    worst = sorted(wrong, key=lambda i: -found[i].probability)[: COUNT // 2]
    shown = [*worst, *(i for i in found if i not in worst)][:COUNT]
    return [replace(found[i], jpeg=_thumbnail(searched[i][0])) for i in shown]


def _predicted(images: Sequence[Labelled], model: "Classifier") -> Iterator[Picture]:
    """The predictions, still without thumbnails. Raises DataError."""
    from quorate.learning.inference.classifier import readable  # noqa: PLC0415

    whose = model.facts.client or model.facts.group
    name = f"version {model.facts.version} of " + (f"the model of {whose}" if whose else "the shared model")
    for (_, label), found in zip(images, readable(model.classify([path for path, _ in images])), strict=True):
        if model.facts.objective == "multi_label":
            yield Picture("", label, *_given_labels(model, found.tolist(), label), name)
        else:
            yield Picture("", label, model.facts.classes[int(found.argmax())], float(found.max()), name)


def _given_labels(model: "Classifier", probabilities: Sequence[float], truth: str) -> tuple[str, float]:
    """The labels above their thresholds, and the probability of exactly these. Unknown labels are left out."""
    pairs = zip(model.facts.classes, probabilities, strict=True)
    known = {name: p for name, p in pairs if not isinstance(truth, _KnownLabels) or truth.is_known(name)}
    given = [name for name in model.labels(probabilities) if name in known]
    return _joined(given), prod(p if name in given else 1 - p for name, p in known.items())


def _joined(labels: Sequence[str]) -> str:
    return ", ".join(sorted(labels, key=reading)) or "no label"


def _thumbnail(path: Path, side: int = SIDE) -> str:
    return as_jpeg(decode(path.read_bytes()), side)


def as_jpeg(image: Image.Image, side: int, quality: int = 90) -> str:
    """Shrink an image, and return it in base64, without metadata."""
    return base64.b64encode(picture_file(image, side, "JPEG", quality=quality)).decode()


def _thumbnail_or_none(path: Path, side: int = SIDE) -> str | None:
    """For a page that is worth writing even if a file has gone since it was classified."""
    try:
        return _thumbnail(path, side)
    except OSError, ValueError:
        return None
