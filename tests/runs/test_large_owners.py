"""Owners with more images than a chunk: their features stay in float16, and all cores give the same result."""

from dataclasses import replace
from threading import Event
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from torch.nn import functional

from quorate.compute.lasting_threads import side_by_side, spare_threads, threads_for
from quorate.data.encoding._statistics import UnitParts
from quorate.data.encoding.half_features import HalfFeatures, dense, embedding
from quorate.learning.linear import admm, inputs, own_model
from quorate.learning.linear.own_model import fit_alone
from quorate.learning.training import one_thread
from quorate.plugin import Examples
from quorate.workers.execution import resources
from quorate.workers.execution.client_tasks import ClientTask
from quorate.workers.scoring import alone
from tests.support import toys
from tests.support.embedded import run
from tests.support.product import ALL, Logistic, generator
from tests.support.small_runs import SYNC, small

DIM, PARTS, CLASSES = 16, 3, 3
WIDTHS = (DIM,) * PARTS


def stored(count, seed):
    """Examples whose classes show mostly in the statistics."""
    centres = torch.randn(CLASSES, PARTS * DIM, generator=generator(0)) * torch.linspace(0.1, 0.4, PARTS * DIM)
    y = torch.randint(CLASSES, (count,), generator=generator(seed, "y"))
    raw = 3 + centres[y] + torch.randn(count, PARTS * DIM, generator=generator(seed, "x"))
    return Examples(HalfFeatures(raw.half(), torch.arange(count), WIDTHS), y)


def as_tensor(examples):
    return Examples(dense(examples.x), examples.y)


@pytest.fixture
def threads():
    """Sets the number of torch's threads for the test."""
    before = torch.get_num_threads()
    yield torch.set_num_threads
    torch.set_num_threads(before)


def test_rows_in_float16_give_the_bits_of_features_in_float32():
    x, chosen = stored(50, 1).x, torch.tensor([7, 3, 49])
    whole = UnitParts(WIDTHS)(x.stored.float())
    assert torch.equal(dense(x.take(chosen)), whole[chosen]) and torch.equal(dense(embedding(x, DIM)), whole[:, :DIM])


def test_logistic_sends_the_same_bits_for_either_form_and_on_any_number_of_threads(monkeypatch, threads):
    monkeypatch.setattr(admm, "CHUNK", 64)
    setting = replace(
        toys.setting(toys.experiment(method={"name": "logistic"}, use_all_labels=True)), statistics=WIDTHS[1:]
    )
    method, train, val = Logistic(Logistic.Params()), stored(300, 1), stored(100, 2)

    def second_update(form, count):
        threads(count)
        state, private = method.init(setting), {}
        for base in range(2):
            changes = {"train": form(train), "val": form(val), "folds": torch.arange(300) % 5, "private": private}
            with one_thread():
                update = method.train(toys.client(setting, "c", state.tensors[ALL], base=base, **changes))
                state, private = method.merge(state, {ALL: update.tensors}, 1.0), update.private
        return update.tensors | private | state.server

    torch.testing.assert_close(second_update(lambda same: same, 3), second_update(as_tensor, 1), atol=0, rtol=0)


def test_jobs_use_the_threads_that_torch_had_and_their_own_jobs_do_not(threads):
    threads(3)
    with one_thread():
        assert list(side_by_side([torch.get_num_threads, spare_threads.get] * 4)) == [1] * 8
        assert spare_threads.get() == 3
    assert (spare_threads.get(), torch.get_num_threads()) == (1, 3)


def test_many_threads_take_only_a_few_large_owners_at_a_time():
    assert [threads_for(images, 16) for images in (100, 2500, 40_000)] == [16, 8, 2] and threads_for(40_000, 1) == 1


def test_a_fit_stops_when_nobody_waits_for_it(threads):
    train, began, ended = stored(100, 1), Event(), []

    def interrupted():
        began.wait(60)
        raise KeyboardInterrupt

    def fitting():
        began.set()
        for _ in range(20_000):  # far longer than any pause of the other threads
            fit_alone(train, train, torch.zeros(CLASSES, DIM))
        ended.append(True)

    threads(2)
    with one_thread(), pytest.raises(KeyboardInterrupt):
        list(side_by_side([interrupted, fitting]))
    assert began.is_set() and not ended


