"""Compares the joint model with what an owner has alone, on the same images. Everything here is on the CPU."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

import torch
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import Tensors
from quorate.data.train_test_split import Parts
from quorate.learning.linear.own_model import Head, OwnModel, fit_alone, image_weights, indicators, known
from quorate.learning.linear.personal_model import PersonalModel, adapt, adapt_noisy, with_temperature
from quorate.learning.method import Examples
from quorate.learning.objectives import log_odds
from quorate.learning.setting import Setting
from quorate.schemas.scores._paired import Asked, Paired
from quorate.schemas.scores.benefit import Baselines
from quorate.schemas.scores.class_scores import Predictions
from quorate.workers.execution.resources import select
from quorate.workers.scoring._own_flag import own_flag
from quorate.workers.scoring._pairing import grouped_pairs, units_in
from quorate.workers.scoring.owner_scores import Evaluation, Scored, Turn
from quorate.workers.scoring.ranking import mean_auc


@dataclass(frozen=True)
class Alone:
    """Fits and scores an owner's own models. Fitting raises OutOfTime when the monotonic clock passes `until`.

    joint: the evaluation of the joint model. features: of all images of the owner.
    """

    joint: Evaluation
    features: Examples
    setting: Setting
    until: float = math.inf

    def fit(self, turn: Turn, *, balanced: bool) -> OwnModel:
        """The own model of a turn. Without training images it has only those for validation, or is zero-shot."""
        parts = turn.parts
        if self.setting.experiment.may_lack_validation and not len(parts.val):  # an untuned baseline would be weak
            parts = self._with_validation(parts)
        train, val, beside = (select(self.features, part) for part in (parts.train, parts.val, parts.beside_val))
        zero_shot = _scores(self.setting.scale * self.setting.texts.cpu().T, train.y).T
        fit = partial(fit_alone, balanced=balanced, until=self.until, beside_val=beside)
        if len(train):
            return fit(train, val, zero_shot, sample=self.setting.experiment.evaluate.tuning_images)
        width, length = self.features.x.shape[1], self.features.x[:1].norm() if self.setting.statistics else 1.0
        prior = Head(functional.pad(length * zero_shot, (0, width - self.setting.dim)), torch.zeros(len(zero_shot)))
        head = fit(val, train, zero_shot).head if len(val) else prior
        return OwnModel(head, prior(val.x))

    def _with_validation(self, parts: Parts) -> Parts:
        """The split in which a fifth of the training images validates, except those that may only train."""
        owner = self.joint.owner
        fifth = parts.train[units_in(owner, parts.train).numpy() % 5 == 4]
        turn = replace(parts.with_turn(fifth, parts.test), beside_val=parts.beside_val)
        return turn.scoring_only(owner.images.may_test)

    def personal(self, turn: Turn, own: OwnModel, *, balanced: bool, cached: bool) -> Tensors:
        """The personal model of a turn. cached: the joint model takes features as its input."""
        train, val = (self.features.y[torch.from_numpy(part)] for part in (turn.parts.train, turn.parts.val))
        joint = _scores(turn.val.logits, val).nan_to_num(0, 0, 0) if len(val) else own.validation
        repeated = grouped_pairs(turn.val.unit_numbers)
        if cached and self.setting.experiment.unit_privacy:
            tensors = adapt_noisy(joint, own, train, val, grouped_pairs=repeated)
            return tensors if len(val) else self._calibrated_by_test(turn, tensors)
        return adapt(joint, own if cached else None, train, val, balanced, grouped_pairs=repeated)

    def _calibrated_by_test(self, turn: Turn, personal: Tensors) -> Tensors:
        """The test images set only the last temperature. The blend decides the answers, so it must not see them."""
        if not len(turn.parts.test):
            return personal
        joint = turn.test.logits.nan_to_num(0, 0, 0)
        repeated = grouped_pairs(turn.test.unit_numbers)
        return with_temperature(personal, joint, self._test(turn), turn.test.y, repeated)

    def personal_on_all_folds(self, heads: Sequence[Head], *, balanced: bool, cached: bool) -> Tensors:
        """The personal model that an owner keeps after cross-validation. heads: the own model of each fold."""
        parts, tested = self.joint.owner.parts, self.joint.test
        left_out = _scores(self.scored(heads).logits, tested.y)
        own = OwnModel(self.fit(self.joint.kept, balanced=balanced).head, left_out)
        turn = Turn(parts.with_turn(parts.tested, parts.test), tested, self.joint.kept.test)
        return self.personal(turn, own, balanced=balanced, cached=cached)

    def scored(self, heads: Sequence[Head]) -> Scored:
        """The test images, each by the head of its turn."""
        scores = [head(self._test(turn)) for head, turn in zip(heads, self.joint.tests, strict=True)]
        return _scored(torch.cat(scores), self.joint.test.y)

    def blended(self, personal: Sequence[Tensors]) -> Scored:
        """The test images, each by the personal model of its turn."""
        models = (PersonalModel(nn.Identity(), tensors) for tensors in personal)
        pairs = zip(models, self.joint.tests, strict=True)
        logits = [model.blend(turn.test.logits, self._test(turn)) for model, turn in pairs if len(turn.test.y)]
        return Scored(torch.cat(logits), self.joint.test.y)

    def against_others(self, others: Sequence[Sequence[Sequence[Head]]]) -> Paired:
        """The answer to the third question. others: of each other owner, the kinds of its model."""
        right = torch.stack([self.scored(self._best_of(kinds, _right)).right for kinds in others]).double().mean(dim=0)
        return self.joint.paired(right, self.joint.test.right).model_copy(update={"models": len(others)})

    def against_others_by_auc(self, others: Sequence[Sequence[Sequence[Head]]]) -> dict[Asked, Paired]:
        """The same by mean AUCs, if the images have several labels."""
        if self.joint.test.y.dim() == 1:
            return {}
        models = [self.scored(self._best_of(kinds, _ranked)) for kinds in others]
        answers = self.joint.by_auc("other_owners", models, self.joint.test)
        return {asked: pair.model_copy(update={"models": len(others)}) for asked, pair in answers.items()}

    def _best_of(self, kinds: Sequence[Sequence[Head]], merit: Callable[[Scored], float]) -> list[Head]:
        """For each turn, the head of the kind with the most merit on its validation images; else of the first kind.

        kinds: each is a head for each turn, or one for all.
        """
        best = []
        for number, turn in enumerate(self.joint.tests):
            val, heads = select(self.features, turn.parts.val), [kind[number % len(kind)] for kind in kinds]
            merits = [merit(_scored(head(val.x), val.y)) if len(val) else 0.0 for head in heads]
            best.append(heads[merits.index(max(merits))])
        return best

    def answer(self, heads: Sequence[Head], *, balanced: bool) -> dict[Asked, Paired]:
        """The answer to the first or the second question. heads: the own model of each turn."""
        alone, joint = self.scored(heads), self.joint
        asked: Asked = "equal_classes" if balanced else "own_images"
        pair = joint.paired(alone.right, joint.test.right, balanced=balanced)
        return {asked: pair, **joint.by_auc(asked, [alone], joint.test)}

    def _test(self, turn: Turn) -> torch.Tensor:
        return select(self.features, turn.parts.test).x


@dataclass(frozen=True)
class Comparison:
    """The federation against an owner alone. personal, predictions: of the personal model, if there is one.

    pairs: the answers for the verdict. heads: the owner's own model in each turn that tests.
    """

    baselines: Baselines | None
    personal: Tensors
    predictions: Predictions | None
    pairs: dict[Asked, Paired] = field(default_factory=dict)
    heads: list[Head] = field(default_factory=list)

    @property
    def head(self) -> Head | None:
        """The only one in a run without folds."""
        return self.heads[0] if self.heads else None


def compare(
    found: Evaluation, features: Examples, setting: Setting, *, cached: bool, until: float = math.inf
) -> Comparison:
    """Fit the owner's own models, and its personal ones if the experiment asks for them. Raises OutOfTime.

    features: of all images of the owner. cached: the joint model takes them as its input.
    """
    alone, spec = Alone(found, features, setting, until), setting.experiment.evaluate
    balanced = spec.score != "accuracy"
    own = [alone.fit(turn, balanced=balanced) for turn in found.tests]
    pairs, heads = zip(found.tests, own, strict=True), [model.head for model in own]
    personal = [
        alone.personal(*pair, balanced=balanced, cached=cached)
        for pair in pairs
        if setting.experiment.makes_personal_models
    ]
    kept = personal[0] if personal else {}
    if personal and found.owner.parts.test_folds:
        kept = alone.personal_on_all_folds(heads, balanced=balanced, cached=cached)
    if kept and cached and setting.experiment.sites and setting.experiment.unit_privacy:
        kept = kept | own_flag(found.kept, features, setting)
    if not len(found.test.y):
        return Comparison(None, kept, None, heads=heads)
    models = {"joint": found.test, "alone": alone.scored(heads)}
    if found.zero_shot:
        models["zero_shot"] = found.zero_shot
    if personal:
        models["personal"] = alone.blended(personal)
    if spec.per_class:
        counts = indicators(found.train, len(heads[0].bias)).sum(dim=0) - known(found.train).sum(dim=0) / 2
        models["commonest"] = _scored(counts.expand(len(found.test.y), -1), found.test.y)
    gained = found.paired(models["alone"].right, models.get("personal", found.test).right, balanced=balanced)
    answers = alone.answer(heads, balanced=balanced)
    if personal:
        answers |= {"personal": gained, **found.by_auc("personal", [models["alone"]], models["personal"])}
    predictions = models["personal"].predictions if personal and spec.per_class else None
    baselines = _baselines(models, image_weights(found.test.y, balanced), gained.variance)
    return Comparison(baselines, kept, predictions, answers, heads)


def _right(model: Scored) -> float:
    return float(model.right.sum())


def _ranked(model: Scored) -> float:
    found = mean_auc(log_odds(model.logits), model.y, model.unit_numbers)
    return found.value if found else 0.0


def _baselines(models: dict[str, Scored], weights: torch.Tensor, variance: float) -> Baselines:
    shares = weights.double() / weights.double().sum()
    accuracies = {name: round(float((shares * model.right).sum()), 9) for name, model in models.items()}
    return Baselines(**accuracies, variance=variance)


def _scores(logits: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
    """A column for each class: with several labels, log-odds take the place of the neutral logit."""
    return logits if y.dim() == 1 else log_odds(logits)


def _scored(scores: torch.Tensor, y: torch.Tensor) -> Scored:
    return Scored(scores if y.dim() == 1 else functional.pad(scores, (0, 1)), y)
