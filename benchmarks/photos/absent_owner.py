"""How well the published versions of a masked run approximate one owner's update: docs/masked-rounds.md.

A second table says what the two sums of constants reveal of a late site, if the run starts anew for it.
The attack gets the true values to choose its linear combination, so no real linear attack does better.
"""

import json
from collections.abc import Sequence
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import click
import numpy as np
import torch
from torch.nn import functional

import quorate
from benchmarks import markdown
from benchmarks.photos.experiments import Changes
from benchmarks.photos.late_site import run_sites
from benchmarks.photos.sets import split_copy, split_option
from benchmarks.stragglers.federation import sites_in
from quorate.compute.tensors import Tensors, flatten
from quorate.data.encoding.half_features import dense
from quorate.infra import logs, settings
from quorate.learning.linear import admm, frozen_probe
from quorate.learning.method import SOLVER, Client, Examples, Update
from quorate.learning.pipeline import encode_update
from quorate.schemas.earlier_defaults import NEWEST_DEFAULTS
from quorate.workers.execution.halves import Halves, halves_of

SLOW_S, GOES_AT_S = 6, 2.5
"""In simulated seconds, of which the other owners need one for a task."""
SECRETS = 20
"""The figures of the constants are means over the halves of so many secrets."""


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
            experiment = quorate.init(images, method=method, defaults=NEWEST_DEFAULTS, verbose=False)
            cosines = [best_cosine(experiment | {"simulate": trouble}, owner) for trouble in troubles.values()]
            rows.append([method, *(f"{cosine:.2f}" for cosine in cosines), *_late_cells(images, method, site)])
    click.echo(markdown.table(["the owner", *troubles, "is late: first update", "any update"], rows))
    heads = ["of a late site", "second sum alone", "both sums", "without halves"]
    click.echo(markdown.table(heads, _late_rows(images, site)))


def best_cosine(experiment: Changes, owner: str) -> float:
    """The highest cosine between an update of the owner and any combination of the versions that owners train."""
    changes: Changes = {"secure_aggregation": True, "use_all_labels": False, "evaluate": {"every": 0, "final": False}}
    changes["rounds"] = {"short_tasks": True, "grace_s": 0.1, "grace_factor": 1.0}  # as with sites
    with patch("quorate.workers.execution.client_tasks.encode_update", wraps=encode_update) as encoding:
        quorate.run(experiment | changes, verbose=False)
    return max(_cosines([call.args for call in encoding.call_args_list], owner))


def _late_cells(images: Path, method: str, late: str) -> list[str]:
    """The cosine of a late site's first update, and the highest of any."""
    trial = run_sites(images, method, late, use_all_labels=False)
    cosines = _cosines(trial.sent, late)
    return [f"{cosine:.2f}" if trial.early else "the start waits" for cosine in (cosines[0], max(cosines))]


def _cosines(sent: Sequence[tuple[Client, Update]], owner: str) -> list[float]:
    """For each update of the owner, that with the closest combination of the versions."""
    if owner not in (owners := {client.name for client, _ in sent}):
        raise click.UsageError(f"{owner} has sent no update; choose one of {', '.join(sorted(owners))}")
    versions = {(weights := _weights(client.incoming)).numpy().tobytes(): weights for client, _ in sent}
    updates = torch.stack([_weights(update.tensors) for client, update in sent if client.name == owner])
    basis = torch.linalg.qr(torch.stack(list(versions.values()), dim=1)).Q
    return list(map(float, (updates @ basis).norm(dim=1) / updates.norm(dim=1)))


def _weights(tensors: Tensors) -> torch.Tensor:
    return flatten({name: t for name, t in tensors.items() if name.endswith("weight") and not name.startswith(SOLVER)})


