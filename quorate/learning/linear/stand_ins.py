"""Features that stand in for the classes of an earlier model, if the data of a run with `start_from` lack them.

They are drawn around an estimate of each such class's mean, with the covariance of the run's own images. The server
trains on them like one more client. They stay among its tensors, so no adapter and no task holds them.

The means come from the sums of the earlier `logistic` run if the store has them. Otherwise they are guessed from its
head. Only classes without any image then get stand-ins, and new classes are found less often, especially a single one.
"""

from collections.abc import Sequence

import torch
from torch.nn import functional

from quorate.compute.tensors import Tensors, omit
from quorate.learning.linear import admm, class_means
from quorate.learning.linear.folds import DELIVERED_ONLY, NO_FOLD
from quorate.learning.method import Examples
from quorate.learning.methods._moments import mean_and_covariance

EARLIER_COUNTS, EARLIER_MEANS = "earlier.counts", "earlier.means"
"""Server tensors. The earlier model's images of each class (K,), or 1 if it only is known to have had the class. The
means of these classes (K, the widths of the first parts), if they are known."""

GUESSED_MEANS = "earlier.guessed_means"
"""Takes the place of EARLIER_MEANS if there is only the earlier head."""

OWN = "stand_ins."
"""How the names of the server tensors with the stand-ins, their targets and their products begin."""
FEATURES, LABELS = OWN + "features", OWN + "labels"

SCARCE = 0.25
"""A class gets stand-ins with less than this share of both its earlier images and those of the run's average class."""

PER_CLASS, MOST = 128, 2048
"""Stand-ins of one class, and the most of all. Weights make each class count like the run's average class."""

OTHER_VARIANCE = 0.5
"""Noise in all directions, as a share of the total variance: other classes also vary where the run's images do not."""

FAR, FAR_VARIANCE = 16, 3.0
"""How many further stand-ins lie far from the run's images if the means are guessed, and their total variance."""


def lacking(server: Tensors, counts: torch.Tensor) -> torch.Tensor:
    """Of each class, whether it needs stand-ins. counts: the images that the run has counted so far."""
    earlier = server.get(EARLIER_COUNTS, torch.zeros_like(counts))
    return counts < SCARCE * earlier.clamp(max=_average(counts))


def counted(server: Tensors, counts: torch.Tensor) -> torch.Tensor:
    """The images of each class, with what the stand-ins count for."""
    return counts + _average(counts) * lacking(server, counts)


