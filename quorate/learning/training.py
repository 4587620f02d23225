"""Local training of one client: the recipe, two losses, the training loop, and the client's update.

Examples and models are on the device that the task has chosen (quorate.learning.training_device); random
numbers always come from CPU generators. On the CPU it trains on one thread, so that the same client at the same base
version gives the same bytes on every worker.
"""

import copy
import math
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Annotated, Literal, cast

import torch
from pydantic import Field, NonNegativeFloat, PositiveFloat, PositiveInt
from torch import nn
from torch.nn import functional

from quorate.compute.device import within_memory
from quorate.compute.gpu_errors import may_lack_memory
from quorate.compute.lasting_threads import spare_threads
from quorate.compute.tensors import Tensors, keep_freed_memory
from quorate.data.encoding.lazy_images import each_batch, in_batches
from quorate.learning import conditioning, objectives
from quorate.learning.captions import embed_texts
from quorate.learning.local_steps import Batches, LocalSteps
from quorate.learning.method import Client, Examples, Update
from quorate.learning.optimiser import Adam, Sgd
from quorate.learning.penalties import Proximal
from quorate.learning.privacy.noisy_gradient import NoisyGradient
from quorate.learning.privacy.task_noise import Noise
from quorate.learning.rare_classes import balanced_weights
from quorate.schemas.base import Frozen
from quorate.schemas.errors import Refused
from quorate.schemas.experiment import Experiment
from quorate.schemas.objective import PRESENT, UNKNOWN

Decay = Annotated[float, Field(ge=0, lt=1)]
Loss = Callable[[torch.Tensor, torch.Tensor], torch.Tensor]
"""logits float32 (B, K), labels int64 (B,) -> scalar. Rows with a label below 0 are padding and do not count."""
Penalty = Callable[[nn.Module], torch.Tensor]
"""The model in training -> scalar, which is added to the loss of each batch."""
PADDING = -100
"""The label of padding rows, which is torch's default `ignore_index`."""
NOISY_DISTANCE = 60.0
"""How far the automatic steps of one noisy task can move the logits (see `NoisyGradient.learning_rate`)."""


class AutoSteps(Frozen):
    """Parameters of a method that can choose its steps itself.

    auto_steps: let the steps follow the backbone and each owner's images. Null does, unless the experiment names a
    learning rate or an optimiser.
    """

    auto_steps: bool | None = None

    def is_automatic(self, experiment: Experiment) -> bool:
        """The value of `auto_steps` that is in force."""
        if self.auto_steps is not None:
            return self.auto_steps
        return "steps" not in experiment.legacy and not self.names_steps()

    def names_steps(self) -> bool:
        """Whether the experiment says how long the steps are."""
        return not self.model_fields_set.isdisjoint({"optimiser", "lr"})


class Recipe(AutoSteps):
    """How an owner trains.

    optimiser: `adamw`, `adam` with L2 weight decay in the gradient, or `sgd`, which ignores betas and eps. Its state is
    reset in every task. lr: the learning rate. betas, eps, weight_decay: as in torch's optimisers.
    loss: `contrastive` is CLIP's loss over the pairs of image and prompt in a batch. batch: images per step.
    epochs: passes over the owner's images in each task. smallest: batches with fewer images are skipped.
    weight: an owner's share in the mean, either its number of training images (`images`) or the same for all
    (`uniform`). class_weight: with `balanced`, an owner draws the images of each of its classes equally often.

    With privacy per image or group, an epoch is one step on all images, with cross-entropy and without class weights.
    Automatic steps are then those of SGD, and their length follows from the noise.
    """

    optimiser: Literal["sgd", "adam", "adamw"] = "adamw"
    lr: PositiveFloat = 1e-3
    betas: tuple[Decay, Decay] = (0.9, 0.98)
    eps: PositiveFloat = 1e-6
    weight_decay: NonNegativeFloat = 0.0
    loss: Literal["cross_entropy", "contrastive"] = "cross_entropy"
    batch: PositiveInt = 32
    epochs: PositiveInt = 1
    smallest: PositiveInt = 1
    weight: Literal["images", "uniform"] = "images"
    class_weight: Literal["none", "balanced"] = "none"

    def conditioned(self, **changes: object) -> "Conditioned":
        """The recipe with these changes, fitted to the features of each owner."""
        return Conditioned.model_validate({name: getattr(self, name) for name in Recipe.model_fields} | changes)

    @property
    def leaves_steps_to_noise(self) -> bool:
        """Whether noisy steps choose their optimiser and their length themselves."""
        return not self.names_steps() if self.auto_steps is None else self.auto_steps

    def adam_steps(self, images: int) -> int:
        """The number of Adam's steps in a whole task with so many images; 0 with SGD."""
        batches = images // self.batch + (images % self.batch >= self.smallest)
        return 0 if self.optimiser == "sgd" else self.epochs * batches

    def optimise(self, parameters: Iterable[torch.Tensor]) -> Sgd:
        """A new optimiser for these parameters."""
        if self.optimiser == "sgd":
            return Sgd(parameters, lr=self.lr, weight_decay=self.weight_decay)
        return Adam(
            parameters, lr=self.lr, betas=self.betas, eps=self.eps, weight_decay=self.weight_decay,
            coupled=self.optimiser == "adam",
        )  # fmt: skip


