"""Opacus on pooled features, in an environment of its own. Reads a file of `private.py`, and prints test accuracies.

Its learning rate and start are tuned for each set and epsilon at no cost to the budget, and it gets the least noise
that the exact accountant allows. Its features are not centred, and its clipping norm and number of steps are fixed.
"""

import json
import sys
import warnings
from importlib import import_module
from itertools import product
from math import sqrt
from statistics import fmean
from typing import Any

import torch
from torch import nn

STEPS, MOMENTUM, CLIP = 40, 0.9, 0.3
GRID = tuple(product((32, 64, 128, 256, 512, 1024), (0.0, 0.3, 1.0)))
"""Steps times learning rate times clipping norm times the run's noise; the weight of zero-shot at the start."""
TUNING_DRAWS, DRAWS = 2, 10


def main(data: dict[str, Any]) -> dict[str, dict[str, float]]:
    """For each epsilon the owners' mean test accuracy, and the chosen settings."""
    torch.manual_seed(0)
    found = {}
    for epsilon, noise in data["noise"].items():
        scores = {s: _accuracy(data, noise, s, [data["val"]], TUNING_DRAWS) for s in data.get("grid", GRID)}
        best = max(scores, key=scores.__getitem__)
        chosen = dict(zip(("opacus_distance", "opacus_prior"), best, strict=True))
        found[epsilon] = chosen | {"opacus": _accuracy(data, noise, best, data["test"], DRAWS)}
    return found


def _accuracy(data: dict[str, Any], noise: float, settings: tuple[float, ...], parts: list[Any], draws: int) -> float:
    heads = (_fit(data, noise, *settings) for _ in range(draws))
    return fmean(float(((x @ head.T).argmax(dim=1) == y).float().mean()) for head in heads for x, y in parts)


def _fit(data: dict[str, Any], noise: float, distance: float, prior: float) -> torch.Tensor:
    """Full batches. There is no bias: the features' common mean acts as one, and it would double each squared norm."""
    x, y = data["train"]
    head = nn.Linear(x.shape[1], len(data["zero_shot"]), bias=False)
    head.weight.data = prior * data["zero_shot"]
    plain = torch.optim.SGD(head.parameters(), lr=distance / (STEPS * CLIP * noise), momentum=MOMENTUM)
    model, optimiser, loss, _ = import_module("opacus").PrivacyEngine().make_private(
        module=head, optimizer=plain,
        criterion=nn.CrossEntropyLoss(), data_loader=torch.utils.data.DataLoader(x, batch_size=len(x)),
        noise_multiplier=noise * sqrt(STEPS), max_grad_norm=CLIP, poisson_sampling=False, grad_sample_mode="ghost",
    )  # fmt: skip
    for _ in range(STEPS):
        optimiser.zero_grad()
        loss(model(x), y).backward()
        optimiser.step()
    return head.weight.detach()


if __name__ == "__main__":
    warnings.simplefilter("ignore")
    print(json.dumps(main(torch.load(sys.argv[1]))))
