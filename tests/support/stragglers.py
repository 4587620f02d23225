"""Runs any method with its defaults at four sites and a pool, on the test clock. South is slow, dead or late."""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache
from math import inf
from pathlib import Path
from unittest.mock import patch

import torch
from torch.nn.functional import normalize

from quorate.api.functions import read
from quorate.compute.tensors import Tensors, unpack
from quorate.infra.plugins import load
from quorate.infra.queues.bus import POOL
from quorate.infra.runtime import Runtime
from quorate.learning.method import Method
from quorate.orchestrator.engine.effects import encoding
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.storage.lease import Lease
from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.base import Choice
from quorate.schemas.experiment import Data, Experiment
from quorate.schemas.run_records import Event
from quorate.workers.execution.worker import Worker
from quorate.workers.governance.kept_results import KeptResults
from tests.support.crashes import NEVER
from tests.support.embedded import Fuse, Fused
from tests.support.four_sites import FOUR
from tests.support.hospitals import Trouble
from tests.support.ticking import Crash, TickingBus, TickingSites, Work
from tests.support.toys import COLOURS, ToyBackbone, paint

METHODS = "quorate.learning.methods"
BACKBONE = "tests.support.stragglers:BothTowers"
SOUTH, OTHERS = "south", ("east", "north", "west")
FAST_S, SLOW_S = 2.0, 40.0
"""The seconds of a training task. Other tasks take no time."""
SHORT = 8
"""The versions of a shortened run."""
SPLIT = ("train",) * 5 + ("val",) * 4 + ("test",)
"""Of the images of each colour. Other labels leave it as it is."""
LATEST_S = 200.0
"""A late site comes when version 1 is committed, or else after so many seconds."""

TROUBLES: dict[str, Callable[[], Trouble]] = {
    "dead": lambda: Crash(SOUTH, "train", seconds=inf),
    "switched on": lambda: Trouble(SOUTH, "describe", seconds=LATEST_S),
    "encoding": lambda: Work(SOUTH, "encode", seconds=LATEST_S),
}


class BothTowers(ToyBackbone):
    """Suits every method, and encodes before the rounds."""

    is_slow = True

    def image_tower(self):
        tower = super().image_tower()
        tower.append(torch.nn.Linear(self.dim, self.dim, bias=False).requires_grad_(False))
        torch.nn.init.eye_(tower[-1].weight)
        return tower

    def embed(self, text):
        return torch.zeros(len(text.split()), self.dim)

    def encode_steered(self, texts, context):
        return 5 * normalize(self.encode_texts(texts), dim=1) * (1 + torch.tanh(context.sum(dim=0)))


@cache
def method_named(name: str) -> Method:
    return load(METHODS, Choice(name=name))


@dataclass
class SitesAndPool(TickingSites):
    def runtime(self, fuse=None):
        bus = BusWithPool(self, Fuse(NEVER))
        stream, blobs = Fused(bus.stream, bus.fuse), Fused(bus.blobs, bus.fuse)
        stream.read, stream.append, blobs.grant = bus.read, bus.append, bus.grant
        return Runtime(blobs, bus.state, stream, bus)


class BusWithPool(TickingBus):
    def _has_had_time(self, site, now):
        return self.federation.queues[site][0][0].kind != "train" or super()._has_had_time(site, now)

    def _worker(self, name):
        if name == POOL and name not in self.workers:
            cache = self.federation.root / "cache"
            self.workers[name] = Worker(name=name, stream=self.stream, state=self.state, cache=cache)
        return super()._worker(name)

    def backlog(self, site):
        return super().backlog(site or POOL)


@dataclass(frozen=True)
class Ran:
    """A run that has passed the audit. kept: the tensors that each site has of the last version."""

    experiment: Experiment
    outcome: Outcome
    kept: dict[str, Tensors]

    def events(self, *names: str) -> list[Event]:
        return [event for event in self.outcome.events if event.event in names]

    @property
    def seconds(self) -> float:
        return self.events("finished")[-1].at - self.events("asked")[0].at