class Conditioned(Recipe):
    """A recipe that whitens the SGD of a linear model and centres a hidden layer (see `learning.conditioning`).

    cautious: a client with few images per class keeps only a share of its change, and offsets its mix of classes.
    """

    cautious: bool = True

    @property
    def leaves_steps_to_noise(self) -> bool:
        """Yes: its own steps rest on exact statistics of the owner."""
        return True


def contrastive(logits: torch.Tensor, labels: torch.Tensor) -> torch.Tensor:
    """CLIP's symmetric InfoNCE over the batch's pairs of image and class prompt, computed from class logits alone.

    The pairwise loss treats two images of one class as each other's negatives. With n_c images of class c in the batch
    and the logits Z, this is the same number with the same gradient:
    L_img = mean_i(-Z[i, y_i] + log sum_c n_c exp Z[i, c]);
    L_txt = (1/B) (-sum_i Z[i, y_i] + sum_c n_c log sum_i exp Z[i, c]); L = (L_img + L_txt) / 2.
    Neither term can fall below mean_i log n_{y_i}, which is above zero where a class has several images.
    """
    real = labels >= 0
    targets, size = labels.clamp(min=0), real.sum()
    counts = (functional.one_hot(targets, logits.shape[1]) * real[:, None]).sum(dim=0).to(logits.dtype)
    own = logits.gather(1, targets[:, None]).squeeze(1)
    image = torch.logsumexp(logits + counts.log(), dim=1) - own
    columns = torch.logsumexp(logits.masked_fill(~real[:, None], -math.inf), dim=0)
    text = (counts * columns).sum() / size - (own * real).sum() / size
    return ((image * real).sum() / size + text) / 2


LOSSES: dict[str, Loss] = {"cross_entropy": functional.cross_entropy, "contrastive": contrastive}


