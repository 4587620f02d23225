"""The common base of methods whose clients send moments once, and whose server computes a linear head from the sum."""

from abc import abstractmethod
from collections.abc import Mapping
from functools import lru_cache

import torch
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import Tensors
from quorate.learning.adapters.linear import LinearHead
from quorate.learning.method import SOLVER, Client, Collector, Examples, Method, State, Traits, Update
from quorate.learning.orchestrator_plugins import Aggregator
from quorate.learning.setting import Setting
from quorate.learning.training import accuracy
from quorate.schemas.messages import ALL

HIGH, LOW = "moments.high", "moments.low"
SUM, START, COUNTED = "sum", "start", "counted/"
"""Server tensors: the sum of moments, the head of version 0, and an empty tensor for each client in the sum."""

PRIOR = SOLVER + "prior"
"""The logits of zero-shot as a head (K, D + 1). If the server is to weigh them, version 0 brings them to it."""

MAX_IMAGES, TOLERANCE = 1e12, 1 + 1e-6
"""How many images a client may claim to have, and the rounding error of float32, as a factor."""


class SumOfMoments(Method):
    """A linear head that is computed from the sum of all owners' moments.

    With a row z = (f / |f|, 1) for each image and one-hot labels Y, an owner sends Z^T Z and Z^T Y, each float64 as two
    float32. The order of a sum does not matter, so an owner that answers late contributes as much as in time.
    """

    traits = Traits(lossy=False, discounted=False, aggregates=False)

    @abstractmethod
    def head(self, gram: torch.Tensor, products: torch.Tensor, start: torch.Tensor) -> torch.Tensor:
        """The head (K, D + 1) with the bias at the end, from Z^T Z and Z^T Y. start: that of version 0."""

    def is_automatic(self, setting: Setting) -> bool:
        """Whether the run takes `automatic_head`: if the experiment sets no parameter."""
        return "steps" not in setting.experiment.legacy and not self.params.model_dump(exclude_none=True)

    @abstractmethod
    def automatic_head(self, gram: torch.Tensor, products: torch.Tensor, prior: torch.Tensor) -> torch.Tensor:
        """As `head`, with parameters that follow from the moments. prior: the logits of zero-shot as a head."""

    def init(self, setting: Setting) -> State:
        """Zero-shot, with the prior for `automatic_head`."""
        model = super().init(setting).tensors[ALL]
        if self.is_automatic(setting):
            model[PRIOR] = functional.pad(setting.scale * setting.texts.cpu(), (0, 1))
        return State(tensors={ALL: model})

    def restore(self, setting: Setting, group: str, tensors: Tensors) -> nn.Module:
        """The head, without the prior."""
        return super().restore(setting, group, {name: t for name, t in tensors.items() if name != PRIOR})

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The head, with weight (K, D) and bias (K)."""
        return LinearHead(setting.texts, setting.scale)

    def form(self, model: Tensors) -> Tensors:
        """Two float32 vectors (M,), the high and low parts of: the upper triangle of Z^T Z by rows, then Z^T Y."""
        rows, classes = _size(model)
        length = triangle_size(rows) + rows * classes
        return {name: torch.empty(length, device="meta") for name in (HIGH, LOW)}

    def train(self, client: Client) -> Update:
        """The moments of the training images. A float64 x is sent as high = float32(x) and low = float32(x - high).

        Together they keep 48 of float64's 53 bits, so the relative error is at most 2^-48.
        """
        exact = moments(client.train, len(client.setting.classes))
        high = exact.float()
        before = accuracy(self.restore(client.setting, client.group, client.incoming), client.val)
        return Update(
            tensors={HIGH: high, LOW: (exact - high.double()).float()},
            weight=float(len(client.train)),
            metrics={"validation": before} if len(client.val) else {},
        )

    def implausible(self, update: Tensors, model: Tensors) -> str:
        """No |z| exceeds 1, so no moment exceeds the number of images, which is the last element of Z^T Z."""
        count = float(update[HIGH][triangle_size(_size(model)[0]) - 1])
        largest = float(update[HIGH].abs().max())
        if not 1 <= count <= MAX_IMAGES or largest > count * TOLERANCE or float(update[LOW].abs().max()) > count:
            return f"moments up to {largest:g} are impossible for {count:g} images"
        return ""

    def fold(self, aggregator: Aggregator, state: State, group: str) -> "Moments":
        """Keep the moments of each client apart, because `merge` must skip clients that are in the sum already."""
        return Moments()

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Add the moments of new clients, and compute the head."""
        server = dict(state.server) or _initial(state.tensors[ALL])
        if all(COUNTED + client in server for client in folded[ALL]):
            return state
        for client, added in folded[ALL].items():
            if COUNTED + client not in server:
                server |= {SUM: server[SUM] + added, COUNTED + client: torch.zeros(0)}
        gram, products = _unpacked(server[SUM], server[START])
        if PRIOR in server:
            solution = self.automatic_head(gram, products, server[PRIOR].double()).float()
        else:
            solution = self.head(gram, products, server[START].double()).float()
        head = {"weight": solution[:, :-1].contiguous(), "bias": solution[:, -1].contiguous()}
        return State(tensors={ALL: head}, server=server, assignment=state.assignment)


