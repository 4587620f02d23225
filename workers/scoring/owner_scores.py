"""Turns the logits for an owner's images into the numbers that it reports. Everything here is on the CPU."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import accumulate
from typing import Any

import torch
from torch import nn

from quorate.compute.device import CPU
from quorate.data.splitting.owners import Owner
from quorate.data.train_test_split import CHECKING_FOLD, Parts
from quorate.learning.captions import Captions, embed_texts
from quorate.learning.linear.own_model import image_weights
from quorate.learning.method import Examples
from quorate.learning.objectives import is_right, log_odds
from quorate.learning.rare_classes import rare_classes
from quorate.learning.retrieval import recalls, totals, weighted
from quorate.learning.training import logits_of, targets_of
from quorate.schemas.experiment import Evaluate
from quorate.schemas.messages import ClientResult
from quorate.schemas.objective import PRESENT, UNKNOWN
from quorate.schemas.scores._paired import BY_AUC, FOLD_FACTOR, Asked, Paired, of_folds
from quorate.schemas.scores.class_scores import Predictions
from quorate.schemas.scores.headline import RARE_CLASS, VALIDATION_IMAGES, VALIDATION_SCORES
from quorate.schemas.scores.ranking import AUC, AUC_VARIANCE, ZERO_SHOT_AUC
from quorate.schemas.scores.retrieval import ReportedRecalls
from quorate.workers.scoring._pairing import grouped_pairs, paired
from quorate.workers.scoring.predictions import count_predictions, histograms
from quorate.workers.scoring.ranking import MeanAuc, mean_auc, mean_of_models, paired_auc


@dataclass(frozen=True)
class Scored:
    """What a model makes of some images. logits: (N, classes). y: as in `Examples`.

    units: (N,), numbers below N that images of one group, and copies, share. None: each image stands by itself.
    _distances: (N,), from the training images, if the model has their outline.
    captions: those of the images, as the model embeds them. The logits are then the embeddings of the images.
    has_rare_class: the model is private, and the noisy counts of its training have shown one.
    """

    logits: torch.Tensor
    y: torch.Tensor
    units: torch.Tensor | None = None
    _distances: torch.Tensor | None = None
    captions: Captions | None = None
    has_rare_class: bool = False

    @staticmethod
    @torch.no_grad()
    def of(model: nn.Module, examples: Examples, device: torch.device = CPU) -> "Scored":
        """Apply a model that is on this device."""
        if captions := examples.captions if len(examples) else None:
            distinct, rows = torch.unique(captions.rows, return_inverse=True)
            captions = Captions(embed_texts(model, captions.table[distinct]), rows, captions.counts)
        return Scored(logits_of(model, examples.to(device)).cpu(), targets_of(model, examples), captions=captions)

    @cached_property
    def hits(self) -> torch.Tensor:
        """With captions: what each image adds to the six recalls and to their mean (N, 7)."""
        assert self.captions is not None
        return weighted(recalls(self.logits, self.captions.features, self.captions.images), self.captions.counts)

    def recalls(self, zero_shot: "Scored | None") -> ReportedRecalls | None:
        """Return those among these images; None without captions. The variances take units as independent."""
        if self.captions is None:
            return None
        expected = weighted(self.hits[:, :-1].mean(dim=0).expand(len(self.y), -1), self.captions.counts)
        errors = (self.hits - expected) / len(self.y)
        variances = tuple(round(float(self.unit_numbers.bincount(own).square().sum()), 9) for own in errors.T)
        before = totals(zero_shot.hits) if zero_shot else None
        return ReportedRecalls(images=len(self.y), joint=totals(self.hits), variances=variances, zero_shot=before)

    def _take(self, places: torch.Tensor) -> "Scored":
        """The logits and the labels of some of the images."""
        return Scored(self.logits[places], self.y[places])

    @property
    def unit_numbers(self) -> torch.Tensor:
        """`units`, also if there are no groups."""
        return torch.arange(len(self.y)) if self.units is None else self.units

    @cached_property
    def right(self) -> torch.Tensor:
        """1 for each image that the model gets right, else 0."""
        return is_right(self.logits, self.y).float()

    def right_when_mixed(self, other: "Scored", shares: Sequence[float]) -> torch.Tensor:
        """Return `right` with each of these shares of another model's logits: (shares, N)."""
        mixes = ((1 - share) * self.logits + share * other.logits for share in shares)
        return torch.stack([is_right(logits, self.y).float() for logits in mixes])

    @property
    def predictions(self) -> Predictions:
        """Without histograms, which `pooled` makes for all clients of a task."""
        return count_predictions(self.logits, self.y, self.units, with_histograms=False)


@dataclass(frozen=True)
class Turn:
    """A split on which an owner's own model is fitted and tested, with the joint model's logits for two of its parts.

    That joint model has not learned from the test images.
    """

    parts: Parts
    val: Scored
    test: Scored


