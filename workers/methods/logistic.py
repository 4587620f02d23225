"""Logistic regression over the images of all clients, by ADMM on sums.

Each image has a row z = (f / |f|, 1) and target logits t. The server fits the head to the targets by ridge regression,
for which the sums Z^T Z and Z^T T suffice. A client then moves the targets of its images by a proximal step of the
cross-entropy. This is ADMM in its Douglas-Rachford form, and its fixed point is the penalised logistic regression.

Steps belong to images, so it does not matter who owns which. The targets of a client that is away stay as they are.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import reduce
from itertools import product
from typing import Annotated, Literal

import structlog
import torch
from pydantic import Field
from torch import nn
from torch.nn import functional

from quorate.schemas.base import Frozen
from quorate.schemas.messages import ALL
from quorate.workers.adapters.linear import LinearHead
from quorate.workers.method import Client, Examples, Method, State, Traits, Update, added
from quorate.workers.methods._moments import symmetric
from quorate.workers.setting import Setting
from quorate.workers.tensors import Tensors
from quorate.workers.training import accuracy

GRAM, COUNTS, PRODUCTS, SCORES = "gram", "counts", "products", "scores"
"""The sums: the upper triangle of Z^T Z and the images per class; for each candidate Z^T T and its Brier score."""
START = "start"
"""The server tensor with the head of version 0, which is the prior."""
TARGETS, MARKS = "targets", "marks"
"""Private tensors, beside SCORES: for each image its targets (N, C, K), and a few numbers to recognise it by."""

RELAXATION = 1.6
"""The length of a step. ADMM converges for any below 2."""

BIAS_PENALTY = 0.1
"""On the logits of the average image. It keeps a class without training images possible."""

NEWTON_STEPS = 8
"""Enough for 1,000 classes."""

MARK_LENGTH, MARK_TOLERANCE = 32, 0.02
"""Machines round features differently, so an image is recognised by the direction of its feature's first numbers."""

CHUNK = 4096
"""Images that a client works on at a time, which bounds its working copies."""

MAX_SUM = 1e12
MIN_VARIANCE = 1e-4
ROUNDING = 1.2e-7
"""How far float32 can move an eigenvalue of Z^T Z, per image. With a smaller penalty the steps could diverge."""

log = structlog.get_logger()


@dataclass(frozen=True)
class Penalty:
    """plain: on the squared weights, times the features' total variance. whitened: on the variance of the logits."""

    plain: float = 3e-5
    whitened: float = 0.0

    @property
    def rho(self) -> float:
        """ADMM's weight, which only affects its speed. With these values 20 rounds suffice."""
        return 0.04 if self.whitened else float(0.1 * self.plain**0.3)

    def matrix(self, gram: torch.Tensor) -> torch.Tensor:
        """The P of the penalty w P w, (D + 1, D + 1), which leaves the bias free."""
        images = gram[-1, -1]
        mean = gram[-1, :-1] / images
        covariance = gram[:-1, :-1] / images - torch.outer(mean, mean)
        ridge = self.plain * covariance.trace().clamp(min=MIN_VARIANCE) + self.rho * ROUNDING * images
        return functional.pad(self.whitened * covariance + torch.diag(ridge.expand(len(mean))), (0, 1, 0, 1))


class HeadWithCandidates(LinearHead):
    """The chosen head, and under `solver` what only training needs.

    candidates: (K, C, D + 1), heads with the bias last, in units of the logits. chosen: both penalties and the prior of
    the head. class_weights: (K,), of an image in the loss. logit_scale: the backbone's, for the server.
    """

    def __init__(self, texts: torch.Tensor, scale: float, count: int) -> None:
        super().__init__(texts, scale)
        self.solver = nn.Module()
        self.solver.register_buffer("candidates", torch.zeros(len(texts), count, texts.shape[1] + 1))
        self.solver.register_buffer("chosen", torch.zeros(3))
        self.solver.register_buffer("class_weights", torch.ones(len(texts)))
        self.solver.register_buffer("logit_scale", torch.tensor([scale]))


