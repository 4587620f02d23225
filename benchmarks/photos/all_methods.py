"""Every method in the file that `quorate init` writes, tested on the same images outside the run: docs/photos.md."""

import shutil
from collections.abc import Iterator, Sequence
from contextlib import chdir
from itertools import product
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from unittest.mock import patch

import numpy as np

import quorate
from benchmarks.photos import baselines
from benchmarks.photos.experiments import LAST_ONLY, Cell, Changes, written
from benchmarks.photos.results import WithHits
from benchmarks.photos.runner import features_of
from quorate.api.functions import read
from quorate.infra import plugins, settings
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError, LabelsExchanged
from quorate.schemas.experiment import Experiment
from quorate.schemas.names import reading

ELSEWHERE = ("cca", "clipped_logistic", "lora", "promptfl")
"""These have their own measurements."""
PROMPT_VERSIONS = 3
"""Rounds of a method whose steps pass through the text tower. Twenty take an hour on a CPU."""
PERSONAL = "logistic, personal"
"""The row in which each owner has adapted the model of `logistic`."""


def label(row: str) -> str:
    """A row's name in Markdown."""
    method, comma, kind = row.partition(",")
    return f"`{method}`{comma}{kind}"


def cells(sets: Sequence[Path], scratch: Path, rows: Sequence[str] = ()) -> Iterator[Cell]:
    """A method that needs public images gets those of the set before. sets: with a folder for each owner."""
    roots = [set_aside(folder, scratch / folder.name) for folder in sets]
    names = [name for name in plugins.names(FAMILIES["method"]) if name not in ELSEWHERE]
    for (i, root), row in product(enumerate(roots), rows or (*names, PERSONAL)):
        name = row.partition(",")[0]
        experiment = _experiment(name, root, roots[i - 1], is_personal=row == PERSONAL)
        if len(roots) > 1 or not experiment.public:
            yield Cell(row, root.parent.name, experiment)


def _experiment(name: str, root: Path, public: Path, *, is_personal: bool) -> Experiment:
    """The file from `init` with this method, and with the public images if the method needs some."""
    method = plugins.load(FAMILIES["method"], Choice(name=name))
    changes: Changes = {"method": name, "evaluate": LAST_ONLY | {"personal": is_personal}}
    if method.learns_words:
        changes["rounds"] = {"versions": PROMPT_VERSIONS}
    if method.traits.needs_public:
        changes["public"] = {"name": "folder", "params": {"root": public}}
    return read(written(root) | changes, None, {})


def prompt_cells(sets: Sequence[Path], scratch: Path) -> Iterator[Cell]:
    """The same for `promptfl`, which is slow and has a table of its own."""
    return cells(sets, scratch, ("promptfl",))


def set_aside(images: Path, to: Path) -> Path:
    """Copy a random third of each class folder to `outside`, and the rest to `inside`, which is returned."""
    draw = np.random.default_rng(0)
    for folder in sorted(filter(Path.is_dir, images.glob("*/*"))):
        files = sorted(folder.iterdir())
        for file, place in zip(files, draw.permutation(len(files)), strict=True):
            copy = to / ("outside" if place % 3 == 2 else "inside") / file.relative_to(images)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
    return to / "inside"


def on_outside_images(experiment: Experiment) -> WithHits:
    """The owners' mean accuracy, each with the model that it gets. With `logistic`, also that of pooled data."""
    assert experiment.data is not None
    outside = Path(str(experiment.data.params["root"])).with_name("outside")
    tests = {owner.name: sorted(owner.glob("*/*")) for owner in sorted(outside.iterdir())}
    found = WithHits(images=sum(map(len, tests.values())))
    with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
        run = _trained(experiment)
        answers = [_answers(run, owner, files) for owner, files in tests.items()]
    found["joint"] = fmean(map(accuracy, answers, tests.values(), strict=True))
    hits = (_hits(*pair) for pair in zip(answers, tests.values(), strict=True))
    found.hits = tuple("".join(str(int(hit)) for hit in own) for own in hits)
    if experiment.method.name == "logistic" and not experiment.evaluate.personal:
        found["pooled"] = _pooled(experiment, list(tests.values()))
    return found


def _trained(experiment: Experiment) -> Path:
    """The folder of the run. One table measures what exchanged labels cost a joint model, so that failure counts."""
    try:
        with patch("quorate.workers.scoring._label_check.exchanges", return_value=()):  # it would stop at version 0
            quorate.run(experiment, name="measured", verbose=False)
    except quorate.RunFailed as e:
        if e.code != LabelsExchanged.code:
            raise
    return Path("runs", "measured")


def _answers(run: Path, owner: str, files: Sequence[Path]) -> list[str]:
    try:
        return quorate.load(run, owner=f"{owner}-0").predict(files)
    except ConfigError as e:
        if "one model for all owners" not in e.message:
            raise
        return quorate.load(run).predict(files)


def _pooled(experiment: Experiment, tests: Sequence[Sequence[Path]]) -> float:
    cache = settings.read().cache
    features = features_of(experiment.model.backbone.model_dump_json(), cache)
    model = baselines.tuned_by_folds(baselines.folds(experiment, features, cache), features.backbone.dim)
    answers = [model.predict(baselines.unit_features(files, experiment, features)) for files in tests]
    return fmean(map(accuracy, answers, tests, strict=True))


def accuracy(answers: Sequence[str], files: Sequence[Path]) -> float:
    """The share of answers that name their file's folder."""
    return fmean(_hits(answers, files))


def _hits(answers: Sequence[str], files: Sequence[Path]) -> list[bool]:
    return [reading(str(answer)) == reading(file.parent.name) for answer, file in zip(answers, files, strict=True)]