@dataclass(frozen=True)
class Evaluation:
    """The model of a task on the images of one owner.

    train: the labels of the training images. zero_shot: the frozen backbone on the test images, if it is asked for.
    earlier: the model of `start_from` on the test images, at the end of a run. It gives minus infinity to new classes.
    _choosing: the places of the validation images that may choose the model; None for all.
    turns: with `use_all_labels`, first the one for the models that the owner keeps, and then one for each test fold.
    folds: as `Scorer.like_delivered` scores them, if the model is calibrated.
    """

    owner: Owner
    train: torch.Tensor
    val: Scored
    test: Scored
    zero_shot: Scored | None
    earlier: Scored | None = None
    _choosing: torch.Tensor | None = None
    turns: tuple[Turn, ...] = ()
    folds: tuple[Scored, ...] = ()

    @cached_property
    def kept(self) -> Turn:
        """The turn in which the owner fits the models that it keeps. Its validation images also set the flags."""
        return self.turns[0] if self.turns else Turn(self.owner.parts, self.val, self.test)

    @property
    def tests(self) -> tuple[Turn, ...]:
        """The turns whose test images make up `test`."""
        return self.turns[1:] or (self.kept,)

    @property
    def uncalibrated(self) -> list[Scored]:
        """The test images that take no part in the calibration."""
        if not (self.folds and self.turns[1:]):
            return [self.test]
        return [replace(self.tests[CHECKING_FOLD].test, logits=self.folds[CHECKING_FOLD].logits)]

    @property
    def calibrating(self) -> list[Scored]:
        """The images that choose the temperature. A single fold would be too few."""
        checking = CHECKING_FOLD if self.turns[1:] else None
        return [fold for number, fold in enumerate(self.folds) if number != checking] or [self.kept.val]

    def paired(self, before: torch.Tensor, after: torch.Tensor, *, balanced: bool = False) -> Paired:
        """Two models on the test images. before, after: whether each gets an image right."""
        return self.widened(paired(before, after, self.test.unit_numbers, image_weights(self.test.y, balanced)))

    def paired_recalls(self, before: torch.Tensor) -> Paired:
        """The mean recalls of another model and of this one. before: the other's `hits`."""
        return paired(before[:, -1], self.test.hits[:, -1], self.test.unit_numbers)

    def widened(self, pair: Paired) -> Paired:
        """The pair with a variance that also holds if folds were tested."""
        return of_folds(pair) if self.turns[1:] else pair

    def mean_auc(self, model: Scored | None) -> MeanAuc | None:
        """That of a model on the test images; None unless they have several labels, and one can be ranked."""
        y = self.test.y
        if model is None or not _has_labels(y) or not len(y):
            return None
        folds = torch.arange(len(self.tests)).repeat_interleave(torch.tensor([len(t.test.y) for t in self.tests]))
        return mean_auc(log_odds(model.logits), y, self.test.unit_numbers, folds)

    def by_auc(self, asked: Asked, before: Sequence[Scored], after: Scored) -> dict[Asked, Paired]:
        """The answer by mean AUCs, if the question has one. before: models whose mean is compared with `after`."""
        if asked not in BY_AUC or (ranked := self.mean_auc(after)) is None:
            return {}
        others = mean_of_models(list(filter(None, map(self.mean_auc, before))))
        return {BY_AUC[asked]: self.widened(paired_auc(others, ranked))}

    @property
    def _validation(self) -> Scored:
        return self.val if self._choosing is None else self.val._take(self._choosing)

    def metrics(self) -> dict[str, float]:
        """Accuracies and numbers of images. An accuracy without images is nan."""
        tail = _is_rare(self.test.y, self.train)
        right = {"accuracy": self.test.right, "tail": self.test.right[tail], "validation": self._validation.right}
        if self.zero_shot:
            right |= {"zero_shot": self.zero_shot.right, "tail_zero_shot": self.zero_shot.right[tail]}
        images = {"examples": float(len(tail)), "tail_examples": float(tail.sum())}
        if pairs := grouped_pairs(self.test.unit_numbers):
            images["grouped_pairs"] = float(pairs)
        accuracies = {name: float(values.mean()) for name, values in right.items()}
        of_model = {RARE_CLASS: 1.0} if self.test.has_rare_class else {}
        return accuracies | images | of_model | self._ranking() | self._for_best_version()

    def _for_best_version(self) -> dict[str, float]:
        """The number of validation images, and their mean recall or mean AUC if they have one."""
        val = self._validation
        if not len(val.y):
            return {}
        found = {VALIDATION_IMAGES: float(len(val.y))}
        if val.captions:
            found[VALIDATION_SCORES["recall"]] = float(val.hits[:, -1].mean())
        elif _has_labels(val.y) and (ranked := mean_auc(log_odds(val.logits), val.y, val.unit_numbers)):
            found[VALIDATION_SCORES["auc"]] = round(ranked.value, 9)
        return found

    def _ranking(self) -> dict[str, float]:
        if (ranked := self.mean_auc(self.test)) is None:
            return {}
        variance = (FOLD_FACTOR if self.turns[1:] else 1) * ranked.variance
        found = {AUC: round(ranked.value, 9), AUC_VARIANCE: min(1.0, variance)}
        before = self.mean_auc(self.zero_shot)
        return found | ({ZERO_SHOT_AUC: round(before.value, 9)} if before else {})

    def change(self) -> dict[Asked, Paired]:
        """The comparison with the earlier model, if there is one. It covers only the classes that both know."""
        if not (self.earlier and len(self.test.y)):
            return {}
        if self.test.captions:  # each model has its own embeddings of the captions
            pair = paired(self.earlier.right, self.test.right, self.test.unit_numbers)
            return {"earlier": pair, "recall_earlier": self.paired_recalls(self.earlier.hits)}
        y, is_new = self.test.y, self.earlier.logits.isneginf().all(dim=0)
        if y.dim() == 1:
            counts = ~is_new[y]
        else:
            y = y.to(torch.int8).masked_fill(is_new[:-1], UNKNOWN)
            counts = torch.ones(len(y), dtype=torch.bool)
        if not counts.any():
            return {}
        before, after = replace(self.earlier, y=y), replace(self.test, y=y)
        pair = paired(before.right[counts], after.right[counts], after.unit_numbers[counts])
        return {"earlier": self.widened(pair), **replace(self, test=after).by_auc("earlier", [before], after)}


