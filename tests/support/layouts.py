"""Draws small data sets in any layout, and reads them as `quorate init` says."""

import re
import shlex
import zlib
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from string import Formatter

import numpy as np
import pytest
from click.testing import CliRunner
from PIL import Image

from quorate.orchestrator.cli.init import init
from quorate.orchestrator.discovery.options import Question
from quorate.orchestrator.experiment.loader import plan, read_experiment
from quorate.schemas.experiment import Experiment
from quorate.workers.data.images import Images
from quorate.workers.data.owners import Owners, owners_of, read_images

VALUES = {"c": ("cat", "dog"), "o": ("berlin", "paris"), "s": ("train", "test"), "p": range(1, 7), "i": range(5)}
"""What a template's fields stand for: classes, owners, parts of a split, patients, and the images of each."""


def expand(template: str, **values: Iterable[object]) -> list[str]:
    """The template with every combination of the values of its fields."""
    names = list(dict.fromkeys(name for _, name, _, _ in Formatter().parse(template) if name))
    choices = product(*((VALUES | values)[name] for name in names))
    return [template.format(**dict(zip(names, choice, strict=True))) for choice in choices]


def photos(template: str, size: tuple[int, int] = (32, 32), **values: Iterable[object]) -> list[Path]:
    """Write a picture of its own to each path."""
    for path in (paths := _new(template, values)):
        pixels = np.random.default_rng(zlib.crc32(bytes(path))).integers(0, 256, (8, 8, 3), np.uint8)
        Image.fromarray(pixels).resize(size).save(path)
    return paths


def masks(template: str, **values: Iterable[object]) -> list[Path]:
    for i, path in enumerate(paths := _new(template, values)):
        mask = Image.new("L", (32, 32))
        mask.paste(255, (i % 9, i % 7, 20, 24))
        mask.save(path)
    return paths


def texts(template: str, text: str = "x", **values: Iterable[object]) -> None:
    for path in _new(template, values):
        path.write_text(text)


def table(file: str, header: str, *templates: str, **values: Iterable[object]) -> None:
    rows = [row for template in templates for row in expand(template, **values)]
    texts(file, "".join(f"{row}\n" for row in filter(None, [header, *rows])))


def _new(template: str, values: dict) -> list[Path]:
    paths = [Path(text) for text in expand(template, **values)]
    for path in paths:
        path.parent.mkdir(parents=True, exist_ok=True)
    return paths


@dataclass(frozen=True)
class Found:
    """What `init` printed and wrote, and what a run reads by that file."""

    said: str
    experiment: Experiment
    images: Images
    owners: Owners

    @property
    def params(self) -> dict:
        return self.experiment.data.params

    def files(self, part: str) -> list[Path]:
        owners = self.owners.clients.values()
        return [owner.images.paths[i] for owner in owners for i in getattr(owner.parts, part)]

    def labels(self) -> dict[Path, str]:
        return {path: self.images.classes[i] for path, i in zip(self.images.paths, self.images.labels, strict=True)}


def run_init(*words: str) -> str:
    return CliRunner().invoke(init, words, catch_exceptions=False).stdout


def found(*words: str) -> Found:
    said = run_init(*words, "--to", "e.yaml", "--force", "--fields")
    experiment = plan(read_experiment(Path("e.yaml"))).experiment
    images = read_images(experiment.data, Path("cache").absolute())
    return Found(said, experiment, images, owners_of(images, experiment.data, seed=0))


def answers(says: str, source: str = "data") -> list[Found]:
    """What each answer to the question of `init` gives."""
    with pytest.raises(Question, match=says) as asked:
        found(source)
    return [found(source, *shlex.split(str(option))) for option, _ in asked.value.answers]


def roles_shown(said: str) -> dict[str, str]:
    """The role of each field that has one in the list of fields."""
    return dict(re.findall(r"(?m)^    (\S.*?)  +(class|owner|group|split)  ", said))
