"""Watches which images runs of `logistic` on the toy backbone train on, and which models score which images.

It reads no record of a split. It knows an image by its feature and a model by its weights, so it also sees which model
of the earlier run a new one starts from. It trusts that the solver leaves out the folds that it is told to.
"""

from dataclasses import dataclass, field
from pathlib import Path

import pytest
import torch
from PIL import Image
from torch.nn import functional

from quorate.compute.tensors import Tensors
from quorate.data.encoding.half_features import dense
from quorate.infra.object_store.blobs import FileBlobs
from quorate.learning.methods.logistic import Logistic
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.messages import ALL
from quorate.workers.scoring.scorer import Scorer
from tests.support.toys import ToyBackbone

PAIRS = [(fold, (fold + 1) % 5) for fold in range(5)]
"""The folds that each of the models A to E leaves out."""

LEFT_OUT = [(), *((fold,) for fold in range(5)), *PAIRS]
"""By these folds a cross-validated run asks for a model. The first is the delivered one."""


@dataclass
class Seen:
    """What one run has done. Images are numbers.

    labels: of the training and validation images. folds: of the training images; None without folds.
    scorings: the weights of a model, with images that it has scored. start: version 0.
    """

    labels: dict[int, str] = field(default_factory=dict)
    folds: dict[int, int | None] = field(default_factory=dict)
    validated: set[int] = field(default_factory=set)
    scorings: list[tuple[torch.Tensor, set[int]]] = field(default_factory=list)
    start: Tensors = field(default_factory=dict)

    @property
    def tested(self) -> set[int]:
        return set().union(*(images for _, images in self.scorings)) - self.validated


class Watcher:
    """seen: of the run that is going on. models: the weights of each finished model, and what it has learned from."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.seen = Seen()
        self.models: list[tuple[torch.Tensor, set[int]]] = []
        self._features: list[torch.Tensor] = []
        self._method = Logistic(Logistic.Params())
        train, logits = Logistic.train, Scorer.logits

        def watched_train(method, client):
            images = self._recognised(client.train.x, client.train.y, client.setting.classes)
            folds = [None] * len(images) if client.folds is None else client.folds.tolist()
            self.seen.folds |= zip(images, folds, strict=True)
            self.seen.validated.update(self._recognised(client.val.x, client.val.y, client.setting.classes))
            if client.base == 0:
                self.seen.start = dict(client.incoming)
            return train(method, client)

        def watched_logits(scorer, model, examples, part):
            if hasattr(model, "weight"):  # zero-shot has none
                images = self._recognised(dense(examples.x)[part])
                self.seen.scorings.append((model.weight.detach().clone(), set(images)))
            return logits(scorer, model, examples, part)

        patch.setattr(Logistic, "train", watched_train)
        patch.setattr(Scorer, "logits", watched_logits)

    def add(self, image: Image.Image) -> int:
        """Return the number of a new image."""
        backbone = ToyBackbone(ToyBackbone.Params())
        self._features.append(functional.normalize(backbone.encode_images(backbone.preprocess(image)[None]))[0])
        return len(self._features) - 1

    def finish(self, run: str) -> Seen:
        """Add the models of a finished run, and return what it has done. Only the store has the models of its folds."""
        commits = Commits(run, FileBlobs(Path(".quorate/blobs").absolute()))
        commit = commits.last()
        seen, self.seen, last = self.seen, Seen(), commits.get_model(commit.models[commit.version][ALL])
        if not self.models:
            self.models.append((seen.start["weight"], set()))
        has_folds = any(fold is not None for fold in seen.folds.values())
        starts = {folds: self.learned(self._weights(seen.start, folds)[0]) for folds in LEFT_OUT if has_folds}
        self.models.append((last["weight"], self.learned(seen.start["weight"]) | seen.folds.keys() | seen.validated))
        for folds in LEFT_OUT[1:] if has_folds else ():
            inherited = set().union(*(starts[pair] for pair in PAIRS if set(folds) <= set(pair)))
            trained = {image for image, fold in seen.folds.items() if fold not in folds}
            self.models += [(weights, inherited | trained | seen.validated) for weights in self._weights(last, folds)]
        return seen

    def learned(self, weights: torch.Tensor) -> set[int]:
        """The images that the model with these weights has learned from. Not all rows need match: classes change."""
        equal = [int((weights[:, None] == known).all(dim=2).any(dim=1).sum()) for known, _ in self.models]
        assert max(equal), "a model is in use that no run has made"
        return self.models[equal.index(max(equal))][1]

    def _weights(self, model: Tensors, folds: tuple[int, ...]) -> list[torch.Tensor]:
        """Of the model without these folds: tuned, and untuned."""
        if not folds:
            return [model["weight"]]
        return [self._method.without(model, folds, tuned=tuned)["weight"] for tuned in (True, False)]

    def _recognised(self, x, y=None, classes=()) -> list[int]:
        distances, images = torch.cdist(functional.normalize(dense(x).float()), torch.stack(self._features)).min(dim=1)
        assert (distances < 0.01).all(), "an image is in use that nobody has drawn"
        if y is not None:
            self.seen.labels |= zip(images.tolist(), (classes[place] for place in y.tolist()), strict=True)
        return images.tolist()