def test_a_subclass_of_logistic_gets_a_large_owner_as_a_tensor():
    class Mine(Logistic):
        pass

    def kinds_given_to(method):
        task = SimpleNamespace(method=method(method.Params()), device=torch.device("cpu"))
        return type(ClientTask._selected(task, stored(10, 1), np.arange(5)).x)

    assert (kinds_given_to(Logistic), kinds_given_to(Mine)) == (HalfFeatures, torch.Tensor)


@pytest.mark.parametrize("most_kept", [0, inputs.MOST_KEPT], ids=["made for each step", "kept"])
def test_the_own_model_of_many_images_is_the_regression_that_few_would_get(monkeypatch, most_kept):
    train, val, new = stored(300, 1), stored(100, 2), dense(stored(500, 3).x)
    zero_shot = functional.normalize(torch.randn(CLASSES, DIM, generator=generator(4)))
    monkeypatch.setattr(own_model, "TOLERANCE", 1e-6)
    exact = fit_alone(as_tensor(train), as_tensor(val), zero_shot).head(new).softmax(dim=1)
    monkeypatch.setattr(own_model, "_FEW", 100)
    monkeypatch.setattr(inputs, "MOST_KEPT", most_kept)
    monkeypatch.setattr(inputs, "AXES", 8)
    assert (fit_alone(train, val, zero_shot).head(new).softmax(dim=1) - exact).abs().max() < 0.01


@pytest.mark.parametrize("form", [lambda x: x, dense], ids=["float16", "float32"])
def test_features_that_are_read_in_each_step_give_the_products_of_kept_ones(monkeypatch, form):
    train, val = stored(300, 1).x, stored(70, 2).x
    train.stored[train.rows[5], DIM:] = 0  # parts without a length
    monkeypatch.setattr(inputs, "BLOCK_BYTES", 2000)
    kept = inputs.Standardised([form(train), form(val)], DIM)
    monkeypatch.setattr(inputs, "MOST_KEPT", 0)
    streamed = inputs.Standardised([form(train), form(val)], DIM)
    w, errors = (torch.randn(2, CLASSES, rows, generator=generator(5)) for rows in (train.shape[1] + 1, 370))
    assert torch.allclose(streamed.times(w), kept.times(w), atol=1e-4)
    assert torch.allclose(streamed.transposed_times(errors), kept.transposed_times(errors), atol=1e-4)


def test_tuning_on_a_sample_fits_fewer_models_on_all_images_and_is_as_accurate(monkeypatch):
    train, val, new = stored(1500, 1), stored(500, 2), as_tensor(stored(4000, 3))
    solve, fitted = own_model._solve, []

    def counting(matrix, scores, *arguments, **keywords):
        fitted.append(len(scores) if scores.shape[2] == len(train) else 0)
        return solve(matrix, scores, *arguments, **keywords)

    def accuracy_and_models(sample):
        fitted.clear()
        head = fit_alone(train, val, torch.zeros(CLASSES, DIM), sample=sample).head
        return float((head(new.x).argmax(dim=1) == new.y).float().mean()), sum(fitted)

    monkeypatch.setattr(own_model, "_solve", counting)
    (on_all, models), (on_sample, finalists) = map(accuracy_and_models, (None, 256))
    assert (models, finalists) == (19, 4) and on_sample > on_all - 0.003 > 0.7


@pytest.mark.parametrize("method", ["logistic", "fedclip"])
def test_a_run_with_large_owners_on_several_threads_has_the_same_result(tmp_path, monkeypatch, threads, method):
    keys = {"method": {"name": method}, "rounds": SYNC | {"versions": 2}, "evaluate": {"personal": True}}
    asked = small(toys.paint(tmp_path / "images", per_class=12), **keys)
    monkeypatch.setattr(alone, "fit_alone", fit_alone)  # other tests share their fits
    threads(1)
    plain = run(asked, tmp_path / "plain").report
    threads(3)
    monkeypatch.setattr(resources, "CHUNK", 5)
    large = run(asked, tmp_path / "large").report
    assert (large.adapter_sha256, large.benefit, large.trust) == (plain.adapter_sha256, plain.benefit, plain.trust)
    assert large.benefit.other_owners.mean and large.benefit.personal.mean