def drawn(server: Tensors, counts: torch.Tensor, grams: admm.Parts, starts: Sequence[admm.Parts]) -> Tensors:
    """The server's tensors with stand-ins for exactly the classes that need them. starts: the heads of version 0."""
    classes = lacking(server, counts).nonzero()[:, 0]
    if LABELS in server and torch.equal(torch.unique(server[LABELS].long()), classes):
        return server
    server = omit(server, OWN)
    if not len(classes):
        return server
    pairs = max(1, min(PER_CLASS, MOST // len(classes)) // 2)
    labels = classes.repeat_interleave(2 * pairs)
    if EARLIER_MEANS in server:
        return server | {FEATURES: _around(server[EARLIER_MEANS][labels], grams), LABELS: labels.float()}
    means = _guessed_means(server[EARLIER_COUNTS] > 0, grams, starts)
    far = _far(grams, starts[0][0], classes)
    features, labels = torch.cat([_around(means[labels], grams), far.x]), torch.cat([labels, far.y])
    return server | {GUESSED_MEANS: means, FEATURES: features, LABELS: labels.float()}


def advanced(
    server: Tensors, counts: torch.Tensor, solver: admm.Solver, heads: admm.Parts, weights: torch.Tensor
) -> Tensors:
    """The server's tensors after a step of the stand-ins' targets. weights: of each class in the loss."""
    if LABELS not in server:
        return server
    examples, names = _examples(server), solver.names(admm.TARGETS)
    weights = weights * _average(counts) * len(torch.unique(examples.y)) / len(examples)
    kept = {name: server[OWN + name] for name in names if OWN + name in server}
    # The mean of a class comes from all its earlier images. If some are still there, the folds test on them.
    folds = torch.where(counts[examples.y] > 0, DELIVERED_ONLY, NO_FOLD) if solver.models > 1 else None
    step = solver.advance(heads, examples, torch.arange(len(examples)), weights, kept, folds=folds)
    products = {name: change.double() + server.get(OWN + name, 0.0) for name, change in step.products.items()}
    return server | {OWN + name: tensor for name, tensor in (step.targets | products).items()}


def included(server: Tensors, grams: admm.Parts) -> tuple[Tensors, admm.Parts]:
    """The sums and each part's Z^T Z, over the clients' images and the stand-ins."""
    if LABELS not in server:
        return server, grams
    sums = server | {name: t + server[OWN + name] for name, t in server.items() if OWN + name in server}
    for rows, _ in admm.chunks(_examples(server), [len(gram) - 1 for gram in grams]):
        grams = [gram + z.double().T @ z.double() for gram, z in zip(grams, rows, strict=True)]
    return sums, grams


def are_guessed(server: Tensors) -> bool:
    """Whether there are stand-ins, and their means rest on a guess."""
    return LABELS in server and GUESSED_MEANS in server


def cautious(sums: Tensors, solver: admm.Solver) -> Tensors:
    """The sums with scores by which only the strongest penalty can win, if the stand-ins rest on a guess.

    Weaker ones learn the errors of the guess, and no validation image shows that.
    """
    if not are_guessed(sums):
        return sums
    strongest = max((penalty.plain, prior) for penalty, prior in solver.grid)
    is_other = torch.tensor([(penalty.plain, prior) != strongest for penalty, prior in solver.grid * solver.models])
    return sums | {solver.scores: sums[solver.scores].masked_fill(is_other, torch.inf)}


def memory(server: Tensors, counts: torch.Tensor, means: torch.Tensor) -> Tensors:
    """What a later run starts with. counts, means: of this run's images. Classes with stand-ins keep their means."""
    if LABELS in server:
        earlier = server[EARLIER_MEANS if EARLIER_MEANS in server else GUESSED_MEANS][:, : means.shape[1]]
        means = torch.where(lacking(server, counts)[:, None], earlier, means[:, : earlier.shape[1]])
    return {EARLIER_COUNTS: counted(server, counts), EARLIER_MEANS: means}


def placed(earlier: Tensors, places: Sequence[int | None], classes: int) -> Tensors:
    """The tensors of `memory` with a row for each class of a new run. Classes with the same place are merged.

    places: of the earlier classes among those of the run; None for one that is dropped.
    """
    kept = [row for row, place in enumerate(places) if place is not None]
    index, counts = torch.tensor([places[row] for row in kept], dtype=torch.int64), earlier[EARLIER_COUNTS][kept]
    found = {EARLIER_COUNTS: counts.new_zeros(classes).index_add(0, index, counts)}
    if EARLIER_MEANS in earlier:
        means, shares = earlier[EARLIER_MEANS][kept], (counts / found[EARLIER_COUNTS][index]).nan_to_num(1.0)
        weighted = shares.to(means.dtype)[:, None] * means
        found[EARLIER_MEANS] = means.new_zeros(classes, means.shape[1]).index_add(0, index, weighted)
    return found


def _average(counts: torch.Tensor) -> float:
    return float(counts.sum() / counts.count_nonzero().clamp(min=1))


def _examples(server: Tensors) -> Examples:
    return Examples(server[FEATURES], server[LABELS].long())


def _guessed_means(is_known: torch.Tensor, grams: admm.Parts, starts: Sequence[admm.Parts]) -> torch.Tensor:
    known = class_means.from_other_images([[part[is_known] for part in parts] for parts in starts], grams)
    means = known.new_zeros(len(is_known), known.shape[1])
    means[is_known] = known
    return means


def _around(means: torch.Tensor, grams: admm.Parts) -> torch.Tensor:
    """A feature for each row, in pairs with opposite noise. Parts that the means lack get the run's own mean."""
    generator, parts, start = torch.Generator().manual_seed(0), [], 0
    for gram in grams:
        mean, covariance = mean_and_covariance(gram)
        covariance.diagonal().add_(OTHER_VARIANCE * covariance.diagonal().mean().clamp(min=0) + 2 * admm.ROUNDING)
        noise = torch.randn(len(means) // 2, len(mean), generator=generator, dtype=mean.dtype)
        noise = noise @ torch.linalg.cholesky_ex(covariance).L.T
        centres = means[:, start : start + len(mean)] if start < means.shape[1] else mean
        parts.append(centres + torch.stack([noise, -noise], dim=1).flatten(0, 1))
        start += len(mean)
    return torch.cat(parts, dim=1).float()


def _far(grams: admm.Parts, head: torch.Tensor, classes: torch.Tensor) -> Examples:
    """Features unlike the run's images, each with the one of these classes that the head on the embedding gives it.

    A head may be as sure of a class for the new images as for the real ones. Then only the distance tells them apart.
    """
    generator, parts = torch.Generator().manual_seed(1), []
    for gram in grams:
        mean = gram[-1, :-1] / gram[-1, -1]
        noise = torch.randn(FAR // 2, len(mean), generator=generator, dtype=mean.dtype)
        parts.append(mean + (FAR_VARIANCE / len(mean)) ** 0.5 * torch.cat([noise, -noise]))
    logits = functional.normalize(parts[0], dim=1) @ head[classes, :-1].T + head[classes, -1]
    return Examples(torch.cat(parts, dim=1).float(), classes[logits.argmax(dim=1)])