class Logistic(Method):
    """Logistic regression as if all images were in one place, tuned within the run. The recommended method.

    It trains a linear head for each pair of a penalty and a weight of the zero-shot prior, all in the same rounds. Each
    version is the head with the best Brier score on the validation images of all clients.
    """

    when = (
        "Start here if each image has one class. It needs no tuning and about 20 rounds, whatever the owners or class "
        "names (docs/photos.md). It trains on the images that an owner had at its first update, so start a new run for "
        "new images. Try `quorate run experiments/logistic.yaml`."
    )
    costs = (
        "Clients: one pass over their features per update; they keep one number for each image, class and candidate. "
        "The orchestrator: one linear system per penalty and version. With hundreds of classes, name fewer candidates."
    )
    sends = (
        "Up, once: the numbers of images per class, and the D^2 / 2 second moments of the features. With fewer than D "
        "images in a sum, these show whether a given image was among them. Up, in each round and for each candidate: "
        "a weighted sum of the features per class, and one validation score. The sums show about the mean feature of "
        "each class, which for a class of one image is that image's feature. With `secure_aggregation` the "
        "orchestrator sees all this only summed over clients. Down: the candidates."
    )
    paper = (
        "Goldstein et al., Unwrapping ADMM: Efficient Distributed Computing via Transpose Reduction, arXiv 1504.02147"
    )
    deviations = (
        "only the idea is from the paper; the steps for several classes are derived here",
        "clients may be late or absent",
        "the penalty pulls the head towards a multiple of zero-shot, and validation chooses both",
    )
    traits = Traits(lossy=False, discounted=False, aggregates=False, incremental=True, once=(GRAM, COUNTS))
    per_unit = "clipped_logistic"

    class Params(Frozen):
        """The candidates. Without validation images the first penalty and the first prior are used.

        penalties: L2 penalties on the summed cross-entropy, as multiples of the features' total variance.
        whitened_penalties: L2 penalties on whitened features, which win if classes differ where features vary little.
        priors: weights of zero-shot, or of the model of `start_from`, in the head that the penalty pulls towards.
        class_weight: `balanced` gives each class the same total weight in training and validation. The adapter then
        shows the shares of the classes.
        """

        penalties: tuple[Annotated[float, Field(ge=1e-6, le=1e6)], ...] = Field(
            default=(0.03, 0.3, 0.003, 0.0003), min_length=1, max_length=16
        )
        whitened_penalties: tuple[Annotated[float, Field(gt=0, le=1e6)], ...] = Field(default=(10.0,), max_length=8)
        priors: tuple[Annotated[float, Field(ge=0, le=10)], ...] = Field(
            default=(0.5, 1.0, 0.0), min_length=1, max_length=8
        )
        class_weight: Literal["balanced"] | None = None

    params: Params

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.penalties = [*map(Penalty, params.penalties), *(Penalty(whitened=w) for w in params.whitened_penalties)]
        self.grid = list(product(self.penalties, params.priors))

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The head, which starts as zero-shot."""
        return HeadWithCandidates(setting.texts, setting.scale, len(self.grid))

    def form(self, model: Tensors) -> Tensors:
        """The four sums."""
        classes, count, length = model["solver.candidates"].shape
        triangle = length * (length + 1) // 2
        shapes = {GRAM: (triangle,), COUNTS: (classes,), PRODUCTS: (classes, count, length), SCORES: (count,)}
        return {name: torch.empty(shape, device="meta") for name, shape in shapes.items()}

    def train(self, client: Client) -> Update:
        """Move the targets one step, score the candidates, and send how the client's sums have changed."""
        heads, weights = self._candidates(client), client.incoming["solver.class_weights"]
        kept = client.private or _empty_state(client.train, heads)
        places, examples = _recognised(client.private.get(MARKS), client.train)
        targets, change = kept[TARGETS].clone(), torch.zeros_like(heads, dtype=torch.float64)
        for (rows, y), some in zip(_chunks(examples), torch.split(places, CHUNK), strict=True):
            before, logits = kept[TARGETS][some], _logits(rows, heads)
            after = self._step(before if client.private else logits, logits, y, weights)
            change += torch.einsum("nck,nd->kcd", after.double() - before.double(), rows.double())
            targets.index_copy_(0, some, after)
        scores = _brier_scores(client.val, heads, weights) if client.base else kept[SCORES]
        sent = {PRODUCTS: change.float().contiguous(), SCORES: scores - kept[SCORES]}
        validation = accuracy(self.restore(client.setting, client.group, client.incoming), client.val)
        return Update(
            tensors=sent if client.private else sent | _moments(examples, len(weights)),
            weight=float(len(client.train)),
            metrics={"validation": validation} if len(client.val) else {},
            private=kept | {TARGETS: targets, SCORES: scores},
        )

    def implausible(self, update: Tensors, model: Tensors) -> str:
        """No moment exceeds the number of images, which is the last element of Z^T Z."""
        if any(t.abs().max() > MAX_SUM for t in update.values()):
            return f"a sum is above {MAX_SUM:g}"
        if GRAM not in update:
            return ""
        images, counts = float(update[GRAM][-1]), update[COUNTS].double()
        if images < 1 or update[GRAM].abs().max() > 1.001 * images or counts.min() < 0 or counts.sum() > 1.001 * images:
            return f"these moments are impossible for {images:g} images"
        return ""

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Add the changes to the sums, fit each candidate to its targets, and choose the best."""
        model = state.tensors[ALL]
        sums = added(state.server or {START: _head(model).double()}, folded[ALL])
        candidates, best = self._fit(sums).float(), int(sums[SCORES].argmin())
        head = candidates[:, best] / model["solver.logit_scale"]
        penalty, prior = self.grid[best]
        fitted = {
            "weight": head[:, :-1].contiguous(),
            "bias": head[:, -1].contiguous(),
            "solver.candidates": candidates,
            "solver.chosen": torch.tensor([penalty.plain, penalty.whitened, prior]),
            "solver.class_weights": _balanced(sums[COUNTS]) if self.params.class_weight else torch.ones(len(head)),
        }
        return replace(state, tensors={ALL: model | fitted}, server=sums)

    def _candidates(self, client: Client) -> torch.Tensor:
        """The incoming heads (K, C, D + 1). At version 0 each is its prior."""
        if client.base:
            return client.incoming["solver.candidates"]
        return torch.stack([prior * _head(client.incoming) for _, prior in self.grid], dim=1)

    def _step(
        self, targets: torch.Tensor, logits: torch.Tensor, y: torch.Tensor, weights: torch.Tensor
    ) -> torch.Tensor:
        """The next targets (N, C, K). logits: what the server has made of the present ones."""
        sizes = weights[y, None, None] / logits.new_tensor([[penalty.rho] for penalty, _ in self.grid])
        labels = functional.one_hot(y, len(weights))[:, None]
        return targets + RELAXATION * (proximal_logits(2 * logits - targets, labels, sizes) - logits)

    def _fit(self, sums: Tensors) -> torch.Tensor:
        """Each candidate's W (K, C, D + 1) with the least rho |Z W - T|^2 + penalty(W - prior W0)."""
        start, priors = sums[START], torch.tensor(self.params.priors, dtype=torch.float64)
        gram = symmetric(sums[GRAM], start.shape[1])
        mean = gram[-1] / gram[-1, -1]
        heads = []
        for penalty, products in zip(self.penalties, torch.split(sums[PRODUCTS], len(priors), 1), strict=True):
            pull = penalty.matrix(gram)
            matrix = penalty.rho * gram + pull + BIAS_PENALTY * torch.outer(mean, mean)
            wanted = penalty.rho * products + priors[:, None] * (start @ pull)[:, None]
            heads.append(torch.linalg.solve_ex(matrix, wanted.flatten(0, 1).T).result.T.reshape(wanted.shape))
        return torch.cat(heads, dim=1)