def pooled(result: ClientResult, clients: Sequence[Evaluation], spec: Evaluate) -> ClientResult:
    """The result of one client, with the sums over all clients of its task: that is smaller and reveals less."""
    sums: dict[str, Any] = {}
    after, before = joined([c.test for c in clients]), joined([c.zero_shot for c in clients])
    for name, whole in (("predictions", after), ("zero_shot_predictions", before)):
        if (own := getattr(result, name)) and whole:
            sums[name] = own.model_copy(update={"histograms": histograms(whole.logits, whole.y)})
    if spec.per_class and after and (earlier := joined([c.earlier for c in clients])):
        widest = max(clients, key=lambda client: len(client.turns))
        sums["class_changes"] = {c: widest.widened(pair) for c, pair in _class_changes(earlier, after).items()}
    if spec.counts_validation and (val := joined([c._validation for c in clients])):
        ranks = spec.thresholds is True or spec.score == "auc"
        sums["validation_predictions"] = count_predictions(val.logits, val.y, with_histograms=ranks)
    return result.model_copy(update=sums)


def _class_changes(before: Scored, after: Scored) -> dict[int, Paired]:
    """For each class with images, how many of them two models find."""

    def found(model: Scored, c: int, has: torch.Tensor) -> torch.Tensor:
        return model.right[has] if model.y.dim() == 1 else log_odds(model.logits[has])[:, c] > 0

    units = after.unit_numbers
    return {c: paired(found(before, c, has), found(after, c, has), units[has]) for c, has in _classes(after.y)}


def _classes(y: torch.Tensor) -> Iterator[tuple[int, torch.Tensor]]:
    """The classes that have images, each with a mask of these. Captions have none."""
    if y.dim() == 1:
        yield from ((c, y == c) for c in sorted(set(y.tolist())))
    elif not y.is_floating_point():
        yield from ((c, has) for c, has in enumerate(y.T == PRESENT) if has.any())


def joined(parts: Sequence[Scored | None]) -> Scored | None:
    """The images of all parts, which share no unit; None if there are none."""
    filled = [part for part in parts if part and len(part.y)]
    if not filled:
        return None
    starts = accumulate((len(p.y) for p in filled), initial=0)
    units = torch.cat([p.unit_numbers + start for p, start in zip(filled, starts, strict=False)])
    captions = filled[0].captions and Captions.concatenate([p.captions for p in filled if p.captions])
    return Scored(torch.cat([p.logits for p in filled]), torch.cat([p.y for p in filled]), units, captions=captions)


def _has_labels(y: torch.Tensor) -> bool:
    """Whether each image has several labels, and not a class or captions."""
    return y.dim() > 1 and not y.is_floating_point()


def _is_rare(test: torch.Tensor, train: torch.Tensor) -> torch.Tensor:
    """Of each test image, whether its class is rare in training. None is if images have no single class."""
    if test.dim() > 1:
        return test.new_zeros(len(test), dtype=torch.bool)
    return torch.isin(test, rare_classes(train))
