"""What mixing in zero-shot gives a new owner: `python -m benchmarks.new_owner SET...`.

A set has a folder for each owner. Each is held out in turn, and the others train with what `quorate init` writes.
The figures are balanced accuracies in percent, as means over the owners.

`fedclip` gets three quarters of zero-shot. That share was chosen on blood-cells, cracks and PACS: for each of their ten
owners, validation among the others preferred it to a half.

On solar-cells, zero-shot is at chance level and would cost ten points, so the run leaves it out. No other set has
confirmed that rule.
"""

import contextlib
from dataclasses import dataclass, replace
from itertools import product
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory

import click
import torch

import quorate
from benchmarks.photos.baselines import owners_in
from quorate.api.functions import read
from quorate.cli.app import program
from quorate.data.images import Images
from quorate.infra import settings
from quorate.learning.inference.adapter_file import Adapter, of_group, read_adapter
from quorate.learning.inference.classifier import classifier
from quorate.schemas.messages import VISITORS
from quorate.schemas.report import Accuracies

METHODS = ("fedclip", "logistic")


@dataclass(frozen=True)
class HeldOutRun:
    """A run without one owner. scores: those of its report. visitors: its model for visitors. images: that owner's."""

    scores: Accuracies
    visitors: Adapter
    images: Images

    def right(self, share: float) -> torch.Tensor:
        """For each image 1 if the model is right with this share of zero-shot, else 0."""
        facts = self.visitors.facts.model_copy(update={"zero_shot_share": share})
        model = classifier(replace(self.visitors, facts=facts), settings.read().cache)
        found: torch.Tensor = model.module(model._image_features.images(self.images.paths).features)
        labels = [facts.classes.index(self.images.classes[label]) for label in self.images.labels]
        return (found.argmax(dim=1) == torch.tensor(labels)).float()

    def balanced_accuracy(self, share: float) -> float:
        """The mean of `right` over the classes."""
        right, labels = self.right(share), torch.tensor(self.images.labels)
        return fmean(float(right[labels == label].mean()) for label in set(labels.tolist()))


def run_without(owner: str, root: Path, method: str, backbone: str | None = None) -> HeldOutRun:
    """Run what `init` writes, but hold the owner out. Skips the baselines, which do not change the model."""
    values = quorate.init(root, method=method, backbone=backbone, verbose=False)
    values["data"]["hold_out"], values["evaluate"] = [owner], {"every": 0, "alone": False}
    (held_out,) = owners_in(read(values, None, {}), settings.read().cache).held_out.values()
    with TemporaryDirectory(prefix="quorate-bench-") as folder, contextlib.chdir(folder):
        result = quorate.run(values, verbose=False)
        adapter = read_adapter(result.adapter_file)
        visitors = of_group(adapter, VISITORS if adapter.facts.has_visitors else None)
        return HeldOutRun(result.details.accuracy, visitors, held_out.images)


def _owners(root: Path) -> list[str]:
    return sorted(path.name for path in root.iterdir() if path.is_dir())


@click.command("new_owner", help=__doc__)
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, file_okay=False, path_type=Path))
def main(sets: tuple[Path, ...]) -> None:
    click.echo("| set | method | zero-shot | the model alone | half of each | delivered |\n|---|---|---|---|---|---|")
    for root, method in product(sets, METHODS):
        runs = [run_without(owner, root, method) for owner in _owners(root)]
        each = [map(run.balanced_accuracy, (1.0, 0.0, 0.5, run.visitors.facts.zero_shot_share)) for run in runs]
        cells = (f"{100 * fmean(column):.1f}" for column in zip(*each, strict=True))
        click.echo(f"| `{root.name}` | `{method}` | {' | '.join(cells)} |")


if __name__ == "__main__":
    program(main)