def _late_rows(images: Path, late: str) -> list[list[str]]:
    """What the coordinator learns if the first sum is missing, has the secret halves, or has all ready images."""
    with patch("quorate.workers.execution.client_tasks.halves_of", wraps=halves_of) as halving:
        trial = run_sites(images, "logistic", late, rounds={"versions": 2})
    if not trial.early:
        raise click.ClickException("the other sites have too few images for two secret halves")
    clients = {client.name: client for client, _ in trial.sent}  # the last of each, which has all its images
    ready = {call.args[0].name: call.args[0] for call in halving.call_args_list}
    sums, cache, figures = Constants([clients[name] for name in (*ready, late)]), settings.read().cache, []
    for secret in range(SECRETS):
        halves = {name: Halves.of(owner, f"{secret} {name}".encode(), cache) for name, owner in ready.items()}
        used = [np.isin(owner.parts.train, halves[name].used.parts.train) for name, owner in ready.items()]
        is_used = torch.from_numpy(np.concatenate([*used, np.zeros(len(clients[late].train), dtype=bool)]))
        figures.append([sums.revealed(first, is_used) for first in (None, is_used, ~sums.is_late)])
    columns = list(zip(*figures, strict=True))
    return [[name, *(f"{np.mean([one[name] for one in c]):.2f}" for c in columns)] for name in figures[0][0]]


class Constants:
    """The sums over any of the images of some clients, of which the last is late.

    A sum is a weight for each image. `kernels` gives the inner products of two sums, after the mean of all images has
    been subtracted from features and labels. Without that, the sums of all owners would look alike.
    """

    def __init__(self, clients: Sequence[Client]) -> None:
        setting = clients[0].setting
        x, y = torch.cat([dense(c.train.x) for c in clients]), torch.cat([c.train.y for c in clients])
        self.is_late = torch.arange(len(y)) >= len(y) - len(clients[-1].train)
        self.labels = functional.one_hot(y).double()
        chunks = [rows for rows, _ in admm.chunks(Examples(x, y), (setting.dim, *setting.statistics))]
        self.parts = [torch.cat(part).double() for part in zip(*chunks, strict=True)]
        products = torch.stack([_centred_products(part) for part in self.parts])
        of_lora = _centred_products(frozen_probe.inputs(x, setting.dim).double())
        self.kernels = {
            "class shares, cosine": _centred_products(self.labels),
            "mean feature, cosine": products.sum(dim=0),
            "class sums, cosine": products.sum(dim=0) * (self.labels @ self.labels.T),
            "second moments, cosine": products.square().sum(dim=0),
            "second moments of `lora`, cosine": of_lora.square(),
        }

    def revealed(self, first: torch.Tensor | None, is_used: torch.Tensor) -> dict[str, float]:
        """first: which images are in the first sum, if there is one. is_used: which are in the secret halves."""
        late, everything = self.is_late.double(), torch.ones(len(self.is_late), dtype=torch.float64)
        known = everything if first is None else first.double()
        estimate = everything - known * (1 - late).sum() / known.sum()  # the run knows each owner's number of images
        sums = torch.stack([known, everything], dim=1)
        spans = (z.mean(dim=0, keepdim=True) if first is None else z[first] for z in self.parts)
        outside = torch.stack(list(map(_outside, self.parts, spans))).sum(dim=0)
        auc = float((outside[self.is_late, None] > outside[~(self.is_late | is_used)]).double().mean())
        return {name: _closest(kernel, sums, late) for name, kernel in self.kernels.items()} | {
            "class counts, error in images": float(((estimate - late) @ self.labels).abs().mean()),
            "its images among the spared ones, AUC": max(auc, 1 - auc),
        }


def _centred_products(rows: torch.Tensor) -> torch.Tensor:
    centred = rows - rows.mean(dim=0)
    return centred @ centred.T


def _closest(kernel: torch.Tensor, sums: torch.Tensor, wanted: torch.Tensor) -> float:
    """The cosine between a sum (N,) and the closest combination of some others (N, S)."""
    products = sums.T @ kernel @ wanted
    explained = products @ torch.linalg.pinv(sums.T @ kernel @ sums, atol=1e-6, rtol=1e-9) @ products
    return float((explained / (wanted @ kernel @ wanted)).sqrt())


def _outside(rows: torch.Tensor, spanning: torch.Tensor) -> torch.Tensor:
    """The squared length of each row outside the span of some others."""
    basis: torch.Tensor = torch.linalg.qr(spanning.T).Q
    return rows.square().sum(dim=1) - (rows @ basis).square().sum(dim=1)


if __name__ == "__main__":
    main()
