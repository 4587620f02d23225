"""The comparison with FedCLIP's released code, on a small program with the same functions, written from its loss."""

import re
import sys
from collections.abc import Callable
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner
from PIL import Image

from benchmarks.released_fedclip import main
from tests.support.toys import paint

SCRIPT = """
import clip, torch
from types import SimpleNamespace
from torch import nn
from torch.nn.functional import cross_entropy, normalize

def get_text_features_list(texts, model, device="cuda", train=False):
    return model.encode_text(torch.cat([clip.tokenize(t) for t in texts]).to(device))

clu = SimpleNamespace(get_text_features_list=get_text_features_list)

class ClipModelat:
    def __init__(self, name, device):
        self.model, self.preprocess = clip.load(name, device=device)
    def setselflabel(self, labels):
        self.labels = labels
    def initdgatal(self, loader):
        dim = next(iter(loader))[0].shape[1]
        self.img_adap = nn.Sequential(nn.Linear(dim, dim), nn.Tanh(), nn.Linear(dim, dim), nn.Softmax(dim=1))

def logits(model, images, texts):
    features = model.model.encode_image(images)
    return normalize(model.img_adap(features) * features) @ normalize(texts).T

def train(args, model, loader, optimizer, device):
    for images, texts, labels in loader:
        found = SCALE * logits(model, images, model.model.encode_text(texts))
        pairs = torch.arange(len(images))
        optimizer.zero_grad()
        ((cross_entropy(found, pairs) + cross_entropy(found.T, pairs)) / 2).backward()
        optimizer.step()

def test(args, model, loader, device):
    texts = clu.get_text_features_list(model.labels, model.model)
    found = [(logits(model, x, texts).argmax(dim=1) == y).float().mean().item() for x, _, y in loader]
    return found[0]

def communication(args, server, models, weights):
    states = [m.img_adap.state_dict() for m in models]
    mean = {k: sum(w * s[k] for w, s in zip(weights, states)) for k in states[0]}
    for model in (server, *models):
        model.img_adap.load_state_dict(mean)
    return server, models
"""


@pytest.fixture
def table(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Callable[[str], list[list[float]]]:
    """The rows that the command prints, by the scale of the cosines in the other program's training."""
    images = paint(tmp_path / "images", per_class=40)
    draw = np.random.default_rng(0)
    for path in sorted(images.rglob("*.png")):  # so that nobody is always right
        other = Image.new("RGB", (8, 8), tuple(draw.integers(256, size=3).tolist()))
        Image.blend(Image.open(path), other, 0.7).save(path)
    data = f"data={{name: folder, params: {{root: {images}}}, hold_out: [striped], partition: {{name: by_domain}}}}"
    changes = [data, "model={backbone: {name: 'tests.support.toys:ToyBackbone'}}", "method.params.lr=0.05"]
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))

    def run(scale: str) -> list[list[float]]:
        (tmp_path / "methods").mkdir(exist_ok=True)
        (tmp_path / "methods" / "fed_at_clip.py").write_text(SCRIPT.replace("SCALE", scale))
        for name in ("clip", "methods", "methods.fed_at_clip"):
            monkeypatch.delitem(sys.modules, name, raising=False)
        arguments = ["--code", str(tmp_path), "--rounds", "4", *(word for c in changes for word in ("--set", c))]
        done = CliRunner().invoke(main, arguments)
        assert done.exit_code == 0, done.output
        return [[float(cell) for cell in row.split()] for row in done.output.splitlines() if re.match(r" +\d+ ", row)]

    return run


def test_both_reach_the_same_accuracy_in_each_round(table: Callable[[str], list[list[float]]]) -> None:
    rows = table("model.model.logit_scale.exp()")
    assert [row[0] for row in rows] == [0, 1, 2, 3, 4]
    assert len({row[1] for row in rows}) > 1  # the training changes something
    assert all(ours == theirs for _, ours, theirs, *_ in rows) and all(row[-1] == 0 for row in rows)


def test_another_loss_shows(table: Callable[[str], list[list[float]]]) -> None:
    rows = table("-20")
    assert rows[0][-1] == 0 and rows[-1][-1] > 0
