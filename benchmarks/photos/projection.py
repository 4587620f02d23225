"""Whether the sums without an owner give away the constants that it sent in round 1: docs/reference/rounds.md.

If the rows of an update are weighted sums of features, the sums without one owner span the others' features. A
projection then takes the others out of the first sum. Each cell has two figures:

- The cosine between the estimate and the owner's mean feature, both without the mean of all images. 1 is exact.
- What the projection leaves of the others' summed features, divided by what it leaves of the owner's. At 0, the part
  of the owner's mean feature outside the others' span is known exactly.

The truth chooses the damping and the rank, which favours the attack. It tries nothing nonlinear.
"""

import json
import shutil
from collections.abc import Iterator
from contextlib import chdir
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import click
import torch
from torch.nn import functional

import quorate
from benchmarks import markdown
from benchmarks.photos.experiments import Changes
from benchmarks.photos.sets import split_copy, split_option
from quorate.compute.tensors import Tensors
from quorate.data.encoding.half_features import dense
from quorate.infra import logs
from quorate.learning.linear import frozen_probe
from quorate.learning.method import INNER, Client, Update, added
from quorate.learning.methods._narrow_gate import standardised
from quorate.learning.pipeline import encode_update
from quorate.learning.standardised import EMBEDDING_SHARE, Standardiser
from quorate.learning.unit_length import unit_parts
from quorate.orchestrator.engine.effects.running_sum import RunningSum

SGD = {"optimiser": "sgd", "lr": 0.025, "weight_decay": 0}
CASES: dict[str, tuple[str, Changes]] = {
    "logistic": ("logistic", {}),
    "fedclip": ("fedclip", {}),
    "lora": ("lora", {}),
    "fedavg": ("fedavg", {}),
    "fedavg-sgd": ("fedavg", SGD | {"lr": 0.001}),
    "fedavg-adam": ("fedavg", {"optimiser": "adamw"}),
    "fedavg-gate": ("fedavg", {"adapter": "gate"}),
    "fedavg-gate-sgd": ("fedavg", {"adapter": "gate", **SGD}),
}
MASKED = ("fedclip", "lora")
"""The other cases add plain updates, which shows what their sums reveal if rounds do not wait for the owner."""
TROUBLES = ("is in every sum", "is slow", "dies after round 1")
SLOW_S, GOES_AT_S = 20, 1.5
"""In simulated seconds, of which the other owners need one for a task."""


@dataclass(frozen=True)
class Seen:
    """rows: of the later sums. own, others: the true features. All have a last column for the number of images.

    has_gram: the first sum has all second moments, and not only the squares.
    """

    rows: torch.Tensor
    own: torch.Tensor
    others: torch.Tensor
    has_gram: bool


