"""Runs several methods with several seeds under one rule.

The name of each run ends with a digest of all that it depends on. So the same call finds its finished runs and
continues an interrupted one, and a call with other settings, images, weights or code starts new ones.
"""

import hashlib
import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from quorate import __version__
from quorate.data.image_contents import content_of, with_contents
from quorate.data.splitting.owners import read_images
from quorate.infra import settings
from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import os_errors
from quorate.infra.formats.yaml_files import Document
from quorate.infra.settings import Settings
from quorate.infra.terminal.formatting import echo, one_line, print_note, print_warning, stderr
from quorate.orchestrator.experiment import preflight
from quorate.orchestrator.experiment.common_rule import Method, with_common_rule
from quorate.orchestrator.experiment.draft import leaves
from quorate.orchestrator.experiment.outside_plugins import plugin_code
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.launching import launcher, run_names
from quorate.orchestrator.storage.run_folder import FOLDER, REPORT, read_report
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment

SEEDS = 3
"""The default number of seeds."""
MAX_SEEDS = 1000

_OF_IMAGES = (
    "contents", "classes", "domains", "clients", "parts", "groups", "texts",
    "names", "unknown", "recorded", "selection",
)  # fmt: skip


@dataclass(frozen=True)
class Trial:
    """One method with one seed, and the name of its run."""

    name: str
    experiment: Experiment


def plan_trials(document: Document, folder: Path, methods: Sequence[Method], seeds: Sequence[int]) -> list[Trial]:
    """Return the trials, seed by seed, and print the notes on them. Raises ConfigError, DataError for any of them."""
    if not methods or not 0 < len(seeds) <= MAX_SEEDS or len(set(seeds)) < len(seeds):
        raise ConfigError(f"a comparison needs at least one method, and from 1 to {MAX_SEEDS:,} different seeds")
    found = [resolved for seed in seeds for resolved in with_common_rule(document, folder, methods, seed)]
    inputs = _Inputs(settings.read())
    trials = [Trial(_name(resolved.experiment, inputs), resolved.experiment) for resolved in found]
    names = [trial.name for trial in trials]
    if twice := next((trial for trial in trials if names.count(trial.name) > 1), None):
        raise ConfigError(f"method {twice.experiment.method.name} is named twice with the same parameters")
    for note in dict.fromkeys(note for resolved in found for note in resolved.notes):
        print_note(note)
    return trials


def run_trials(trials: Sequence[Trial], *, quiet: bool, verbose: bool = False) -> list[Path]:
    """Run those that have not finished, and return the folders of all. A run that fails leaves the others.

    Raises what `launcher.launch` raises, but a KeyboardInterrupt in place of `Interrupted`.
    """
    folders = []
    shows_versions = True  # a log gets those of the first run, with its warnings and the encoding of the images
    for number, trial in enumerate(trials, start=1):
        folder = _finished(trial)
        if not quiet:
            what = f"{trial.experiment.method.name}, seed {trial.experiment.seed}"
            echo(f"{number} of {len(trials)}: {what}{', has finished before' if folder else ''}", err=True)
        if folder is None:
            folder = _run(trial, quiet=quiet or not shows_versions, verbose=verbose)
            shows_versions = verbose or stderr().is_interactive
        folders.append(folder)
    return folders


def _finished(trial: Trial) -> Path | None:
    folder = FOLDER / run_names.last_attempt(trial.name)
    return folder if exists(folder / REPORT) and read_report(folder / REPORT).status == "finished" else None


def _run(trial: Trial, *, quiet: bool, verbose: bool) -> Path:
    try:
        report, folder = launcher.launch(trial.experiment, name=trial.name, quiet=quiet, verbose=verbose)
    except launcher.Interrupted:
        raise KeyboardInterrupt("the comparison is not finished; the same call continues it") from None
    if report.status != "finished":
        print_warning(f"run {report.run} {report.status}, and does not count: {one_line(report.reason)}")
    return folder


class _Inputs:
    """Digests of what runs read. The trials share most of it, so each thing is read once."""

    def __init__(self, environment: Settings) -> None:
        self.environment = environment
        self._content = cache(content_of)
        self._file = cache(_file_digest)
        self._images = ""
        self._weights: dict[bytes, str] = {}

    def of(self, plan: Plan) -> Iterator[object]:
        e = plan.experiment
        self._images = self._images or self._of_images(e)
        if (backbone := canonical(e.model.backbone)) not in self._weights:
            self._weights[backbone] = preflight.backbone_fingerprint(e, self.environment)
        yield from (self._images, self._weights[backbone])
        yield from map(self._content, preflight.public_images(plan, self.environment))
        named = (e.start_from, *(value for _, value in leaves(e.method.params)))
        yield from (self._file(path) for path in named if isinstance(path, str) and os.path.isfile(path))

    def _of_images(self, experiment: Experiment) -> str:
        assert experiment.data is not None
        images = with_contents(read_images(experiment.data, self.environment.cache))
        return digest(ascii([images.labels.tolist(), *(getattr(images, field) for field in _OF_IMAGES)]).encode())


def _file_digest(path: str) -> str:
    with os_errors(ConfigError, f"cannot read {path}"), open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _name(experiment: Experiment, inputs: _Inputs) -> str:
    """At most 58 characters, which leaves room for the number of another attempt."""
    plan = preflight.checked_plan(experiment, inputs.environment)
    facts = [experiment.model_dump(mode="json"), __version__, plugin_code(plan), *inputs.of(plan)]
    method = re.sub(r"\W", "_", experiment.method.name.rpartition(":")[2], flags=re.ASCII)
    start = f"{experiment.name[:20]}-{method[:20]}-s{experiment.seed}"
    return f"{start[:49]}-{digest(canonical(facts))[:8]}"
