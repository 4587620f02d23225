"""What earlier runs leave in a program and in a worker."""

import gc
import weakref
from pathlib import Path

import pytest
from click.testing import CliRunner

import quorate
from quorate.learning.setting import agree
from quorate.schemas.experiment import Setting
from quorate.workers.execution import freed_memory
from quorate.workers.execution.resources import Resources
from tests.support.product import Features
from tests.support.product import quorate as commands
from tests.support.serving import ROUNDS
from tests.support.toys import experiment, paint


@pytest.fixture
def asked(tmp_path):
    return experiment(paint(tmp_path / "images", per_class=5), rounds=ROUNDS, evaluate={"every": 0})


def in_python(asked):
    assert quorate.run(asked, verbose=False).version == 1


def with_seeds(asked):
    Path("e.yaml").write_text(asked.model_dump_json())
    assert CliRunner().invoke(commands, ["run", "e.yaml", "--seeds", "0,1"]).exit_code == 0


@pytest.mark.parametrize("run", [in_python, with_seeds])
def test_runs_leave_no_backbone_alive(asked, tmp_path, monkeypatch, run):
    backbones, init = [], Features.__init__
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(Features, "__init__", lambda *args: backbones.append(weakref.ref(args[1])) or init(*args))
    monkeypatch.setattr(freed_memory, "GROWTH", 0)  # a toy is too small to count
    gc.disable()
    try:
        run(asked)
        assert backbones and not any(backbone() for backbone in backbones)
    finally:
        gc.enable()


def test_memory_is_collected_and_then_trimmed_whenever_it_has_grown_by_a_tenth(monkeypatch):
    calls, pages, leftovers = [], [0], freed_memory.Leftovers()
    monkeypatch.setattr(freed_memory, "_resident_bytes", lambda: pages[0])
    monkeypatch.setattr(gc, "collect", lambda: calls.append(pages[0]))
    monkeypatch.setattr(freed_memory, "_of_glibc", lambda name: lambda _: calls.append(name))
    for before, after in ((0, 100), (100, 104), (104, 108), (108, 112), (112, 116), (50, 60)):
        pages[0] = before
        with leftovers.released():
            pages[0] = after
    assert calls == [100, "malloc_trim", 112, "malloc_trim", 60, "malloc_trim"]


def test_a_worker_keeps_the_features_of_a_new_run_and_of_the_run_with_the_last_task(asked, tmp_path):
    resources, kept = Resources(tmp_path / "cache"), {}
    features = resources.features(asked.model.backbone)
    classes = resources.owners(asked, "a").classes
    setting = agree(Setting(experiment=asked, classes=classes, fingerprint=features.backbone.fingerprint), features)

    def alive_after_a_task_of(run):
        owner = next(iter(resources.owners(asked, run).clients.values()))
        kept[run] = weakref.ref(resources.features_of(setting, owner)[0].stored)
        return "".join(name for name, rows in kept.items() if rows() is not None)

    assert list(map(alive_after_a_task_of, "abcbd")) == ["a", "ab", "bc", "bc", "bd"]
