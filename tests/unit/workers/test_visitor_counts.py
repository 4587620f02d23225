"""The model for visitors gets no credit for images that it has learned from."""

from pathlib import Path

import numpy as np
import pytest
import torch
from torch import nn

from quorate.data.splitting.owners import Owner
from quorate.data.train_test_split import Parts
from quorate.learning.linear.folds import FOLDS_BEGUN
from quorate.learning.method import INNER
from quorate.plugin import Examples, Images
from quorate.workers.scoring.scorer import Scorer
from quorate.workers.scoring.visitor_counts import VisitorCounts
from tests.support import toys
from tests.support.product import ALL


class MisledByInnerBlocks:
    """A method whose heads are the same in all folds. The main model takes that of the inner blocks."""

    def restore(self, setting, group, tensors):
        head = nn.Linear(setting.dim, len(setting.classes), bias=False)
        head.load_state_dict({"weight": tensors.get(INNER + "weight", tensors["weight"])})
        return head

    def personal(self, setting, group, incoming, private):
        return self.restore(setting, group, incoming)

    def without(self, model, folds):
        return model


@pytest.mark.parametrize(("folds", "found"), [(FOLDS_BEGUN, 4), (INNER + FOLDS_BEGUN, 0)], ids=["own", "only inner"])
def test_an_image_of_a_fold_that_the_main_model_misses_counts_only_if_visitors_have_their_own_folds(folds, found):
    setting, every = toys.setting(), np.arange(4)
    tensors = {"weight": setting.texts, INNER + "weight": -setting.texts, folds: torch.ones(1)}
    labels = np.zeros_like(every)
    paths = tuple(Path(f"{i}.png") for i in every)
    images = Images(paths=paths, labels=labels, domains=("all",) * 4, classes=setting.classes)
    owner = Owner("north", images, Parts(every, every[:0], every[:0], folds=(every[:2], every[2:])))
    examples = Examples(setting.texts[labels], torch.from_numpy(labels))
    counts = VisitorCounts(Scorer(MisledByInnerBlocks(), setting, ALL, tensors)).of([(owner, examples)])[0]
    assert (counts.images, counts.main, counts.mixed[0]) == (4, 0, found)