def proximal_logits(logits: torch.Tensor, labels: torch.Tensor, sizes: torch.Tensor) -> torch.Tensor:
    """The s with the least size * cross_entropy(s, label) + |s - logits|^2 / 2. labels: one-hot. Classes come last.

    With u = size * softmax(s), it is s = a - u for a = logits + size * label. So u + log u = a - level, at the level
    for which u sums to the size. Newton's method finds that level, from one that is too low.
    """
    pulled = logits + sizes * labels
    wanted = pulled - pulled.amax(dim=-1, keepdim=True) + sizes + sizes.log()
    for _ in range(NEWTON_STEPS):
        u = _wright_omega(wanted)
        wanted = wanted - (u.sum(dim=-1, keepdim=True) - sizes) / (u / (1 + u)).sum(dim=-1, keepdim=True)
    return pulled - _wright_omega(wanted)


def _wright_omega(x: torch.Tensor) -> torch.Tensor:
    """The u with u + log u = x: an estimate within 2 %, and one step of Newton's method."""
    x = x.clamp(min=-40)
    soft = functional.softplus(x)
    u = soft * (1 - soft.log1p() / (2 + soft))
    return u * (1 + x - u.log()) / (1 + u)


def _head(model: Tensors) -> torch.Tensor:
    """The chosen head (K, D + 1) in units of the logits."""
    return model["solver.logit_scale"] * torch.cat([model["weight"], model["bias"][:, None]], dim=1)


