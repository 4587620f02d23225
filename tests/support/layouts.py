"""Draws small data sets in any layout, and reads them as `quorate init` says."""

import re
import shlex
import zlib
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from string import Formatter
from unittest.mock import patch

import numpy as np
import pytest
from click.testing import CliRunner
from PIL import Image

from quorate.api import confirmation_page
from quorate.cli.init import init
from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.splitting.owners import Owners, owners_of, read_images
from quorate.discovery.check import close_pairs
from quorate.discovery.decision import DoubtfulReading
from quorate.discovery.options import Option, Question
from quorate.orchestrator.experiment.loader import plan, read_experiment
from quorate.reports.html import field_pictures, reading_page
from quorate.schemas.experiment import Experiment

VALUES = {"c": ("cat", "dog"), "o": ("berlin", "paris"), "s": ("train", "test"), "p": range(1, 7), "i": range(5)}
"""What a template's fields stand for: classes, owners, parts of a split, patients, and the images of each."""


@pytest.fixture(autouse=True)
def few_pictures(monkeypatch: pytest.MonkeyPatch) -> None:
    """For files that test only what `init` reads. It still compares pictures and shows them, but only a few."""
    monkeypatch.setattr(close_pairs, "MOST_FILES", 4)
    monkeypatch.setattr(reading_page, "IN_ROW", 1)
    monkeypatch.setattr(field_pictures, "IN_ROW", 1)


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
    findings: list[Finding]
    words: tuple[str, ...]

    @property
    def kinds(self) -> set[str]:
        return {finding.kind for finding in self.findings}

    @property
    def warnings(self) -> set[str]:
        """The kinds of the warnings."""
        return {finding.kind for finding in self.findings if finding.level == "warning"}

    @property
    def has_simulated_owners(self) -> bool:
        partition = self.experiment.data.partition
        return partition is not None and partition.name == "dirichlet"

    def finding(self, kind: str) -> Finding:
        assert kind in self.kinds, self.kinds
        return next(finding for finding in self.findings if finding.kind == kind)

    def paths(self, kind: str) -> list[str]:
        """The files of a finding, from the folder `data`."""
        root = Path("data").absolute()
        return [(root / path).relative_to(root).as_posix() for path in self.finding(kind).paths]

    def following(self, kind: str) -> "Found":
        """The result with the first options that a user could copy from the line of a finding."""
        line = self.finding(kind).line(has_options=True)
        return found(*self.words, *shlex.split(re.search(r"(--\w+ ('.*?'|[^ ,)]+) ?)+", line)[0]))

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
    """What `init` finds for a user who lets names count when it asks. `test_row_images.py` checks that it asks."""
    try:
        return found_unasked(*words)
    except Question as question:
        if question.answers[0][0] != Option(match="name"):
            raise
    return found_unasked(*words, "--match", "name")


def found_unasked(*words: str) -> Found:
    with patch.object(confirmation_page, "write_confirmation", wraps=confirmation_page.write_confirmation) as spy:
        said = run_init(*words, "--to", "e.yaml", "--force", "--fields")
    experiment = plan(read_experiment(Path("e.yaml"))).experiment
    images = read_images(experiment.data, Path("cache").absolute())
    findings = spy.call_args.args[0].findings
    return Found(said, experiment, images, owners_of(images, experiment.data, seed=0), findings, words)


def answers(doubt: str | None = None, source: str = "data") -> list[Found]:
    """What each answer to the question of `init` gives. doubt: its kind; None if there is no reading to doubt."""
    with pytest.raises(Question) as asked:
        found(source)
    doubts = asked.value.decision.trial.doubts if isinstance(asked.value, DoubtfulReading) else []
    assert next((own.kind for own in doubts if own.is_grave), None) == doubt
    return [found(source, *shlex.split(str(option))) for option, _ in asked.value.answers]


def answered(*words: str, answer: int = 0) -> Found:
    """What `init` finds with one of the options that its question names."""
    with pytest.raises(Question) as asked:
        found(*words)
    return found(*words, *shlex.split(str(asked.value.answers[answer][0])))


def roles_shown(said: str) -> dict[str, str]:
    """The role of each field that has one in the list of fields."""
    return dict(re.findall(r"(?m)^    (\S.*?)  +(class|owner|group|split)  ", said))
