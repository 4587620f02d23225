"""The page of `quorate predict --maps`: a sample of each predicted class, with heat maps. It needs no other file."""

import hashlib
import os
from bisect import insort
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from quorate.data.encoding.backbone_input import read_input
from quorate.infra.terminal.formatting import counted, print_note
from quorate.learning.inference.classifier import Answer, Classifier
from quorate.learning.inference.heat_maps import Mapper, median_of
from quorate.reports.html.map_pictures import pictures_of
from quorate.reports.html.templates import save_page, template
from quorate.use.predicting.given_images import GivenImages

PER_CLASS, IN_ALL = 24, 600
"""The most maps on a page. With more classes than IN_ALL, each still has one."""
FOR_MEDIAN = 10
"""A class that shows so many maps gets their median. With fewer, a median is mostly noise."""


class _Drawn(NamedTuple):
    """An image of a class. The lowest lots are shown, so the sample is the same each time, and covers all folders."""

    lot: bytes
    path: Path
    probability: float
    flags: tuple[str, ...]


class _Group(NamedTuple):
    """A class on the page. The strings in `median` and `figures` are an image and its map, as JPEG in base64."""

    name: str
    images: int
    median: tuple[str, str] | None
    figures: list[tuple[_Drawn, str, str]]


@contextmanager
def writing_maps(model: Classifier, files: GivenImages, file: Path) -> Iterator[None]:
    """Write the page of the images that get their answers in this block. Raises ConfigError, DataError."""
    page = _Page(model)
    files.on_answer = page.add
    yield
    page.write(file)


class _Page:
    """Collects answers, and keeps a sample of each class. Raises ConfigError if the model cannot have maps."""

    def __init__(self, model: Classifier) -> None:
        self._model, self._mapper = model, Mapper(model)
        self._samples, self._counts = defaultdict[str, list[_Drawn]](list), Counter[str]()
        self._images = self._without_label = 0

    def add(self, path: Path, answer: Answer) -> None:
        """Count an image for its likeliest class, or for each of its labels."""
        classes, probabilities = self._model.facts.classes, answer.probabilities.tolist()
        is_multi_label = self._model.facts.objective == "multi_label"
        names = self._model.labels(probabilities) if is_multi_label else [classes[int(answer.probabilities.argmax())]]
        self._images += 1
        self._without_label += not names
        self._counts.update(names)
        lot = hashlib.sha256(os.fsencode(path)).digest()
        flags = tuple(flag for flag in ("unfamiliar", "unsure") if getattr(answer, flag))
        for name in names:
            insort(self._samples[name], _Drawn(lot, path, probabilities[classes.index(name)], flags))
            del self._samples[name][PER_CLASS:]

    def write(self, file: Path) -> None:
        """Make the maps, and write a file that only its owner may read. Raises ConfigError, DataError."""
        if not self._images:
            return print_note(f"{file} is not written, because no image got an answer")
        most = max(1, min(PER_CLASS, IN_ALL // max(1, len(self._samples))))
        samples = {name: self._samples[name][:most] for name in self._model.facts.classes if name in self._samples}
        print_note(f"drawing {counted(sum(map(len, samples.values())), 'map')} (at most {most} per class) into {file}")
        text = template("maps.html").render(
            facts=self._model.facts,
            images=self._images,
            without_label=self._without_label,
            most=most,
            groups=[self._group(name, drawn) for name, drawn in samples.items()],
        )
        save_page(file, text)

    def _group(self, name: str, sample: list[_Drawn]) -> _Group:
        figures, maps = [], []
        for drawn in sorted(sample, key=lambda drawn: drawn.path):
            _, pixels = read_input(drawn.path, self._model.features.backbone)
            maps.append(self._mapper(pixels, name))
            figures.append((drawn, *pictures_of(maps[-1])))
        median = pictures_of(median_of(maps)) if len(maps) >= FOR_MEDIAN else None
        return _Group(name, self._counts[name], median, figures)