class BatchLoss(nn.Module):
    """The loss of a model on one batch, by the recipe, plus the penalty.

    passes: how many parts of a batch go through the model one after the other, because a GPU lacks the memory for all.
    """

    def __init__(self, module: nn.Module, recipe: Recipe, penalty: Penalty | None) -> None:
        super().__init__()
        self.module, self.penalty, self.loss_of, self.passes = module, penalty, LOSSES[recipe.loss], 1

    def forward(self, x: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
        """x: (B, D), y: (B,) -> scalar."""
        loss = self._loss(self._logits(x), y)
        return loss if self.penalty is None else loss + self.penalty(self.module)

    def backward(self, x: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
        """The loss; its gradients are added to the parameters. Raises OutOfMemoryError if one image is too much."""
        while True:
            try:
                return self._in_one_pass(x, y) if self.passes == 1 else self._in_passes(x, y)
            except RuntimeError as e:
                if self.passes >= len(y) or not may_lack_memory(e):
                    raise
            self.passes *= 2
            self.zero_grad()

    def after_step(self, parameters: Iterable[torch.Tensor]) -> None:
        """Apply the part of the penalty that is not in the loss."""
        if isinstance(self.penalty, Proximal):
            self.penalty.after_step(parameters)

    def prepared(self, examples: Examples) -> Examples:
        """All examples of one client, in the form that this loss takes."""
        return examples

    def kept(self, changed: Tensors, examples: Examples) -> Tensors:
        """The change of the model, from that of its parameters in training on these examples."""
        return changed

    def _logits(self, x: torch.Tensor) -> torch.Tensor:
        logits: torch.Tensor = self.module(x)
        return logits

    def _loss(self, logits: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
        """Several labels and captions have a loss of their own."""
        return self.loss_of(logits, y) if y.dim() == 1 else objectives.loss(logits, y)

    def _in_one_pass(self, x: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
        loss: torch.Tensor = self(x, y)
        loss.backward()  # type: ignore[no-untyped-call]
        return loss.detach()

    def _in_passes(self, x: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
        """Compute all logits without gradients, then the loss and its gradient for them, and pass that on in parts."""
        parts = x.chunk(self.passes)
        with torch.no_grad():
            logits = torch.cat([self._logits(part) for part in parts])
        loss = self._loss(logits.requires_grad_(), y)
        (gradient,) = torch.autograd.grad(loss, logits)
        for part, own in zip(parts, gradient.chunk(self.passes), strict=True):
            total = (self._logits(part) * own).sum()
            if self.penalty is not None:  # it may be a mean over the images of the last pass
                penalty = self.penalty(self.module) * len(part) / len(x)
                total, loss = total + penalty, loss + penalty.detach()
            torch.autograd.backward(total)
        return loss.detach()


class TargetLoss(BatchLoss):
    """Any loss of a model's logits (B, K) and of targets (B, ...), such as the logits of a teacher."""

    def __init__(self, module: nn.Module, loss: Callable[[torch.Tensor, torch.Tensor], torch.Tensor]) -> None:
        super().__init__(module, Recipe(), None)
        self.loss_of = loss

    def _loss(self, logits: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
        return self.loss_of(logits, y)


class ConditionedLoss(BatchLoss):
    """The loss by a conditioned recipe. What differs by client travels in the examples, so that clients still stack."""

    def __init__(self, module: nn.Module, recipe: Conditioned, penalty: Penalty | None) -> None:
        super().__init__(module, recipe, penalty)
        self.recipe, self.widths = recipe, list[int]()

    @torch.no_grad()
    def prepared(self, examples: Examples) -> Examples:
        """The examples, with the offsets of the classes and the parts of `_inputs` in each row."""
        offsets = conditioning.class_offsets(examples.y, self.module(examples.x[:1]).shape[1])
        if not self.recipe.cautious:
            offsets.zero_()
        parts = [part.expand(len(examples), -1) for part in (offsets, *self._inputs(examples.x))]
        self.widths = [part.shape[1] for part in parts]
        return Examples(torch.cat(parts, dim=1), examples.y)

    def kept(self, changed: Tensors, examples: Examples) -> Tensors:
        """The share that caution allows."""
        share = kept_share(self.recipe, examples)
        return {name: share * change for name, change in changed.items()} if share < 1 else changed

    def _inputs(self, x: torch.Tensor) -> list[torch.Tensor]:
        return [x]

    def _of_inputs(self, inputs: list[torch.Tensor]) -> torch.Tensor:
        return super()._logits(inputs[0])

    def _logits(self, x: torch.Tensor) -> torch.Tensor:
        offsets, *inputs = torch.split(x, self.widths, dim=1)
        return self._of_inputs(inputs) + offsets


class WhitenedLoss(ConditionedLoss):
    """The loss of a linear model, with the gradient that it has in whitened coordinates."""

    def _inputs(self, x: torch.Tensor) -> list[torch.Tensor]:
        rows = conditioning.whitened(cast(conditioning.LinearModel, self.module).rows(x), self.recipe.batch)
        return [x, rows[:, :-1], rows[:, -1:]]

    def _of_inputs(self, inputs: list[torch.Tensor]) -> torch.Tensor:
        steered = cast(conditioning.LinearModel, self.module).of_rows(*inputs[1:])
        return super()._of_inputs(inputs).detach() + (steered - steered.detach())


class CentredLoss(ConditionedLoss):
    """Trains a hidden layer as W (x - m) + b + W0 m, for the client's mean feature m and the incoming weight W0."""

    def kept(self, changed: Tensors, examples: Examples) -> Tensors:
        """The bias takes up the mean, so that the layer works on raw features again."""
        weight = changed["hidden.weight"]
        shift = weight @ examples.x.mean(dim=0).nan_to_num().to(weight.device)
        return super().kept(changed | {"hidden.bias": changed["hidden.bias"] - shift}, examples)

    def _inputs(self, x: torch.Tensor) -> list[torch.Tensor]:
        mean = x.mean(dim=0)
        return [x, x - mean, self.module.get_parameter("hidden.weight") @ mean]

    def _of_inputs(self, inputs: list[torch.Tensor]) -> torch.Tensor:
        x, centred, of_mean = inputs
        outputs = self.module.get_submodule("hidden")(centred) + of_mean
        return cast(conditioning.HiddenLayerModel, self.module).from_hidden(x, outputs)


def loss_by(module: nn.Module, recipe: Recipe, penalty: Penalty | None) -> BatchLoss:
    """The kind of loss that the recipe asks for and the model allows."""
    if not isinstance(recipe, Conditioned):
        return BatchLoss(module, recipe, penalty)
    if recipe.optimiser == "sgd" and isinstance(module, conditioning.LinearModel):
        return WhitenedLoss(module, recipe, penalty)
    if recipe.optimiser != "sgd" and isinstance(module, conditioning.HiddenLayerModel):
        return CentredLoss(module, recipe, penalty)
    return ConditionedLoss(module, recipe, penalty) if recipe.cautious else BatchLoss(module, recipe, penalty)


def kept_share(recipe: Recipe, examples: Examples) -> float:
    """The share of its change that a client with these examples keeps."""
    return conditioning.caution(examples.y) if isinstance(recipe, Conditioned) and recipe.cautious else 1.0


@contextmanager
def _training_on(batch_loss: BatchLoss, examples: Examples) -> Iterator[Examples]:
    """The prepared examples. After the block the model has only what the loss keeps of its change."""
    parameters = dict(batch_loss.module.named_parameters()) if isinstance(batch_loss, ConditionedLoss) else {}
    before = {name: p.detach().clone() for name, p in parameters.items()}
    yield batch_loss.prepared(examples)
    changed = {name: p.detach() - before[name] for name, p in parameters.items()}
    for name, change in batch_loss.kept(changed, examples).items():
        parameters[name].detach().copy_(before[name] + change)


def local_update(client: Client, module: nn.Module, recipe: Recipe, penalty: Penalty | None = None) -> Update:
    """Train a copy of the module on the owner's examples; its update is trained minus incoming.

    penalty: model in training -> scalar, added to the loss of each batch. Metrics of the update: `loss`, the mean over
    the last epoch, and `validation`, the incoming module's accuracy on the owner's validation examples.
    With `client.noise`, it spends all that is left of it, and has no metrics.
    """
    trained = copy.deepcopy(module)
    generator = client.generator("batches")
    loss = fit(trained, client.train, recipe, generator, penalty, steps=client.steps, noise=client.noise)
    before, after = module.state_dict(), trained.state_dict()
    changed = {name: (after[name] - before[name]).detach() for name in before}
    return make_update(client, recipe, changed, loss=loss, validation=accuracy(module, client.val))


def make_update(client: Client, recipe: Recipe, changed: Tensors, *, loss: float, validation: float) -> Update:
    """The update of a trained client, with its weight by the recipe and those metrics that are finite.

    With `client.noise`, the weight is noisy, and the metrics are left out.
    """
    if client.noise:
        return Update(changed, client.noise.size if recipe.weight == "images" else 1.0)
    metrics = {"loss": loss, "validation": validation}
    return Update(
        tensors=changed,
        weight=float(len(client.train)) if recipe.weight == "images" else 1.0,
        metrics={k: v for k, v in metrics.items() if math.isfinite(v)},
    )


def fit(
    module: nn.Module, examples: Examples, recipe: Recipe, generator: torch.Generator, penalty: Penalty | None = None,
    *, optimiser: Sgd | None = None, steps: LocalSteps | None = None, noise: Noise | None = None,
) -> float:  # fmt: skip
    """Train the module in place. Returns the mean loss per batch of the last epoch; nan if there was no batch.

    optimiser: of the module's parameters; None takes a new one of the recipe.
    steps: those of the `Client`, which may choose only some of the recipe's steps; None takes all.
    noise: that of the `Client`, or a part of it. All that is left of it is spent, and the loss is nan.
    """
    keep_freed_memory()
    if noise:
        _fit_with_noise(module, examples, recipe, penalty, optimiser=optimiser, noise=noise)
        return math.nan
    optimiser, batch_loss = optimiser or recipe.optimise(module.parameters()), loss_by(module, recipe, penalty)
    losses: list[torch.Tensor] = []
    module.train()
    steps = steps or LocalSteps()
    with one_thread(), steps.stretching(module), _training_on(batch_loss, examples) as prepared:
        for own in steps.choose(partial(epochs, examples, recipe), generator):
            losses = []
            for chosen, x in zip(own, each_batch(prepared.x, own), strict=True):
                optimiser.zero_grad()
                losses.append(batch_loss.backward(x, prepared.y[chosen]))
                optimiser.step()
                batch_loss.after_step(module.parameters())
    module.eval()
    values = [float(loss) for loss in losses]  # only now: reading one would wait until a GPU has finished the step
    return sum(values) / len(values) if values else math.nan


def _fit_with_noise(
    module: nn.Module, examples: Examples, recipe: Recipe, penalty: Penalty | None, *, optimiser: Sgd | None,
    noise: Noise,
) -> None:  # fmt: skip
    """Take one step on all examples for each epoch. The penalty knows no images, so it is added after the noise."""
    share = noise.left / recipe.epochs
    module.eval()
    with one_thread():
        gradient = NoisyGradient(module, examples.x, examples.y, image_loss, noise)
        if not optimiser and recipe.leaves_steps_to_noise:
            lr = gradient.learning_rate(NOISY_DISTANCE / recipe.epochs)
            optimiser = Sgd(module.parameters(), lr=lr, weight_decay=recipe.weight_decay)
        optimiser = optimiser or recipe.optimise(module.parameters())
        for _ in range(recipe.epochs):
            optimiser.zero_grad()
            gradient.backward(share)
            if penalty and (term := penalty(module)).requires_grad:
                torch.autograd.backward(term)
            optimiser.step()
            if isinstance(penalty, Proximal):
                penalty.after_step(module.parameters())


def image_loss(logits: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
    """The summed cross-entropy of one class or of several labels, in which no image affects another. Raises Refused."""
    if y.is_floating_point():
        raise Refused("the loss of captions compares the images with each other, so noise cannot hide one")
    if y.dim() == 1:
        return -logits.log_softmax(dim=1).gather(1, y[:, None]).sum()
    odds = objectives.log_odds(logits)
    return (functional.softplus(odds.where(y != PRESENT, -odds)) * (y != UNKNOWN)).sum()


def epochs(examples: Examples, recipe: Recipe, generator: torch.Generator) -> Iterator[Batches]:
    """The batches of each epoch of a whole task."""
    return (epoch(examples, recipe, generator) for _ in range(recipe.epochs))


def epoch(examples: Examples, recipe: Recipe, generator: torch.Generator) -> list[torch.Tensor]:
    """The indices of each batch of one epoch over these examples."""
    found = list(batches(len(examples), recipe, generator))
    if found and isinstance(recipe, Conditioned):  # a small last batch would give its images the longest steps
        found = list(torch.cat(found).tensor_split(len(found)))
    if found and recipe.class_weight == "balanced":
        drawn = torch.multinomial(balanced_weights(examples.y), len(examples), replacement=True, generator=generator)
        found = [drawn[batch] for batch in found]
    return found


def batches(count: int, recipe: Recipe, generator: torch.Generator) -> Iterator[torch.Tensor]:
    """One epoch: the indices below `count` in random order, `recipe.batch` at a time; the last batch may be smaller."""
    order = torch.randperm(count, generator=generator)
    for batch in torch.split(order, recipe.batch) if count > recipe.batch else [order]:
        if batch.numel() >= recipe.smallest:
            yield batch


def accuracy(module: nn.Module, examples: Examples) -> float:
    """The share of examples whose largest logit is that of their class, from 0 to 1; nan without examples."""
    return float(correct(module, examples).mean())


def correct(module: nn.Module, examples: Examples) -> torch.Tensor:
    """Of each example, 1 if its largest logit is that of its class, or else 0: float32 (N,)."""
    return objectives.is_right(logits_of(module, examples), targets_of(module, examples)).float()


def targets_of(module: nn.Module, examples: Examples) -> torch.Tensor:
    """The `y` that the model's logits are scored against. Captions pass through its text side."""
    if examples.captions is None or not len(examples):
        return examples.y
    distinct, places = torch.unique(examples.y.cpu(), dim=0, return_inverse=True)  # equal rows must stay equal
    with one_thread(), torch.no_grad():
        embedded = torch.cat([embed_texts(module, distinct[:, :-1]), distinct[:, -1:]], dim=1)
    return embedded[places].to(examples.y.device)


def logits_of(module: nn.Module, examples: Examples) -> torch.Tensor:
    """The logits of all examples: (N, classes), or (0, 1) without examples."""
    if not len(examples):
        return torch.zeros(0, 1, device=examples.y.device)
    with one_thread(), torch.no_grad():
        return torch.cat([within_memory(module, x) for x in in_batches(examples.x)])


@contextmanager
def one_thread() -> Iterator[None]:
    """Compute on one thread. The last bits of a matrix product depend on how many threads share it.

    Independent work can still use the others, with `lasting_threads.side_by_side`.
    """
    threads = torch.get_num_threads()
    spare = spare_threads.set(max(threads, spare_threads.get()))
    torch.set_num_threads(1)
    try:
        yield
    finally:
        spare_threads.reset(spare)
        torch.set_num_threads(threads)
