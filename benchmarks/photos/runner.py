"""Runs experiments one after the other with one worker, so that the backbone is loaded once."""

from functools import cache
from itertools import count
from pathlib import Path
from statistics import fmean

from benchmarks import process
from benchmarks.photos import baselines, private
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.run import execute
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.base import Choice
from quorate.schemas.errors import RunFailed
from quorate.schemas.evaluations import Evaluations
from quorate.schemas.experiment import Experiment
from quorate.workers.data.features import Features
from quorate.workers.plugins import load

Numbers = dict[str, float]


class Runner:
    """folder: for the stores. cache: of features."""

    def __init__(self, folder: Path, cache: Path) -> None:
        self.runtime, self.cache, self.numbers = process.runtime(folder, cache), cache, count()
        self.pooled: dict[str, float] = {}
        self.tuned: dict[str, dict[float, Numbers]] = {}

    def last_version(self, experiment: Experiment) -> Numbers:
        """The owners' mean test accuracies, and that of pooled logistic regression."""
        report = self._run(experiment).report
        assert report.accuracy.mean is not None
        zero_shot = fmean(a for a in report.accuracy.zero_shot.values() if a is not None)
        found = {"zero_shot": zero_shot, "joint": report.accuracy.mean, "pooled": self._pooled(experiment)}
        if report.benefit and report.benefit.mean.personal is not None:
            found |= {"personal": report.benefit.mean.personal, "reported_alone": report.benefit.mean.alone}
            found["alone"] = baselines.alone(self._splits(experiment))
        return found

    def best_version(self, experiment: Experiment) -> Numbers:
        """The accuracy on the held-out domain and the mean of all domains, at the best version by validation."""
        outcome = self._run(experiment)
        evaluations = Evaluations(outcome.events)
        best = evaluations.at(outcome.best.number if outcome.best else outcome.report.version)
        ((domain, held_out),) = best.held_out.items()
        found = {"held_out": held_out, "domains": fmean([held_out, *best.clients.values()])}
        return found | {"version": best.version, "images": evaluations.examples[domain]}

    def opacus(self, experiment: Experiment) -> Numbers:
        """The owners' mean test accuracy with Opacus on all their training images, and its settings."""
        assert experiment.privacy is not None
        key = _split_key(experiment)
        if key not in self.tuned:
            self.tuned[key] = private.opacus(experiment, self._splits(experiment), self._features(experiment))
        return self.tuned[key][experiment.privacy.epsilon]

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
            self.pooled[key] = baselines.pooled(self._splits(experiment))
        return self.pooled[key]

    def _splits(self, experiment: Experiment) -> list[baselines.Split]:
        return baselines.splits(experiment, self._features(experiment), self.cache)

    def _features(self, experiment: Experiment) -> Features:
        return _features(experiment.model.backbone.model_dump_json(), self.cache)


def _split_key(experiment: Experiment) -> str:
    return experiment.model_dump_json(include={"data": True, "seed": True, "model": True, "privacy": {"unit"}})


@cache
def _features(backbone: str, folder: Path) -> Features:
    return Features(load("quorate.workers.models", Choice.model_validate_json(backbone)), folder)
