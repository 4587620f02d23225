"""Federated LoRA: round 1 fits a head on frozen features, and the later rounds tune the image tower under it."""

import math
from collections.abc import Iterator, Mapping
from contextlib import closing, nullcontext
from dataclasses import replace
from functools import partial
from typing import Literal, cast

import torch
from pydantic import Field, PositiveFloat, PositiveInt
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import Tensors, keep_freed_memory, omit
from quorate.data.encoding.half_features import in_chunks
from quorate.data.encoding.lazy_images import each_batch
from quorate.infra import activity
from quorate.learning.adapters._image_tower import Precision, image_tower, matrices
from quorate.learning.adapters.linear import LinearHead
from quorate.learning.adapters.lora import Lora, LowRank
from quorate.learning.class_texts import SAME
from quorate.learning.linear import frozen_probe
from quorate.learning.linear.frozen_probe import PROBE, Moments, empty_moments, mean_moments
from quorate.learning.method import ONCE, SOLVER, Client, Method, State, Traits, Update
from quorate.learning.setting import Setting
from quorate.learning.training import Recipe, TargetLoss, epochs, logits_of, one_thread
from quorate.learning.unit_length import with_precision
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import MethodProfile

WEIGHT, BIAS = "readout.weight", "readout.bias"
FOR_HEAD, FOR_PROBE, PENALTIES = ONCE + "head.", ONCE + "probe.", ONCE + "penalties"
"""In round 1: the prefixes of the moments, and the probe's penalty for each of its inputs."""

SHRINKAGE = 0.02
"""The head's penalty, as a share of the total variance. A head that fitted its images would leave nothing to learn."""
WARM_UP_ROUNDS = 3
SMOOTHING = 0.05
MAX_GRADIENT = 1.0
SMALLEST_BATCH, LARGEST_BATCH, ENOUGH_STEPS = 8, 32, 64


