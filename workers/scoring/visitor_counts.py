"""Counts, class by class, the images that the model for visitors finds with each share of zero-shot."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

import numpy as np
from torch import nn

from quorate.data.images import Indices
from quorate.data.splitting.owners import Owner
from quorate.learning.linear.model_tensors import ModelTensors
from quorate.learning.linear.visitors import unmixed_model
from quorate.learning.method import Examples
from quorate.schemas.scores.visitors import MixCounts
from quorate.schemas.zero_shot_share import shares
from quorate.workers.scoring._pairing import grouped_pairs, units_in
from quorate.workers.scoring.scorer import Scorer


@dataclass(frozen=True)
class VisitorCounts:
    """Each image is scored by models that have not learned from it, as far as the run has any."""

    scorer: Scorer
    _models: dict[tuple[int, ...], nn.Module] = field(default_factory=dict)

    def of(self, owners: Iterable[tuple[Owner, Examples]]) -> dict[int, MixCounts]:
        """Return the sums over these owners, by class."""
        parts = defaultdict[int, list[MixCounts]](list)
        for owner, examples in owners:
            outside = np.concatenate([owner.parts.val, owner.parts.test])
            for folds, images in [((), outside), *(((fold,), own) for fold, own in enumerate(owner.parts.folds))]:
                for label, counts in self._count(owner, examples, images, folds) if len(images) else ():
                    parts[label].append(counts)
        return {label: MixCounts.total(own) for label, own in sorted(parts.items())}

    def _count(
        self, owner: Owner, examples: Examples, images: Indices, folds: tuple[int, ...]
    ) -> Iterator[tuple[int, MixCounts]]:
        scorer, setting, units = self.scorer, self.scorer.setting, units_in(owner, images)
        main = scorer.logits(scorer._without(*folds), examples, images)
        own, zero_shot = scorer.logits(self._unmixed(folds), examples, images), scorer.zero_shot(examples, images)
        steps = shares(setting.experiment.model.zero_shot_for_visitors)
        found = own.right_when_mixed(zero_shot, steps)
        if folds and not self._has_own_folds:  # it has learned these images, so the main model must find them too
            found *= main.right_when_mixed(zero_shot, steps)
        for label in set(main.y.tolist()):
            has = main.y == label
            yield label, MixCounts(
                images=int(has.sum()), grouped_pairs=grouped_pairs(units[has]), main=int(main.right[has].sum()),
                mixed=tuple(found[:, has].sum(dim=1).long().tolist()),
            )  # fmt: skip

    def _unmixed(self, folds: tuple[int, ...]) -> nn.Module:
        scorer, folds = self.scorer, folds if self._has_own_folds else ()
        if folds not in self._models:
            tensors = scorer.method.without(scorer.incoming, folds) if folds else scorer.incoming
            self._models[folds] = unmixed_model(scorer.method, scorer.setting, scorer.group, tensors)
        return self._models[folds]

    @property
    def _has_own_folds(self) -> bool:
        """FedCLIP's gate for visitors has none beside inner blocks, because they would slow each round down."""
        tensors = ModelTensors(self.scorer.incoming)
        return not tensors.has_model_on_embedding or ModelTensors(tensors.on_embedding()).has_folds
