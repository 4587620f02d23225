"""Runs experiments one after the other with one worker, so that the backbone is loaded once."""

from functools import cache
from itertools import count
from pathlib import Path
from statistics import fmean

import numpy as np

from benchmarks import process
from benchmarks.photos import baselines
from benchmarks.photos.results import QUESTIONS
from quorate.data.encoding.features import Features
from quorate.infra.plugins import load
from quorate.learning.method import INNER
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.run import execute
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.base import Choice
from quorate.schemas.errors import RunFailed
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.messages import ALL
from quorate.schemas.scores.benefit import Benefit

Numbers = dict[str, float]


class Runner:
    """folder: for the stores. cache: of features."""

    def __init__(self, folder: Path, cache: Path) -> None:
        self.runtime, self.cache, self.numbers = process.runtime(folder, cache), cache, count()
        self.pooled: dict[str, float] = {}

    def cross_validated(self, experiment: Experiment) -> Numbers:
        """The figures of the run's report, and pooled logistic regression on the same folds."""
        report, features = self._run(experiment).report, self._features(experiment)
        assert report.benefit and report.accuracy.mean is not None
        zero_shot = fmean(a for a in report.accuracy.zero_shot.values() if a is not None)
        found = {"zero_shot": zero_shot, "joint": report.accuracy.mean, "versions": report.version}
        found["pooled"] = baselines.pooled_in_folds(
            baselines.folds(experiment, features, self.cache), features.backbone.dim
        )
        return found | {"personal": report.benefit.mean.personal or 0.0, **_questions(report.benefit)}

    def last_version(self, experiment: Experiment) -> Numbers:
        """The owners' mean test accuracies, and that of pooled logistic regression."""
        outcome = self._run(experiment)
        report, validation = outcome.report, Evaluations(outcome.events).validation(outcome.report.version)
        assert report.accuracy.mean is not None
        zero_shot = fmean(a for a in report.accuracy.zero_shot.values() if a is not None)
        found = {"zero_shot": zero_shot, "joint": report.accuracy.mean, "validation": validation or 0.0}
        if report.benefit and report.benefit.mean.personal is not None:
            owners, heads = self._splits(experiment), _Heads(outcome)
            found["alone"] = baselines.alone(owners, heads.dim)
            found["embedding"] = fmean(baselines.accuracy(heads.visitors, o) for o in owners if len(o["test"][1]))
            found["pooled"] = self._pooled(experiment)
        return found

    def held_out(self, experiment: Experiment) -> Numbers:
        """The balanced accuracy of both models of the run on the owner that took no part."""
        heads = _Heads(self._run(experiment))
        (owner,) = baselines.owners_in(experiment, self.cache).held_out.values()
        x, y = baselines.split(owner, experiment, self._features(experiment))["test"]
        models = {"held_out_visitors": heads.visitors, "held_out_owners": heads.owners}
        return {name: fmean((model(x[y == k]) == k).mean() for k in set(y)) for name, model in models.items()}

    def _run(self, experiment: Experiment) -> Outcome:
        name = f"run-{next(self.numbers)}"
        outcome = execute(plan(experiment), self.runtime, name, process.unseen)
        if outcome.report.status != "finished":
            raise RunFailed(outcome.report.reason or outcome.report.status)
        for key in list(self.runtime.blobs.keys(keys.root(name))):
            self.runtime.blobs.delete(key)
        return outcome

    def _pooled(self, experiment: Experiment) -> float:
        key = _split_key(experiment)
        if key not in self.pooled:
            self.pooled[key] = baselines.pooled(self._splits(experiment), self._features(experiment).backbone.dim)
        return self.pooled[key]

    def _splits(self, experiment: Experiment) -> list[baselines.Split]:
        return baselines.splits(experiment, self._features(experiment), self.cache)

    def _features(self, experiment: Experiment) -> Features:
        return features_of(experiment.model.backbone.model_dump_json(), self.cache)


class _Heads:
    """The two models of a run of `logistic`, from unit features to the names of classes."""

    def __init__(self, outcome: Outcome) -> None:
        self.tensors = {name: tensor.numpy() for name, tensor in outcome.tensors[ALL].items()}
        self.classes, self.dim = np.array(Evaluations(outcome.events).classes), self.tensors["weight"].shape[1]

    def visitors(self, x: baselines.Array) -> baselines.Array:
        return np.asarray(self.classes[self._logits(x[:, : self.dim]).argmax(axis=1)])

    def owners(self, x: baselines.Array) -> baselines.Array:
        return np.asarray(self.classes[(self._logits(x[:, : self.dim]) + self._logits(x, INNER)).argmax(axis=1)])

    def _logits(self, x: baselines.Array, prefix: str = "") -> baselines.Array:
        return np.asarray(x @ self.tensors[f"{prefix}weight"].T + self.tensors[f"{prefix}bias"])


def _questions(benefit: Benefit) -> Numbers:
    """For each question of the verdict both accuracies, and 1 if the run says "helped" or -1 if it says "hurt"."""
    found = Numbers()
    for key in QUESTIONS:
        mean = getattr(benefit, key).mean
        found |= {f"{key}_alone": mean.before, f"{key}_joint": mean.after, f"{key}_sign": mean.sign}
    return found


def _split_key(experiment: Experiment) -> str:
    return experiment.model_dump_json(include={"data": True, "seed": True, "model": True, "privacy": {"unit"}})


@cache
def features_of(backbone: str, folder: Path) -> Features:
    return Features(load("quorate.models", Choice.model_validate_json(backbone)), folder)
