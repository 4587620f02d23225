"""The classifier of every method and every adapter answers like the model that the owners have scored.

tests/runs/test_every_method.py and test_every_export.py compare the exported programs with these classifiers.
"""

from pathlib import Path

import pytest
import torch

from quorate.learning.inference.adapter_file import Adapter
from quorate.learning.inference.classifier import attached
from quorate.learning.setting import agree
from quorate.plugin import Choice
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.experiment import Model, Setting
from tests.support.objectives import FOR_CLASSES
from tests.support.product import ALL, Features, fingerprint, load, names
from tests.support.toys import experiment

METHODS = [Choice(name=name) for name in FOR_CLASSES]
ADAPTERS = [Choice(name="fedavg", params={"adapter": name}) for name in names("quorate.learning.adapters")]


@pytest.mark.parametrize("method", [*METHODS, *ADAPTERS], ids=lambda c: "-".join([c.name, *c.params.values()]))
def test_the_classifier_gives_the_probabilities_of_the_model(method: Choice, tmp_path: Path) -> None:
    model = Model(backbone=Choice(name="tiny"), prompts=("a picture of a {}",), classes=("cat", "dog", "tree"))
    asked = experiment(method=method, model=model)
    features = Features(load("quorate.models", model.backbone), tmp_path)
    of = agree(Setting(experiment=asked, classes=model.classes, fingerprint=features.backbone.fingerprint), features)
    plugin, noise = load("quorate.learning.methods", method), torch.Generator().manual_seed(0)
    tensors = {k: t + 0.1 * torch.randn(t.shape, generator=noise) for k, t in plugin.init(of).tensors[ALL].items()}
    facts = AdapterFacts(
        method=method, classes=of.classes, prompts=model.prompts, backbone=model.backbone, run="r", version=0,
        backbone_fingerprint=of.fingerprint, sha256=fingerprint(tensors),
    )  # fmt: skip
    module, judged = attached(Adapter(facts, tensors), features).module, plugin.personal(of, ALL, tensors, {})
    cached = plugin.traits.cached
    x = 3 * torch.randn(7, *((of.dim,) if cached else (3, 32, 32)), generator=noise)
    with torch.no_grad():
        rounded = x.half().float() if cached else x  # as the features of a run are
        assert torch.allclose(module(x), torch.softmax(judged(rounded), dim=1), atol=1e-5)