def _chunks(examples: Examples) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
    """The rows z and the labels of CHUNK images at a time."""
    for x, y in zip(torch.split(examples.x, CHUNK), torch.split(examples.y, CHUNK), strict=True):
        yield functional.pad(functional.normalize(x, dim=1), (0, 1), value=1.0), y


def _logits(rows: torch.Tensor, heads: torch.Tensor) -> torch.Tensor:
    return torch.einsum("nd,kcd->nck", rows, heads).contiguous()


def _brier_scores(examples: Examples, heads: torch.Tensor, weights: torch.Tensor) -> torch.Tensor:
    """For each candidate, the weighted sum of the squared errors of its probabilities."""
    logits = torch.cat([_logits(rows, heads) for rows, _ in _chunks(examples)])
    errors = logits.softmax(dim=2) - functional.one_hot(examples.y, len(weights))[:, None]
    return weights[examples.y] @ errors.square().sum(dim=2)


def _balanced(counts: torch.Tensor) -> torch.Tensor:
    """Weights that give each class the same total, and the average image 1."""
    counts = counts.round()
    return (counts.sum() / (counts.count_nonzero() * counts.clamp(min=1))).float()


def _moments(examples: Examples, classes: int) -> Tensors:
    precise = (rows.double() for rows, _ in _chunks(examples))
    gram = reduce(torch.add, (rows.T @ rows for rows in precise))
    i, j = torch.triu_indices(len(gram), len(gram))
    return {GRAM: gram[i, j].float(), COUNTS: functional.one_hot(examples.y, classes).sum(dim=0).float()}


def _empty_state(examples: Examples, heads: torch.Tensor) -> Tensors:
    """The private state of a client that has no share in the sums yet."""
    classes, count, _ = heads.shape
    targets = heads.new_zeros(len(examples), count, classes)
    return {MARKS: _marks(examples), TARGETS: targets, SCORES: heads.new_zeros(count)}


def _marks(examples: Examples) -> torch.Tensor:
    return torch.cat([functional.normalize(examples.x[:, :MARK_LENGTH], dim=1), examples.y[:, None]], dim=1)


def _recognised(marks: torch.Tensor | None, examples: Examples) -> tuple[torch.Tensor, Examples]:
    """The places of the marks whose images are still there, and these images. Without marks, all images."""
    present = _marks(examples)
    if marks is None or (marks.shape == present.shape and (marks - present).norm(dim=1).max() <= MARK_TOLERANCE):
        return torch.arange(len(present)).to(present.device), examples
    from scipy.spatial import KDTree  # noqa: PLC0415  (slow to import, and rarely needed)

    _, found = KDTree(present.cpu().numpy()).query(marks.cpu().numpy(), distance_upper_bound=MARK_TOLERANCE)
    nearest = torch.from_numpy(found).to(marks.device)
    places = (nearest < len(present)).nonzero()[:, 0]
    if len(places) < len(present):
        log.warning("new images are not trained on until the next run", images=len(present) - len(places))
    return places, Examples(examples.x[nearest[places]], examples.y[nearest[places]])