@dataclass
class Trials:
    """Makes each run once. is_short: runs of a fixed length have SHORT versions, and `min_updates` in proportion."""

    root: Path
    is_short: bool
    done: dict[tuple[str, str, bool], Ran] = field(default_factory=dict)

    def __post_init__(self) -> None:
        paint(self.root / "images", domains=(*FOUR, "public"), per_class=len(SPLIT))

    def __call__(self, method: str, south: str, *, is_relabelled: bool = False) -> Ran:
        """south: `slow`, `awaited` (slow in synchronous rounds), or a key of TROUBLES."""
        key = method, south, is_relabelled
        if key not in self.done:
            self.done[key] = self._run(self.root / "-".join(map(str, key)), *key)
        return self.done[key]

    def _run(self, folder: Path, method: str, south: str, is_relabelled: bool) -> Ran:
        experiment = self._experiment(method, {"quorum": len(FOUR)} if south == "awaited" else {})
        folder.mkdir()
        sites = SitesAndPool(folder, self.root / "images", plugins=(BACKBONE,))
        sites.cache = None if south in ("switched on", "encoding") else self.root / "cache"
        sites.seconds = dict.fromkeys(FOUR, FAST_S) | ({SOUTH: SLOW_S} if south in ("slow", "awaited") else {})
        sites.troubles = [TROUBLES[south]()] if south in TROUBLES else []
        for site in FOUR:
            data = self._data(folder, site, experiment, shift=is_relabelled and site == SOUTH)
            sites.settings[site] = {"data": data}

        def come(event: Event) -> None:
            if south in ("switched on", "encoding") and (event.event, event.version) == ("committed", 1):
                sites.troubles[0].until = min(sites.troubles[0].until, sites.clock.now() + FAST_S)

        with patch.object(encoding, "TASKS", 1), patch.object(Lease, "renewal_due", lambda _: False):
            outcome = sites.run(experiment, watch=come)
        return Ran(plan(experiment).experiment, outcome, {site: _kept(folder / site, outcome) for site in FOUR})

    def _experiment(self, method: str, rounds: dict[str, int]) -> Experiment:
        traits = method_named(method).traits
        document = {"sites": FOUR, "model": BACKBONE, "method": method, "rounds": rounds}
        document |= {"objective": traits.objectives[0], "evaluate": {"alone": False, "every": 0}}
        if traits.needs_public:
            document["public"] = {"name": "folder", "params": {"root": str(self.root / "images" / "public")}}
        usual = plan(read(document, "r", {})).experiment.rounds
        if self.is_short and usual.versions > SHORT and not usual.tolerance:
            min_updates = max(1, usual.min_updates * SHORT // usual.versions)
            document["rounds"] = rounds | {"versions": SHORT, "min_updates": min_updates}
        return read(document, "r", {})

    def _data(self, folder: Path, site: str, experiment: Experiment, *, shift: bool) -> Data:
        """A table of the site's images. shift: each gets the label or caption of the next colour.

        Captions name a wrong colour anyway. Otherwise `cca` could not beat zero-shot, and would deliver that.
        """
        colours = sorted(COLOURS)
        has_captions = experiment.objective == "captions"
        rows = ["path,split,caption" if has_captions else "path,split,label"]
        for file in sorted((self.root / "images" / site).glob("*/*.png")):
            colour = colours[(colours.index(file.parent.name) + has_captions + shift) % len(colours)]
            text = f"{colour} {site} {file.stem}" if has_captions else colour
            rows.append(f"{file},{SPLIT[int(file.stem)]},{text}")
        (folder / f"{site}.csv").write_text("\n".join(rows) + "\n")
        return Data(name="csv", params={"file": str(folder / f"{site}.csv")})


def _kept(private: Path, outcome: Outcome) -> Tensors:
    files = KeptResults(private).read("r", outcome.report.version)
    return {name: tensor for file in files for name, tensor in unpack(file.read_bytes()).items()}