class Moments(Collector):
    """A fold that keeps the clients' moments apart, float64 (M,) each. Ignores weights and discounts."""

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Keep a client's moments. They are the same each time, so the first update is enough."""
        self.found.setdefault(client, update[HIGH].double() + update[LOW].double())


def moments(examples: Examples, classes: int) -> torch.Tensor:
    """The upper triangle of Z^T Z, row by row, then Z^T Y, row by row: float64 (M,)."""
    unit = functional.normalize(examples.x.double(), dim=1)
    z = torch.cat([unit, unit.new_ones(len(unit), 1)], dim=1)
    y = functional.one_hot(examples.y, classes).double()
    return torch.cat([triangle(z.T @ z), (z.T @ y).reshape(-1)])


def trust(products: torch.Tensor, prior: torch.Tensor) -> float:
    """The factor from 0 to 1 with which the prior's logits have the least cross-entropy on the classes' mean features.

    It is near 0 if the class names mislead the backbone.
    """
    images, factors = products[-1], torch.linspace(1, 0, 21).tolist()
    logits = (prior @ products / images.clamp(min=1)).T
    return float(min(factors, key=lambda factor: -float(images @ (factor * logits).log_softmax(dim=1).diagonal())))


def _unpacked(total: torch.Tensor, start: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
    """Z^T Z and Z^T Y of a sum of moments (M,). start: a head of the same size."""
    classes, rows = start.shape
    return symmetric(total[: triangle_size(rows)], rows), total[triangle_size(rows) :].reshape(rows, classes)


def mean_and_covariance(gram: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
    """The mean (D,) and the covariance (D, D) of the features. gram: Z^T Z, whose last column is that of the ones."""
    mean = gram[-1, :-1] / gram[-1, -1]
    return mean, gram[:-1, :-1] / gram[-1, -1] - torch.outer(mean, mean)


def triangle_size(rows: int) -> int:
    """The length of the `triangle` of a matrix with so many rows."""
    return rows * (rows + 1) // 2


def triangle(matrix: torch.Tensor) -> torch.Tensor:
    """The upper triangle of a square matrix, row by row."""
    return matrix[tuple(torch.triu_indices(len(matrix), len(matrix)))]


def symmetric(triangle: torch.Tensor, size: int) -> torch.Tensor:
    """The symmetric matrix (size, size) with this upper triangle."""
    return triangle.index_select(0, _places_in_triangle(size).to(triangle.device)).view(size, size)


@lru_cache(maxsize=2)
def _places_in_triangle(size: int) -> torch.Tensor:
    """Where each element of a symmetric matrix is in its upper triangle: (size * size,)."""
    places = torch.empty(size, size, dtype=torch.int64)
    i, j = torch.triu_indices(size, size)
    places[i, j] = places[j, i] = torch.arange(len(i))
    return places.flatten()


def _initial(model: Tensors) -> Tensors:
    start = torch.cat([model["weight"], model["bias"][:, None]], dim=1)
    classes, rows = start.shape
    prior = {PRIOR: model[PRIOR]} if PRIOR in model else {}
    return prior | {SUM: torch.zeros(triangle_size(rows) + rows * classes, dtype=torch.float64), START: start}


def _size(model: Tensors) -> tuple[int, int]:
    """The length of a row of Z, and the number of classes."""
    classes, dim = model["weight"].shape
    return dim + 1, classes