@click.command()
@click.argument("images", type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.argument("owner")
@click.option("--case", "cases", multiple=True, type=click.Choice(list(CASES)), help="May be repeated.")
@click.option("--per-class", type=click.IntRange(min=1), help="Each owner keeps only so many images of a class.")
@click.option("--backbone", help="As for `quorate init`. Without it, `lora` tunes `small`.")
@click.option("--masks/--no-masks", default=None, help="By default, only `fedclip` and `lora` run with masks.")
@split_option
def main(
    images: Path,
    owner: str,
    *,
    cases: tuple[str, ...],
    per_class: int | None,
    backbone: str | None,
    masks: bool | None,
    split: bool,
) -> None:
    """IMAGES has the folders of four or more owners. OWNER is one of them, as a run names it."""
    logs.set_up_library()
    images, rows = split_copy(images) if split else images, []
    with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
        images = _thinned(images, per_class, Path(folder, "images"))
        for case in cases or CASES:
            experiment = _experiment(images, case, backbone, has_masks=case in MASKED if masks is None else masks)
            found = (attack(observe(experiment, owner, trouble)) for trouble in TROUBLES)
            rows.append([case, *(f"{cosine:.2f}, {residue:.3f}" for cosine, residue in found)])
            click.echo(" | ".join(rows[-1]), err=True)
    click.echo(markdown.table(["the owner", *TROUBLES], rows))


def _thinned(images: Path, per_class: int | None, to: Path) -> Path:
    for folder in images.glob("*/*/"):
        copy = to / folder.relative_to(images)
        copy.mkdir(parents=True)
        for file in sorted(folder.iterdir())[:per_class]:
            shutil.copy(file, copy)
    return to


def _experiment(images: Path, case: str, backbone: str | None, *, has_masks: bool) -> Changes:
    method, params = CASES[case]
    backbone = backbone or ("small" if method == "lora" else None)
    written = quorate.init(images, method=method, backbone=backbone, verbose=False)
    return written | {"method": {"name": method, "params": params}, "secure_aggregation": has_masks}


def observe(experiment: Changes, owner: str, trouble: str) -> Seen:
    """Simulate a run in the current folder. Take the sums without the owner, or all if it is in every sum."""
    with (
        patch("quorate.workers.execution.client_tasks.encode_update", wraps=encode_update) as encoding,
        patch.object(RunningSum, "add", autospec=True, side_effect=RunningSum.add) as adding,
    ):
        quorate.run(experiment | _simulation(owner, trouble), verbose=False)
    sent = [call.args for call in encoding.call_args_list]
    absent = None if trouble == TROUBLES[0] else owner
    if experiment["secure_aggregation"]:
        later = [call.args[1:] for call in adding.call_args_list[1:]]
        sums = [total for total, counted in later if all(update.client != absent for update in counted)]
    else:
        sums = _plain_sums(sent, absent)
    if not sums:
        raise click.ClickException(f"no sum lacks {owner}; --no-masks shows what such sums would reveal")
    return _seen([client for client, _ in sent], sums, owner)


def _simulation(owner: str, trouble: str) -> Changes:
    Path("trace.json").write_text(json.dumps({owner: SLOW_S if trouble == TROUBLES[1] else 1}), encoding="utf-8")
    simulate: Changes = {"latency": {"name": "trace", "params": {"file": "trace.json"}}}
    if trouble == TROUBLES[2]:
        simulate["presence"] = {"name": "sessions", "params": {"goes": {owner: GOES_AT_S}}}
    return {"simulate": simulate, "evaluate": {"every": 0, "final": False, "alone": False, "personal": False}}


def _plain_sums(sent: list[tuple[Client, Update]], absent: str | None) -> list[Tensors]:
    """Add the updates of each round after the first, without those of one owner."""
    sums: dict[int, Tensors] = {}
    for client, update in sent:
        if client.base and client.name != absent:
            sums[client.base] = added(sums.get(client.base, {}), update.tensors)
    return list(sums.values())


def _seen(clients: list[Client], sums: list[Tensors], owner: str) -> Seen:
    features = {client.name: _features(client) for client in clients if not client.base}
    if owner not in features:
        raise click.UsageError(f"{owner} has sent no constants; choose one of {', '.join(sorted(features))}")
    last = max(clients, key=lambda client: client.base)
    method = last.setting.experiment.method.name
    rows_of = {"logistic": _logistic_rows, "fedclip": _narrow_rows, "lora": _lora_rows}.get(method, _opening_rows)
    rows = torch.cat([part.double() for total in sums for part in rows_of(total, last)])
    own = features.pop(owner)
    return Seen(rows, own, torch.cat(list(features.values())), has_gram=method in ("logistic", "lora"))


def _features(client: Client) -> torch.Tensor:
    """Those whose moments the owner has sent. Of `logistic` and `lora`, only the embedding is attacked."""
    setting, x = client.setting, dense((client.frozen or client.train).x)
    if setting.experiment.model.standardise:
        x = frozen_probe.inputs(x, setting.dim)
    else:
        inner = setting.statistics if setting.experiment.method.name == "fedclip" else ()
        x = unit_parts(x, [setting.dim, *inner])
    return functional.pad(x.double(), (0, 1), value=1)


def _logistic_rows(total: Tensors, client: Client) -> Iterator[torch.Tensor]:
    yield total["products"].flatten(0, 1)


def _narrow_rows(total: Tensors, client: Client) -> Iterator[torch.Tensor]:
    """The hidden layers of the owners' gate and of its folds."""
    setting = client.setting
    prefix = INNER if setting.statistics else ""
    mean, deviation = client.incoming[prefix + "mean"], client.incoming[prefix + "deviation"]
    factor = standardised(mean + 1, mean, deviation, [setting.dim, *setting.statistics])
    for name, weight in total.items():
        if name.endswith("hidden.weight") and prefix in name:
            yield _uncentred(weight / factor, total[name.replace("weight", "bias")], mean)


def _opening_rows(total: Tensors, client: Client) -> Iterator[torch.Tensor]:
    """The first layer. It reads the embedding both plain and centred, and the difference counts the images."""
    dim, standardiser = client.setting.dim, Standardiser(client.setting, client.incoming)
    weight = total["hidden.weight" if "hidden.weight" in total else "weight"].double()
    centred, mean = weight[:, dim:] / standardiser.factor, standardiser.mean.double()
    difference = weight[:, :dim] / EMBEDDING_SHARE - centred[:, :dim]
    yield _uncentred(centred, difference @ mean[:dim] / mean[:dim].square().sum(), mean)


def _lora_rows(total: Tensors, client: Client) -> Iterator[torch.Tensor]:
    """The rows and columns of the head and the low-rank matrices that are as long as the embedding."""
    matrices = [tensor for tensor in total.values() if tensor.dim() == 2]
    for matrix in (*matrices, *(matrix.T for matrix in matrices)):
        if matrix.shape[1] == client.setting.dim:
            yield functional.pad(matrix, (0, 1))


def _uncentred(rows: torch.Tensor, counts: torch.Tensor, mean: torch.Tensor) -> torch.Tensor:
    return torch.column_stack([rows + counts[:, None] * mean, counts])


def attack(seen: Seen) -> tuple[float, float]:
    """Return both figures of a cell. Late rows are short, so it also tries rows of equal length."""
    plain = Projection(seen)
    lengths = plain.whitened(seen.rows).norm(dim=1, keepdim=True).clamp(min=1e-12)
    both = plain, Projection(replace(seen, rows=seen.rows / lengths))
    return max(one.best_cosine() for one in both), min(one.least_residue() for one in both)


class Projection:
    """The span of the rows, after whitening by the moments of the first sum."""

    def __init__(self, seen: Seen) -> None:
        self.seen, pooled = seen, torch.cat([seen.own, seen.others])
        self.mean, self.deviation = pooled.mean(dim=0), pooled.std(dim=0).clamp(min=1e-6)
        self.white: torch.Tensor | None = None
        if seen.has_gram:  # the inverse of the features whitens like that of their moments, up to a rotation
            self.white = torch.linalg.pinv(pooled[:, :-1], rtol=1e-6)
        left, self.strengths, self.axes = torch.linalg.svd(self.whitened(seen.rows), full_matrices=False)
        self.unwhitened = (self.strengths[:, None] * self.axes) @ pooled if seen.has_gram else left.T @ seen.rows

    def best_cosine(self) -> float:
        """Estimate the others' mean by a damped projection of the first sum. The owner's lies opposite."""
        dampings = self.strengths[0] ** 2 * torch.logspace(-14, 2, 33)[:, None]
        total = self.axes @ self.whitened(self.mean[None])[0]
        others = (total * self.strengths / (self.strengths**2 + dampings)) @ self.unwhitened
        estimates = self.mean - others / others[:, -1:]
        return float(functional.cosine_similarity(estimates, self.seen.own.mean(dim=0) - self.mean).max())

    def least_residue(self) -> float:
        """What is left of the others, relative to the owner, after the best number of axes is projected out."""
        return float((self._left(self.seen.others) / self._left(self.seen.own)).min())

    def _left(self, features: torch.Tensor) -> torch.Tensor:
        """The length of their sum without the first axis, without the first two, and so on."""
        total = self.whitened(features).sum(dim=0)
        axes = self.axes[: len(self.seen.others)]  # the others span no more
        lengths: torch.Tensor = (total - ((axes @ total)[:, None] * axes).cumsum(dim=0)).norm(dim=1)
        return lengths

    def whitened(self, rows: torch.Tensor) -> torch.Tensor:
        """If the first sum has only the squares, the rows are standardised."""
        if self.white is not None:
            return rows[:, :-1] @ self.white
        scaled = (rows - rows[:, -1:] * self.mean) / (self.deviation * len(self.mean) ** 0.5)
        return torch.column_stack([scaled[:, :-1], rows[:, -1]])


if __name__ == "__main__":
    main()
