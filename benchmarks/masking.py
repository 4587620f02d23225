"""`python -m benchmarks.masking`: bytes and seconds per update with secure aggregation and without it.

It prints a table. Both paths use the code of a run, from a trained update to the mean of all, in
turn. The key holder answers over HTTP on this machine. Training and the object store are left out.
"""

import tempfile
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import click
import torch

from benchmarks.machine import here
from benchmarks.markdown import place, table
from quorate.compute.tensors import Tensors, is_finite, keep_freed_memory, unpack
from quorate.infra import logs
from quorate.learning.pipeline import Label, write_update
from quorate.orchestrator.aggregators.mean import MeanFold
from quorate.orchestrator.privacy.budget import Budget
from quorate.orchestrator.privacy.key_holder import KeyHolder
from quorate.orchestrator.privacy.key_holder_server import KeyHolderServer
from quorate.orchestrator.privacy.mechanism import Mechanism
from quorate.schemas.base import digest
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import BlobRef, Ref, Task
from quorate.workers.privacy.protected_update import Protect

NUMBERS, REPETITIONS = 524_288, 5
PATHS: dict[str, dict[str, object]] = {
    "plain": {},
    "masked": {"secure_aggregation": True},
    "masked, noise by the server": {"secure_aggregation": True, "privacy": {"epsilon": 8}},
    "masked, noise by clients": {"secure_aggregation": True, "privacy": {"epsilon": 8, "noise_by": "clients"}},
}


@dataclass(frozen=True)
class Cost:
    """Per update. servers_s: orchestrator and key holder."""

    size: int
    client_s: float
    servers_s: float


def one_version(keys: dict[str, object], clients: int, key_holder: str) -> Cost:
    rounds = dict.fromkeys(("in_flight", "quorum", "floor"), clients)
    e = Experiment.model_validate({"name": "b", "sites": ["s"], "method": {"name": "fedavg"}, "rounds": rounds} | keys)
    mechanism = Mechanism(e, Budget.of(e.privacy) if e.privacy else None, "b", key_holder)
    update = {"w": 0.001 * torch.randn(NUMBERS)}
    began = time.perf_counter()
    blobs = {f"c{i:03}": _send(mechanism, f"c{i:03}", update) for i in range(clients)}
    sent = time.perf_counter()
    _aggregate(mechanism, blobs, update)
    return Cost(len(blobs["c000"]), (sent - began) / clients, (time.perf_counter() - sent) / clients)


def _send(mechanism: Mechanism, client: str, update: Tensors) -> bytes:
    if mechanism.experiment.is_protected:
        task = Task(
            run="b", task_id="t", kind="train", base=0, deadline_s=60, seed=0, protection=mechanism.protection({}),
            setting=Ref(blob=BlobRef(key="", sha256=digest(b""), size=0)),
        )  # fmt: skip
        update, _ = Protect(mechanism.experiment, task, client).on_client(update, {}, torch.Generator())
    blob = write_update(update, Label(client, 1.0, {}, None, 0))
    digest(blob)
    return blob


def _aggregate(mechanism: Mechanism, blobs: dict[str, bytes], form: Tensors) -> Tensors:
    admitted = []
    for client, blob in blobs.items():
        tensors = unpack(blob)
        assert digest(blob) and all(map(is_finite, tensors.values())) and not mechanism.rejection(client, "t", tensors)
        admitted.append((client, "t", tensors))
    if mechanism.experiment.is_protected:
        return mechanism.step(admitted, len(admitted), form, {})[0]
    fold = MeanFold()
    for client, _, tensors in admitted:
        fold.add(client, tensors, 1.0, 1.0)
    return fold.result()


def rows(clients: int, key_holder: str) -> list[list[str]]:
    turns = [{name: one_version(keys, clients, key_holder) for name, keys in PATHS.items()} for _ in range(REPETITIONS)]
    found = []
    for name in PATHS:
        seconds = median(t[name].client_s for t in turns), median(t[name].servers_s for t in turns)
        found.append([str(clients), name, f"{turns[0][name].size:,}", *(f"{1000 * s:.1f}" for s in seconds)])
    return found


@click.command(help=__doc__)
def main() -> None:
    logs.setup("warning")
    torch.set_num_threads(1)
    keep_freed_memory()
    where = here()
    with tempfile.TemporaryDirectory() as folder, KeyHolderServer(KeyHolder(Path(folder)), "127.0.0.1", 0) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        measured = [row for clients in (10, 100) for row in rows(clients, server.url)]
        server.shutdown()
    click.echo(table(["clients", "path", "bytes", "ms at the client", "ms at the servers"], measured))
    click.echo(place(where))


if __name__ == "__main__":
    main()