class FederatedLora(Method):
    """Fine-tunes the image tower with LoRA, under a head that the owners fit together. It needs GPUs.

    In round 1, the owners average the moments of their frozen features. These give the head, and a frozen probe with
    which the report compares the result. Each later round is one epoch of Adam on low-rank changes of all blocks. The
    learning rate rises for three rounds, and falls to zero at the last.
    """

    when = (
        "`logistic` is not accurate enough, the owners have GPUs, and the images may be flipped and rotated "
        "(docs/lora.md). On small sets it often gains nothing, so compare the two. It takes one class per image, and "
        "works with secure aggregation but not with privacy."
    )
    costs = "Each round passes every training image through the tower and back. Predictions cost nothing extra."
    sends = (
        "Up, once: the share and the mean feature of each class, and the second moments of the features. As with "
        "`logistic`, somebody who has an image can tell from these whether it was trained on, and read its label. "
        "Up and down in each round: the low-rank matrices."
    )
    paper = "Hu et al., LoRA: Low-Rank Adaptation of Large Language Models, arXiv 2106.09685"
    deviations = (
        "it changes the MLPs of a vision transformer, and all matrices of other towers; the paper changes attention",
        "the server averages the two factors of each matrix separately",
        "the head is fitted first, as in LP-FT (Kumar et al., arXiv 2202.10054), but it then stays fixed",
    )
    profile = MethodProfile(
        settings={"augment": ("crop",), "rounds.versions": 15, "rounds.task_s": 21_000.0, "evaluate.test_share": 0.125},
        has_fast_attention=True,
        model_params=("rank", "alpha", "targets", "blocks"),
        tunes_tower=True,
    )
    traits = Traits(cached=False, lossy=False, inner_blocks=True, has_constants=True, probes=True)

    class Params(Lora.Params):
        """rank, alpha, blocks, precision: as for the adapter `lora`.

        targets: change only matrices whose names contain one of these; by default `[mlp]`, if the tower has such.
        lr: the learning rate before warm-up and decay. epochs: passes over an owner's images in each round.
        batch: images per step; null is 8, and up to 32 for a large owner.
        class_weight: with `balanced`, an owner draws the images of each of its classes equally often.
        fast_attention: uses torch's fused attention on a GPU with bf16. It changes only the rounding, and is on by
        default.
        """

        rank: PositiveInt = 8
        alpha: PositiveFloat = 4.0
        precision: Precision = "auto"
        lr: PositiveFloat = 1.5e-3
        epochs: PositiveInt = 1
        batch: PositiveInt | None = None
        class_weight: Literal["none", "balanced"] = "none"
        fast_attention: bool | None = Field(default=None, exclude_if=lambda fast: fast is None)

    params: Params

    def model_warnings(self, setting: Setting) -> Iterator[str]:
        """Those of the adapter."""
        return Lora(self._adapter_params(setting)).model_warnings(setting)

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The tower with its low-rank changes, under a fixed head that starts as zero-shot."""
        model = LowRank(image_tower(setting), setting, self._adapter_params(setting), generator)
        model.readout = LinearHead(setting.scale * setting.texts, 1.0).requires_grad_(False)
        return model

    def init(self, setting: Setting) -> State:
        """Version 0, with room for the moments and the probe."""
        model, classes = super().init(setting).tensors[ALL], len(setting.classes)
        width = len(frozen_probe.input_shares(setting.dim, setting.statistics))
        model |= empty_moments(FOR_HEAD, setting.dim, classes) | empty_moments(FOR_PROBE, width, classes)
        return State(tensors={ALL: model | {PENALTIES: torch.zeros(width), PROBE: torch.zeros(classes, width + 1)}})

    def restore(self, setting: Setting, group: str, tensors: Tensors) -> nn.Module:
        """The model, without the moments and the probe."""
        return super().restore(setting, group, omit(tensors, SOLVER))

    @one_thread()
    def train(self, client: Client) -> Update:
        """Send the moments in round 1, and later the change of the low-rank matrices."""
        model, images = self.restore(client.setting, client.group, client.incoming), float(len(client.train))
        unchanged = {name: torch.zeros_like(t) for name, t in client.incoming.items()}
        if not client.base:
            return Update(unchanged | _moments(client, model), images)
        attention = cast(LowRank, model).fast_attention() if self.params.fast_attention else nullcontext()
        with attention, client.steps.stretching(model):
            loss = self._fit(model, client)
        changed = {name: t - client.incoming[name] for name, t in model.state_dict().items()}
        return Update(unchanged | changed, images, {"loss": loss} if math.isfinite(loss) else {})

    def implausible(self, update: Tensors, model: Tensors) -> str:
        """Features have length 1, so no mean moment is larger."""
        moments = (t for name, t in update.items() if name.startswith((FOR_HEAD, FOR_PROBE)))
        return "a mean moment is above 1" if any(t.abs().max() > 1.001 for t in moments) else ""

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Fit the head and the probe in round 1, and later average the low-rank matrices."""
        model, mean = state.tensors[ALL], folded[ALL]
        if PENALTIES not in model:
            step = {name: t for name, t in mean.items() if name not in (WEIGHT, BIAS, PROBE)}
            return super().merge(state, {ALL: step}, server_lr)
        fitted = _head(Moments.of(FOR_HEAD, mean), model[WEIGHT])
        fitted[PROBE] = Moments.of(FOR_PROBE, mean).probe(mean[PENALTIES])
        return replace(state, tensors={ALL: omit(model, ONCE) | fitted})

    def recipe_of(self, images: int) -> Recipe:
        """Return how an owner with so many images trains. Its batches have equal sizes."""
        batch = self.params.batch or min(max(SMALLEST_BATCH, images // ENOUGH_STEPS), LARGEST_BATCH)
        named = self.params.model_dump(include={"lr", "epochs", "class_weight"})
        return Recipe(betas=(0.9, 0.999), eps=1e-8, batch=batch, **named).conditioned()

    def adam_steps(self, experiment: Experiment, images: int) -> int:
        """Those of the owner's recipe."""
        return self.recipe_of(images).adam_steps(images)

    def _adapter_params(self, setting: Setting) -> Lora.Params:
        has_mlps = any("mlp" in name for name in matrices(image_tower(setting)))
        return self.params.model_copy(update={"targets": self.params.targets or (("mlp",) if has_mlps else ())})

    def _fit(self, model: nn.Module, client: Client) -> float:
        """Train in place, and return the mean loss."""
        keep_freed_memory()
        train, recipe, draw = client.train, self.recipe_of(len(client.train)), client.generator("batches")
        optimiser = recipe.optimise(model.parameters())  # keeping Adam's moments between rounds gains no accuracy
        optimiser.lr *= lr_factor(client.base, client.setting.experiment.rounds.versions)
        batch_loss = TargetLoss(model, partial(functional.cross_entropy, label_smoothing=SMOOTHING))
        chosen = client.steps.choose(partial(epochs, train, recipe), draw)
        batches, losses = [batch for epoch in chosen for batch in epoch], []
        with closing(each_batch(train.x, batches)) as images:
            for batch in activity.counting("training", batches, len(batches)):
                optimiser.zero_grad()
                losses.append(batch_loss.backward(next(images), train.y[batch]))
                nn.utils.clip_grad_norm_(model.parameters(), MAX_GRADIENT)
                optimiser.step()
        return float(torch.stack(losses).mean())


def lr_factor(base: int, versions: int) -> float:
    """Return the share of the learning rate in a round that starts from this version, which is at least 1."""
    return min(1, base / WARM_UP_ROUNDS) * max(1, versions - base) / max(1, versions - 1)


def _moments(client: Client, model: nn.Module) -> Tensors:
    """The owner's tensors of round 1. After an earlier run, the head must suit the tower that it has tuned."""
    assert client.frozen is not None, "the trait `probes` asks for them"
    setting, x, y, classes = client.setting, client.frozen.x, client.frozen.y, len(client.setting.classes)
    dtype = client.update_dtype
    features = (with_precision(part, (setting.dim, *setting.statistics), dtype) for part in in_chunks(x))
    moments = mean_moments(FOR_PROBE, (frozen_probe.inputs(part, setting.dim) for part in features), y, classes, dtype)
    if setting.experiment.start_from:
        model.readout = nn.Identity()
        x = logits_of(model, client.train)
    embeddings = (functional.normalize(part[:, : setting.dim].to(dtype), dim=1) for part in in_chunks(x))
    own_penalty = frozen_probe.PENALTY / setting.experiment.rounds.in_flight / len(y)  # its mean is PENALTY / images
    penalties = own_penalty / frozen_probe.input_shares(setting.dim, setting.statistics).to(dtype)
    return moments | mean_moments(FOR_HEAD, embeddings, y, classes, dtype) | {PENALTIES: penalties}


def _head(moments: Moments, before: torch.Tensor) -> Tensors:
    """Linear discriminant analysis with the shrunk total covariance. before: the weights of version 0.

    A class without images keeps its direction, so that an owner who joins later can still teach it.
    """
    is_present = moments.shares > 1e-9
    shares = moments.shares.where(is_present, moments.shares.masked_fill(~is_present, 1).min() / len(before))
    weights = moments.ridge(SHRINKAGE * len(moments.mean)) / shares[:, None]
    bias = shares.log() - (weights * moments.with_labels.T).sum(dim=1) / (2 * shares)
    length = weights.norm(dim=1).max() if is_present.sum() > 1 else before.norm(dim=1).max()
    weights = weights.where(is_present[:, None], length * _directions(before))
    return {WEIGHT: weights.float().contiguous(), BIAS: (bias - weights @ moments.mean).float()}


def _directions(head: torch.Tensor) -> torch.Tensor:
    """A unit row for each class. Classes with equal texts get random ones, or no tower could tell them apart."""
    rows = functional.normalize(head, dim=1)
    is_shared = (rows @ rows.T >= SAME).sum(dim=1, keepdim=True) > 1
    drawn = torch.randn(head.shape, generator=torch.Generator().manual_seed(0)).to(head)
    return functional.normalize(drawn.where(is_shared, head - head.mean(dim=0)).double(), dim=1)
