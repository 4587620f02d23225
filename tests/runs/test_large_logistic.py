"""`logistic` does not end while a large set still gains from its steps, and a small set ends as it would anyway."""

from dataclasses import replace

import torch
from torch.nn import functional

from quorate.learning.linear import admm
from quorate.plugin import Client, Examples
from tests.support import toys
from tests.support.product import ALL, Logistic, accuracy, generator

DIM, CLASSES = 32, 8
CENTRES = torch.randn(CLASSES, DIM, generator=generator(0, "centres"))
CLUSTERS = CENTRES.repeat(6, 1) + 1.5 * torch.randn(6 * CLASSES, DIM, generator=generator(0, "clusters"))
TOLERANCE = Logistic.profile.settings["rounds.tolerance"]


def drawn(count, seed):
    """Straight borders cut through clusters, so least squares are a poor start."""
    random = generator(seed, "images")
    spread = 0.5 * (0.6 * torch.randn(count, 1, generator=random)).exp()
    x = CLUSTERS[torch.randint(len(CLUSTERS), (count,), generator=random)]
    x = (x + spread * torch.randn(count, DIM, generator=random)).relu()
    return Examples(x, (x @ functional.normalize(CENTRES).T).argmax(dim=1))


def versions(images, count=20):
    """Yield the change and the test accuracy of each version."""
    texts = functional.normalize(CENTRES + 0.5 * torch.randn(CLASSES, DIM, generator=generator(0, "texts")))
    setting = replace(toys.setting(classes=CLASSES), texts=texts, scale=20.0, dim=DIM)
    method = Logistic(Logistic.Params(priors=(0.5,)))
    state = method.init(setting)
    train, val, test = drawn(images, 1), drawn(images // 8, 2), drawn(10_000, 3)
    private = {}
    for version in range(count):
        update = method.train(Client("c", version, setting, state.tensors[ALL], train, val, private))
        private = update.private
        before, state = state, method.merge(state, {ALL: update.tensors}, 1.0)
        yield method.model_change(before, state), accuracy(method.restore(setting, ALL, state.tensors[ALL]), test)


def test_a_large_set_ends_within_half_a_point_of_all_its_versions():
    made = list(versions(24_000))
    _, best = made[-1]
    assert next((score for change, score in made if change < TOLERANCE), best) > best - 0.005


def test_the_change_of_a_small_set_is_the_plain_angle(monkeypatch):
    monkeypatch.setattr(admm, "turned", lambda *_, **__: torch.tensor([0.25]))
    assert [change for change, _ in versions(admm.SMALL_SET, count=2)] == [0.25, 0.25]
