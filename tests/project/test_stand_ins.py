"""`logistic` keeps the classes of an earlier model that the data lack, on Gaussian classes."""

from dataclasses import replace
from functools import cache

import pytest
import torch

from quorate.data.encoding._statistics import UnitParts
from quorate.learning.linear import stand_ins
from quorate.learning.method import SOLVER, added
from quorate.plugin import Client, Examples, State
from tests.support import toys
from tests.support.product import ALL, Logistic, fingerprint, generator

DIM, STATISTICS, CLASSES = 16, (12, 12), 6
CENTRES = 1.3 * torch.randn(CLASSES, DIM + sum(STATISTICS), generator=generator(0))
OLD, NEW = (30, 30, 30, 30, 0, 0), (0, 0, 0, 0, 30, 30)
FEW_CANDIDATES = {"penalties": [0.003, 0.3], "whitened_penalties": [], "inner_penalties": [0.003, 0.3], "priors": [1]}
METHOD = Logistic(Logistic.Params(**FEW_CANDIDATES))


def drawn(counts, seed, statistics):
    y = torch.arange(CLASSES).repeat_interleave(torch.tensor(counts))
    x = 2 + CENTRES[y] + torch.randn(len(y), CENTRES.shape[1], generator=generator(seed))
    return Examples(UnitParts((DIM, *statistics))(x[:, : DIM + sum(statistics)]), y)


def setting(statistics):
    """Texts that say nothing, so that only training tells the classes apart."""
    return replace(toys.setting(classes=CLASSES), texts=torch.zeros(CLASSES, DIM), statistics=statistics)


def trained(state, owners, statistics=(), method=METHOD):
    """The state after 10 rounds. owners: the images per class of each; the second one arrives in the third round."""
    private = {}
    for version in range(10):
        total = {}
        for owner, counts in enumerate(owners[: 1 + version // 2]):
            train, val = drawn(counts, owner, statistics), drawn([count // 3 for count in counts], 9, statistics)
            model = state.tensors[ALL]
            update = method.train(Client("c", version, setting(statistics), model, train, val, private.get(owner, {})))
            total, private[owner] = added(total, update.tensors), update.private
        state = method.merge(state, {ALL: total}, 1.0)
    return state


@cache
def first(statistics=()):
    return trained(METHOD.init(setting(statistics)), [OLD], statistics)


def started(earlier, statistics=(), *, has_sums=True, known=range(CLASSES)):
    initial = METHOD.init(setting(statistics)).tensors[ALL]
    taken = {name: t for name, t in earlier.tensors[ALL].items() if name in initial and not name.startswith(SOLVER)}
    server = METHOD.memory_of(earlier if has_sums else None, known, CLASSES)
    return State(tensors={ALL: initial | taken}, server=server)


def recalls(state, statistics=()):
    test = drawn([200] * CLASSES, 99, statistics)
    found = METHOD.restore(setting(statistics), ALL, state.tensors[ALL])(test.x).argmax(dim=1)
    return (found == test.y).float().reshape(CLASSES, -1).mean(dim=1)


@pytest.mark.parametrize(("before", "after"), [((), ()), (STATISTICS, STATISTICS), ((), STATISTICS), (STATISTICS, ())])
def test_the_earlier_classes_stay_and_the_new_ones_are_learned(before, after):
    start = started(first(before), after)
    kept, plain = trained(start, [NEW], after), trained(replace(start, server={}), [NEW], after)
    assert recalls(kept, after).min() > 0.9 > recalls(plain, after).min()
    assert kept.tensors[ALL].keys() == plain.tensors[ALL].keys(), "the adapter gains no tensor"


@pytest.mark.parametrize("statistics", [(), STATISTICS])
def test_the_head_alone_keeps_most_images(statistics):
    start = started(first(statistics), statistics, has_sums=False, known=range(4))
    found = recalls(trained(start, [NEW], statistics), statistics)
    assert found[:4].mean() > 0.9 and found[4:].min() > 0.6


@pytest.mark.parametrize("counts", [(0, 0, 0, 0, 30, 0), (30, 1, 0, 0, 30, 30), (0, 0, 0, 0, 3000, 3000)])
@pytest.mark.parametrize("class_weight", [None, "balanced"])
def test_other_numbers_of_new_images_keep_them_too(counts, class_weight):
    method = Logistic(Logistic.Params(**FEW_CANDIDATES, class_weight=class_weight))
    assert recalls(trained(started(first()), [counts], method=method))[:5].min() > 0.8


def test_a_third_run_keeps_the_classes_of_both_earlier_ones():
    second = trained(started(first()), [(0, 0, 0, 0, 30, 0)])
    assert recalls(trained(started(second), [(0, 0, 0, 0, 0, 30)])).min() > 0.8


def test_a_run_with_images_of_all_earlier_classes_is_not_changed():
    start, everything = started(first()), [(10,) * CLASSES]
    models = (trained(state, everything).tensors[ALL] for state in (start, replace(start, server={})))
    assert len(set(map(fingerprint, models))) == 1


def test_stand_ins_go_when_a_late_owner_brings_images_of_their_class():
    state = trained(started(first()), [NEW, (30, 30, 30, 0, 0, 0)])
    assert state.server[stand_ins.LABELS].unique().tolist() == [3]
    assert recalls(state).min() > 0.85


def test_a_single_new_image_gives_a_finite_model():
    state = trained(started(first(), has_sums=False, known=range(4)), [(0, 0, 0, 0, 1, 0)])
    assert all(tensor.isfinite().all() for tensor in state.tensors[ALL].values())
