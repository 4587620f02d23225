"""A coordinator and real sites on this machine. Their features are cached."""

import json
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import yaml

from benchmarks.machine import ROOT
from benchmarks.stragglers.federation import STARTS_WITHIN_S, Federation
from benchmarks.timing.sets import EXPERIMENT, Measured, Set, once

METHOD = "logistic"


class _Sites(Federation):
    """Each owner of a set is a site without masks or noise."""

    def __init__(self, data: Set, root: Path) -> None:
        super().__init__(ROOT, data.folder / "data", root, (), STARTS_WITHIN_S)
        self.env |= data.environment
        self._model = yaml.safe_load((data.folder / EXPERIMENT).read_text(encoding="utf-8"))["model"]

    def up(self) -> None:
        self.coordinator = self._start_coordinator()

    def join_first_site(self) -> None:
        self._join(self.sites[:1])

    def warm_up(self) -> None:
        self._join(self.sites)
        self._write_experiment(METHOD)
        file = self.folder / f"{METHOD}.yaml"
        experiment = yaml.safe_load(file.read_text(encoding="utf-8"))
        file.write_text(yaml.safe_dump(experiment | {"model": self._model}), encoding="utf-8")
        self.command("watch", self.submit("warm-up", METHOD, "rounds.versions=1"))

    def timed_run(self) -> Measured:
        """The time from `quorate submit` to the first trained model."""
        self._wait_until_idle()
        began = time.time()
        run = self.submit("timed", METHOD)
        self.command("watch", run)
        first, *_, last = commit_times(self.folder / "runs" / run)
        return Measured(first - began, f"the last after {last - began:.1f} s")


def commit_times(run: Path) -> list[float]:
    """When each trained version of a run was stored, as `time.time` counts."""
    events = map(json.loads, (run / "journal.jsonl").read_text(encoding="utf-8").splitlines())
    return [event["wall"] for event in events if event["event"] == "committed" and event["version"]]


@contextmanager
def _sites(data: Set) -> Iterator[_Sites]:
    with tempfile.TemporaryDirectory(prefix="quorate-") as root, closing(_Sites(data, Path(root))) as sites:
        yield sites


def coordinator_ready(data: Set) -> Measured:
    with _sites(data) as sites:
        return once(sites.up)


def site_online(data: Set) -> Measured:
    """The time includes the `quorate site list` that shows it."""
    with _sites(data) as sites:
        sites.up()
        return once(sites.join_first_site)


def first_model(data: Set) -> Measured:
    with _sites(data) as sites:
        sites.up()
        sites.warm_up()
        return sites.timed_run()
