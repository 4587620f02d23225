"""The simulated clients in Quorate: `quorate_crowd.py ROUNDS WORKERS` prints when each round ended.

With 0 workers everything runs in one process.
"""

import hashlib
import json
import secrets
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import numpy as np
import torch
from PIL import Image

from benchmarks import process
from benchmarks.peers.crowd import ASKED, CLASSES, CLIENTS, DIM, EACH, data
from benchmarks.stack import stack
from quorate.data.images import Images
from quorate.infra import logs, settings
from quorate.infra.runtime import Runtime, connect
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.run import execute
from quorate.schemas.base import Frozen
from quorate.schemas.experiment import Experiment
from quorate.schemas.run_records import Event

DRAWN = 320
"""Files, which the clients share. Training does not become faster by that."""
TOGETHER, TOGETHER_ON_WORKERS = 250, 63
"""Clients in one task. With smaller tasks the orchestrator admits some updates while workers train the others."""
IMAGES = 53
"""Of a client, who trains on 60 % of them."""


class Clients:
    """Every client has some of the same grey pictures of DIM pixels."""

    class Params(Frozen):
        """No parameters."""

    def __init__(self, params: Params) -> None:
        self.params = params

    def images(self, cache: Path) -> Images:
        folder, (features, _) = cache / "peers-crowd", data(DRAWN // EACH)
        for i, row in enumerate(features.reshape(DRAWN, DIM)):
            if not (path := folder / f"{i}.png").exists():
                folder.mkdir(parents=True, exist_ok=True)
                part = folder / f"{secrets.token_hex(6)}.part"
                Image.fromarray(np.clip(128 + 900 * row, 0, 255).astype(np.uint8).reshape(-1, 32)).save(part, "png")
                part.replace(path)
        draw = np.random.default_rng(0)
        chosen = draw.integers(DRAWN, size=CLIENTS * IMAGES)
        return Images(
            paths=tuple(folder / f"{i}.png" for i in chosen),
            labels=chosen % CLASSES,
            domains=("all",) * len(chosen),
            classes=tuple(f"class {i}" for i in range(CLASSES)),
            clients=tuple(f"client-{i // IMAGES:04}" for i in range(len(chosen))),
            is_pinned=True,  # or the split would keep the copies of each file together
        )


class Pixels:
    """A backbone whose features are the pixels of a picture."""

    class Params(Frozen):
        """No parameters."""

    dim, scale = DIM, 10.0
    fingerprint = hashlib.sha256(b"benchmarks.peers.quorate_crowd:Pixels").hexdigest()

    def __init__(self, params: Frozen) -> None:
        self.params = params

    def preprocess(self, image: Image.Image) -> torch.Tensor:
        return torch.from_numpy(np.asarray(image.convert("L"), dtype=np.float32) / 127.5 - 1)[None]

    def encode_images(self, batch: torch.Tensor) -> torch.Tensor:
        return batch.reshape(len(batch), DIM)

    def encode_texts(self, texts: Sequence[str]) -> torch.Tensor:
        return torch.ones(len(texts), DIM)


def experiment(rounds: int, together: int = TOGETHER) -> Experiment:
    """Every client that is asked counts, in every version."""
    everyone = {"in_flight": ASKED, "quorum": ASKED, "floor": ASKED, "grace_s": 0, "max_staleness": 0}
    return Experiment.model_validate(
        {
            "name": "crowd",
            "data": {"name": f"{NAME}:Clients"},
            "model": {"backbone": {"name": f"{NAME}:Pixels"}},
            "method": {"name": "fedavg", "params": {"auto_steps": False}},  # plain SGD, as the other products take
            "rounds": {**everyone, "versions": rounds, "deadline_s": 600, "clients_per_task": together},
            "codec": {"name": "raw"},
            "evaluate": {"every": 0, "final": False},
        }
    )


NAME = "benchmarks.peers.quorate_crowd"


@contextmanager
def _runtime(workers: int) -> Iterator[Runtime]:
    """A folder as the object store, and so many worker processes."""
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
        if not workers:
            yield process.runtime(Path(folder), settings.read().cache)
            return
        with stack(workers) as found:
            yield connect(found.model_copy(update={"blobs": f"file:{folder}"}))


def main(rounds: int, workers: int) -> None:
    ends = []

    def watch(event: Event) -> None:
        if event.event == "committed":
            ends.append(event.wall)

    with _runtime(workers) as runtime:
        planned = plan(experiment(rounds, TOGETHER_ON_WORKERS if workers else TOGETHER))
        outcome = execute(planned, runtime, "crowd", watch)
    assert outcome.report.status == "finished"
    print(json.dumps(ends))


if __name__ == "__main__":
    logs.setup("error")
    main(int(sys.argv[1]), int(sys.argv[2]))
