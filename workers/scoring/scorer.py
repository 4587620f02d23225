"""Applies the model of an evaluation task to images, and with cross-validation the models that leave folds out."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, cached_property

import numpy as np
import torch
from torch import nn

from quorate.compute.tensors import Tensors
from quorate.data.encoding.lazy_images import in_batches
from quorate.data.images import Indices
from quorate.data.splitting.owners import Owner
from quorate.learning.inference._familiar import Distance, distance_of
from quorate.learning.linear.folds import OUTSIDE_THE_OUTLINE, next_fold
from quorate.learning.linear.visitors import OnEmbedding, visitors_model
from quorate.learning.method import Examples, Method
from quorate.learning.readout import Cosine, WithZeroShot
from quorate.learning.setting import Setting
from quorate.learning.training import logits_of, one_thread
from quorate.schemas.zero_shot_share import ACCURACIES, may_unmix, shares
from quorate.workers.execution.resources import select
from quorate.workers.scoring._pairing import units_in
from quorate.workers.scoring.owner_scores import Scored, Turn, joined

Metrics = dict[str, float]


@dataclass(frozen=True)
class Scorer:
    """setting, incoming: on the device of the task. All results are on the CPU."""

    method: Method
    setting: Setting
    group: str
    incoming: Tensors
    _models: dict[tuple[int, ...], nn.Module] = field(default_factory=dict)

    def model(self, private: Tensors) -> nn.Module:
        """That of a client with this private state. All clients without one share a model, which is built once."""
        return self.method.personal(self.setting, self.group, self.incoming, private) if private else self._without()

    def for_visitor(self, owner: Owner, examples: Examples, metrics: Metrics) -> tuple[nn.Module, Metrics]:
        """The model for visitors, and the metrics with the owner's accuracies at lower shares of zero-shot."""
        model = visitors_model(self.method, self.setting, self.group, self.incoming)
        if not (isinstance(model, WithZeroShot) and may_unmix(self.setting.experiment) and len(owner.parts.test)):
            return model, metrics
        models = (model.model, OnEmbedding(model.zero_shot, self.setting.dim))
        trained, zero_shot = (self.logits(own, examples, owner.parts.test) for own in models)
        right = trained.right_when_mixed(zero_shot, shares(model.share)[:-1])
        return model, metrics | dict(zip(ACCURACIES[:-1], right.mean(dim=1).tolist(), strict=True))

    @one_thread()
    def logits(self, model: nn.Module, examples: Examples, part: Indices) -> Scored:
        """What a model makes of some of the examples.

        Noisy scores assume that no image changes the answer for another, so a model from outside gets one at a time.
        """
        experiment = self.setting.experiment
        device = self.setting.texts.device
        if experiment.evaluate.noisy_scores and ":" in experiment.method.name and len(part):
            found = [Scored.of(model, select(examples, image), device) for image in np.split(part, len(part))]
            return joined(found) or found[0]
        return Scored.of(model, select(examples, part), device)

    def zero_shot(self, features: Examples, part: Indices) -> Scored:
        """The same for the frozen backbone."""
        setting = self.setting
        return self.logits(OnEmbedding(Cosine(setting.texts, setting.scale), setting.dim), features, part)

    @one_thread()
    def scored(
        self, model: nn.Module, owner: Owner, examples: Examples, part: Indices, *, is_outlined: bool = False
    ) -> Scored:
        """As `logits`, with the units of the images and their distances from the outline, unless it has seen them."""
        distance = None if is_outlined else self._distance
        distances = torch.cat(list(map(distance, in_batches(select(examples, part).x)))) if distance else None
        return replace(self.logits(model, examples, part), units=units_in(owner, part), _distances=distances)

    def tested(self, owner: Owner, examples: Examples) -> Scored:
        """The logits for all images that an owner tests on, each from the model that has not learned from it."""
        turns = owner.parts.scored_turns
        found = [self.logits(self._without(*turn.left_out), examples, turn.images) for turn in turns]
        return joined(found) or found[0]

    def left_out(self, owner: Owner, examples: Examples, fold: int, folds: tuple[int, ...] = ()) -> Scored:
        """The logits for a fold, from the model that leaves it out. folds: all that it leaves out, if these are two."""
        return self.logits(self._without(*folds or (fold,)), examples, owner.parts.folds[fold])

    def turns(self, owner: Owner, examples: Examples, test: Scored) -> Iterator[Turn]:
        """The turns of `Evaluation`; none for an owner with a plain split. test: the model on the test part."""
        parts = owner.parts

        def left_out(fold: int, *folds: int) -> Scored:
            model = self._without(*folds)
            return self.scored(model, owner, examples, parts.folds[fold], is_outlined=fold not in OUTSIDE_THE_OUTLINE)

        if parts.folds:
            yield Turn(parts.tuning_turn(), left_out(0, 0), test)
        elif len(parts.former_val):  # the noise of privacy leaves the model little memory of these images
            val = self.scored(self._without(), owner, examples, parts.tuning)
            yield Turn(parts.tuning_turn(), val, test)
        for fold in range(len(parts.test_folds)):
            other = next_fold(fold)
            yield Turn(parts.fold_turn(other, fold), left_out(other, fold, other), left_out(fold, fold))

    def like_delivered(self, owner: Owner, examples: Examples) -> list[Scored]:
        """Each fold by the model that leaves it out, with logits that spread as widely as the delivered model's.

        A temperature suits one scale of logits, and nothing makes the models of the folds share the delivered one's.
        The scales are compared on the other folds, from which both models have learned.
        """
        folds = owner.parts.whole_folds
        scaled = list[Scored]()
        delivered = cache(lambda: self._spreads(self._without(), examples, folds))
        for fold, images in enumerate(owner.parts.folds):
            own, is_other = self._spreads(self._without(fold), examples, folds), torch.arange(len(folds)) != fold
            factor = (delivered()[is_other].sum() / own[is_other].sum()).nan_to_num(1.0, 1.0)
            found = self.left_out(owner, examples, fold)
            scaled.append(Scored(factor * found.logits, found.y, units_in(owner, images)))
        return scaled

    @one_thread()
    def _spreads(self, model: nn.Module, examples: Examples, folds: Sequence[Indices]) -> torch.Tensor:
        """For each fold, the summed lengths of the centred logits. No label counts, so this scores nothing."""
        logits = logits_of(model, select(examples, np.concatenate(folds)).to(self.setting.texts.device)).cpu()
        lengths = (logits - logits.mean(dim=1, keepdim=True)).norm(dim=1)
        return torch.stack([own.sum() for own in lengths.split(list(map(len, folds)))])

    def _without(self, *folds: int) -> nn.Module:
        if folds not in self._models:
            tensors = self.method.without(self.incoming, folds) if folds else self.incoming
            self._models[folds] = self.method.personal(self.setting, self.group, tensors, {})
        return self._models[folds]

    @cached_property
    def _distance(self) -> Distance | None:
        """From the training images, if the model has their outline."""
        distance = distance_of(self.incoming, (self.setting.dim, *self.setting.statistics))
        return distance.cpu() if distance else None
