"""How well the published versions of a masked run approximate one owner's update: docs/reference/rounds.md.

The attack gets the true values to choose its linear combination, so no real linear attack does better. The runs have
no opening round, because all masked rounds would then wait for the owner.
"""

import json
from collections.abc import Sequence
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import click
import torch

import quorate
from benchmarks import markdown
from benchmarks.photos.experiments import Changes
from benchmarks.photos.sets import split_copy, split_option
from benchmarks.stragglers.federation import sites_in
from quorate.compute.tensors import Tensors, flatten
from quorate.infra import logs
from quorate.learning.method import SOLVER, Client, Update
from quorate.learning.pipeline import encode_update

SLOW_S, GOES_AT_S = 6, 2.5
"""In simulated seconds, of which the other owners need one for a task."""


@click.command()
@click.argument("images", type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.argument("owner")
@click.option("--method", "methods", multiple=True, default=("fedclip", "fedavg"), help="May be repeated.")
@split_option
def main(images: Path, owner: str, methods: tuple[str, ...], split: bool) -> None:
    """IMAGES has the folders of four or more owners. OWNER is one of them, as a run names it."""
    logs.set_up_library()
    if split:
        images = split_copy(images)
    leaving = {"name": "sessions", "params": {"goes": {owner: GOES_AT_S}}}
    troubles: dict[str, Changes] = {
        "is in every sum": {"latency": {"name": "trace"}},
        "is slow": {"latency": {"name": "trace", "params": {"file": "trace.json"}}},
        "is fast beside two slow ones": {"latency": {"name": "trace", "params": {"file": "others.json"}}},
        "leaves": {"latency": {"name": "trace"}, "presence": leaving},
    }
    rows, site = [], owner.removesuffix("-0")
    with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
        Path("trace.json").write_text(json.dumps({owner: SLOW_S}), encoding="utf-8")
        others = [f"{other}-0" for other in sites_in(images) if other != site][:2]
        Path("others.json").write_text(json.dumps(dict.fromkeys(others, SLOW_S)), encoding="utf-8")
        for method in methods:
            experiment = quorate.init(images, method=method, verbose=False)
            experiment["model"] |= {"standardise": False}
            cosines = [best_cosine(experiment | {"simulate": trouble}, owner) for trouble in troubles.values()]
            rows.append([method, *(f"{cosine:.2f}" for cosine in cosines)])
    click.echo(markdown.table(["the owner", *troubles], rows))


def best_cosine(experiment: Changes, owner: str) -> float:
    """The highest cosine between an update of the owner and any combination of the versions that owners train."""
    changes: Changes = {"secure_aggregation": True, "use_all_labels": False, "evaluate": {"every": 0, "final": False}}
    changes["rounds"] = {"short_tasks": True, "grace_s": 0.1, "grace_factor": 1.0}  # as with sites
    with patch("quorate.workers.execution.client_tasks.encode_update", wraps=encode_update) as encoding:
        quorate.run(experiment | changes, verbose=False)
    return max(_cosines([call.args for call in encoding.call_args_list], owner))


def _cosines(sent: Sequence[tuple[Client, Update]], owner: str) -> list[float]:
    """For each update of the owner, that with the closest combination of the versions."""
    if owner not in (owners := {client.name for client, _ in sent}):
        raise click.UsageError(f"{owner} has sent no update; choose one of {', '.join(sorted(owners))}")
    versions = {(weights := _weights(client.incoming)).numpy().tobytes(): weights for client, _ in sent}
    updates = torch.stack([_weights(update.tensors) for client, update in sent if client.name == owner])
    updates = updates[updates.any(dim=1)]  # a round that only sums constants changes no weight
    basis = torch.linalg.qr(torch.stack(list(versions.values()), dim=1)).Q
    return list(map(float, (updates @ basis).norm(dim=1) / updates.norm(dim=1)))


def _weights(tensors: Tensors) -> torch.Tensor:
    return flatten({name: t for name, t in tensors.items() if name.endswith("weight") and not name.startswith(SOLVER)})


if __name__ == "__main__":
    main()
