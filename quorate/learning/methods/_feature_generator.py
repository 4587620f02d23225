"""A small conditional GAN that adds features of a client's rare classes."""

import torch
from torch import nn
from torch.nn import functional

from quorate.learning.layers import random_linear
from quorate.learning.method import Examples
from quorate.learning.optimiser import Adam
from quorate.learning.rare_classes import class_counts, rare_classes

NOISE, HIDDEN, BATCH, LR = 64, 64, 32, 5e-4
CANDIDATES = 4
"""Features that are generated for each one that is needed."""


class FeatureGenerator(nn.Module):
    """G(z, c): noise (B, 64) and the means of classes (B, D) -> features (B, D) around these means."""

    def __init__(self, dim: int, generator: torch.Generator) -> None:
        super().__init__()
        self.inner, self.outer = random_linear(NOISE + dim, HIDDEN, generator), random_linear(HIDDEN, dim, generator)

    def forward(self, noise: torch.Tensor, means: torch.Tensor) -> torch.Tensor:
        """Features in the unit of the means."""
        spread: torch.Tensor = self.outer(torch.relu(self.inner(torch.cat([noise, means], dim=1))))
        return means + spread


class Discriminator(nn.Module):
    """D(x, c): features (B, D) and the means of their classes (B, D) -> logits of being real (B,)."""

    def __init__(self, dim: int, generator: torch.Generator) -> None:
        super().__init__()
        self.inner, self.outer = random_linear(2 * dim, HIDDEN, generator), random_linear(HIDDEN, 1, generator)

    def forward(self, x: torch.Tensor, means: torch.Tensor) -> torch.Tensor:
        """How real these features look."""
        logits: torch.Tensor = self.outer(functional.leaky_relu(self.inner(torch.cat([x, means], dim=1)), 0.2))
        return logits[:, 0]


def unit(x: torch.Tensor) -> torch.Tensor:
    """The root mean square of all numbers, in which the networks measure features."""
    return x.square().mean().sqrt()


def class_means(examples: Examples, classes: int) -> torch.Tensor:
    """The mean feature of each class, float32 (K, D); 0 for those without examples."""
    x, y = examples.x.cpu(), examples.y.cpu()  # a GPU would add the rows in another order each time
    sums = x.new_zeros(classes, x.shape[1]).index_add_(0, y, x).to(examples.x.device)
    return sums / class_counts(examples.y, classes).clamp(min=1)[:, None].to(sums.device)


def train_generator(examples: Examples, classes: int, steps: int, generator: torch.Generator) -> FeatureGenerator:
    """Train G against D (Goodfellow et al., arXiv 1406.2661, with the loss -log D(G(z, c)) for G), in turns.

    The mean that goes with an example is that of the others of its class. It would otherwise contain the example, and
    the fewer a class has, the nearer they would seem to be to it. Classes with a single example are left out.
    """
    scale, counts = unit(examples.x), class_counts(examples.y, classes)
    x, own = examples.x / scale, counts.to(examples.x.device)[examples.y][:, None]
    others = (class_means(examples, classes)[examples.y] / scale * own - x) / (own - 1).clamp(min=1)
    several = torch.isin(torch.tensor(examples.y.tolist()), (counts > 1).nonzero()).nonzero()[:, 0]
    made = FeatureGenerator(x.shape[1], generator).to(x.device)
    judge = Discriminator(x.shape[1], generator).to(x.device)
    optimisers = [Adam(net.parameters(), lr=LR, betas=(0.5, 0.999)) for net in (made, judge)]
    for _ in range(steps if len(several) else 0):
        chosen = several[torch.randint(len(several), (BATCH,), generator=generator)]
        noise = torch.randn(BATCH, NOISE, generator=generator)
        means = others[chosen]
        fake = made(noise.to(x.device), means)
        real, false = judge(x[chosen], means), judge(fake.detach(), means)
        _step(optimisers[1], functional.softplus(-real).mean() + functional.softplus(false).mean())
        _step(optimisers[0], functional.softplus(-judge(fake, means)).mean())
    return made


def _step(optimiser: Adam, loss: torch.Tensor) -> None:
    optimiser.zero_grad()
    loss.backward()  # type: ignore[no-untyped-call]
    optimiser.step()


@torch.no_grad()
def complete(examples: Examples, means: torch.Tensor, share: float, made: FeatureGenerator,
             generator: torch.Generator) -> Examples:  # fmt: skip
    """The examples and generated ones, so that each rare class has `share` times as many as the most common one.

    Of four times as many as are needed, those are taken whose nearest mean is that of their own class; if they are too
    few, then those that miss it by the least.
    """
    counts, scale = class_counts(examples.y, len(means)), unit(examples.x)
    target = int(-(-share * counts.max() // 1))
    absent, parts = (counts == 0).to(means.device), [examples]
    for label in rare_classes(examples.y, share).tolist():
        needed = target - int(counts[label])
        noise = torch.randn(CANDIDATES * needed, NOISE, generator=generator).to(means.device)
        x = made(noise, (means[label] / scale).expand(len(noise), -1)) * scale
        distances = torch.cdist(x, means).masked_fill(absent, torch.inf)
        missed = distances[:, label] - distances.amin(dim=1)
        best = missed.argsort(stable=True)[:needed]
        parts.append(Examples(x[best], torch.full_like(best, label)))
    return Examples(torch.cat([p.x for p in parts]), torch.cat([p.y for p in parts]))
