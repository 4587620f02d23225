"""Where clients train, and that everything of a task is there. Without a GPU, PyTorch's device `meta` stands for one.

Tensors on `meta` have no numbers, and an operation with one of them and one of the CPU fails, as with a GPU.
"""

from dataclasses import replace
from pathlib import Path

import pytest
import torch
import yaml
from structlog.testing import capture_logs
from torch import nn

from quorate import ConfigError
from quorate.compute.tensors import on_device
from quorate.learning import training_device
from quorate.learning.training_device import WORTHWHILE, choose
from quorate.orchestrator.experiment.preflight import checked_plan
from quorate.orchestrator.outcome.summary import trained_on
from quorate.plugin import Choice, Client, Merged, Method, Setting, Update
from tests.support.objectives import FOR_CLASSES
from tests.support.product import ALL, Event, Experiment, Settings, canonical, device, load, read_experiment
from tests.support.toys import TOY, ToyBackbone, ToyTower, client, examples, experiment, setting
from tests.support.worker_bench import Bench

CPU, CUDA, META = torch.device("cpu"), torch.device("cuda"), torch.device("meta")
METHODS = "quorate.learning.methods"


class MetaTower:
    """The toy's image tower without its numbers."""

    def image_tower(self) -> nn.Module:
        return TOY.image_tower().to(META)


def made(name: str, **params: object) -> Method:
    method: Method = load(METHODS, Choice(name=name, params=params))
    return method


@pytest.fixture
def with_gpu(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(device, "tested", lambda: (CUDA, None))


@pytest.fixture
def numberless(monkeypatch: pytest.MonkeyPatch) -> None:
    """Reading a number from `meta` gives 0."""
    is_true = torch.Tensor.__bool__
    monkeypatch.setattr(torch.Tensor, "__bool__", lambda t: not t.is_meta and is_true(t))
    monkeypatch.setattr(torch.Tensor, "__float__", lambda _: 0.0)
    monkeypatch.setattr(torch.Tensor, "tolist", lambda t: torch.zeros(t.shape).numpy().tolist())
    monkeypatch.setattr(torch.Tensor, "cpu", lambda t: t)


@pytest.mark.usefixtures("with_gpu")
@pytest.mark.parametrize(
    ("wanted", "method", "parameters", "expected"),
    [
        ("auto", {"name": "fedclip"}, WORTHWHILE, CUDA),
        ("auto", {"name": "fedclip"}, WORTHWHILE - 1, CPU),
        ("auto", {"name": "fedavg", "params": {"adapter": "lora"}}, 1, CUDA),  # the tower is there
        ("auto", {"name": "promptfl"}, 1, CUDA),
        ("auto", {"name": "tests.releases.program:Plain"}, WORTHWHILE, CPU),
        ("cpu", {"name": "fedclip"}, WORTHWHILE, CPU),
        ("cuda", {"name": "fedclip"}, 1, CUDA),
        ("cuda", {"name": "tests.releases.program:Plain"}, 1, CUDA),
    ],
)
def test_clients_train_on_a_gpu_where_it_pays(
    wanted: str, method: dict[str, object], parameters: int, expected: torch.device
) -> None:
    asked = experiment(method=method, device=wanted)
    assert choose(asked, load(METHODS, asked.method), parameters, CUDA) == expected


def test_without_a_gpu_auto_is_the_cpu() -> None:
    asked = experiment(method={"name": "fedavg", "params": {"adapter": "lora"}})
    assert choose(asked, load(METHODS, asked.method), 10 * WORTHWHILE, CPU) == CPU


def test_the_gates_of_two_clients_are_worth_a_gpu() -> None:
    assert 2 * 4 * 2 * (512 * 512 + 512) >= WORTHWHILE > 4 * 2 * (512 * 512 + 512)


def test_an_experiment_stores_its_device() -> None:
    assert b'"device":"auto"' in canonical(experiment()) and b'"device":"cuda"' in canonical(experiment(device="cuda"))
    assert Experiment.model_validate_json(canonical(experiment(device="cuda"))).device == "cuda"


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ("{}", 1),
        ("{device: cuda}", 25),  # a quarter of 100
        ("{device: cuda, rounds: {in_flight: 100, clients_per_task: 1}}", 1),
        ("{device: cuda, simulate: {dropout: 0.1}}", 1),  # with which clients cannot share a task
        ("{device: cuda, method: perada}", 1),  # which trains them one after the other
        ("{device: cuda, method: promptfl}", 1),
        ("{device: cuda, rounds: {in_flight: 2, quorum: 1, floor: 1}}", 1),
    ],
)
def test_tasks_for_gpus_have_several_clients_by_default(tmp_path: Path, changes: str, expected: int) -> None:
    written = {"name": "a", "data": {"name": "shapes"}, "method": "fedavg", "rounds": {"in_flight": 100}}
    path = tmp_path / "a.yaml"
    path.write_text(yaml.safe_dump(written | yaml.safe_load(changes)))
    found = read_experiment(path)
    assert found.rounds.clients_per_task == expected
    assert Experiment.model_validate_json(canonical(found)).rounds.clients_per_task == expected


def test_a_worker_without_a_gpu_leaves_tasks_for_one_to_others(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(device, "tested", lambda: (CPU, device.DeviceProblem("the driver is too old")))
    with pytest.raises(ConfigError, match="there is none here: the driver is too old"):
        training_device.check(experiment(device="cuda"))
    bench = Bench(tmp_path, device="cuda")
    with pytest.raises(ConfigError, match="device: cuda"):  # `quorate check` and `run` say so at once
        checked_plan(bench.office.asked, Settings())
    refused = bench.fail(bench.office.task("init", "a"))
    assert refused.code == "client" and "device: auto" in refused.message  # who works alone says so at the start
    bench.worker.shared = True
    model = bench.model()
    assert bench.fail(bench.office.task("train", "b", ["flat-0"], model=model)).code == "infra"


def clients(method: Method, of: Setting) -> list[Client]:
    """Three clients on the device of the setting."""
    where, here = of.texts.device, setting()
    incoming = method.init(here).tensors[ALL]
    made = [client(here, name, incoming, cached=method.traits.cached) for name in "abc"]
    moved = on_device(incoming, where)
    base = int(method.traits.probes)  # its moments are summed on the CPU
    return [
        replace(c, base=base or c.base, setting=of, incoming=moved, train=c.train.to(where), val=c.val.to(where))
        for c in made
    ]


ADAPTERS: list[tuple[str, dict[str, object]]] = [
    *((name, {}) for name in FOR_CLASSES if name != "zero_shot"),
    *(("fedprox", {"adapter": adapter}) for adapter in ("gate", "residual", "lora", "tower")),
    ("fedclip", {"preset": "paper"}),
    ("fedins", {"inside": True}),
    ("zoopfl", {"pretrain_versions": 0}),
    ("zoopfl", {"pretrain_versions": 0, "black_box": "clip", "estimator": "random"}),
]


@pytest.mark.usefixtures("numberless")
@pytest.mark.filterwarnings("ignore:.*copying from a non-meta parameter")
@pytest.mark.parametrize(("name", "params"), ADAPTERS, ids=lambda p: str(p) if p else "default")
def test_nothing_of_a_training_stays_on_the_cpu(name: str, params: dict[str, object]) -> None:
    method, of = made(name, **params), setting().to(META)
    of = replace(of, tower=ToyTower(of.texts), vision=MetaTower())
    with capture_logs() as lines:
        for update in method.train_many(clients(method, of)):
            assert isinstance(update, Update), update
            assert {t.device for t in (update.tensors | update.private).values()} <= {META}
    assert lines == []  # nor was any client trained alone because of an error


@pytest.mark.usefixtures("numberless")
def test_nothing_of_a_distillation_stays_on_the_cpu() -> None:
    method, of = made("perada"), setting().to(META)
    model = on_device(method.init(setting()).tensors[ALL], META)
    merged = Merged(1, of, ALL, model, (model, model), examples(setting(), 40, 1).x.to(META))
    assert {t.device for t in method.refine(merged).values()} == {META}


def test_a_task_trains_on_the_chosen_device_and_says_so(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[int] = []

    def record(_: Experiment, __: Method, parameters: int, towers: torch.device) -> torch.device:
        asked.append(parameters)
        return towers

    model = bench.model()
    size = sum(t.numel() * t.element_size() for t in made("fedclip").init(setting()).tensors[ALL].values())
    monkeypatch.setattr(training_device, "choose", record)
    monkeypatch.setattr(device, "name", lambda found: f"{found.type} of a test")
    for kind in ("train", "evaluate"):
        done = bench.do(bench.office.task(kind, kind, ["flat-0", "noisy-0"], model=model))  # type: ignore[arg-type]
        assert done.device == "cpu of a test" and len(done.results) == 2
    assert asked == [2 * size, size]  # clients are evaluated one by one


def test_the_report_counts_the_updates_of_each_device() -> None:
    def event(name: str, **facts: object) -> Event:
        return Event(event=name, at=0.0, wall=0.0, version=1, facts=facts)

    answers = [event("answered", task=task, device=found) for task, found in {"a": "cpu", "b": "cuda: H100"}.items()]
    updates = [event(name, task=task) for name, task in (("accepted", "a"), ("accepted", "b"), ("late", "b"))]
    before = [event("answered", task="c"), event("accepted", task="c")]  # of a run that did not record it
    assert trained_on([*answers, *updates, *before]) == {"cpu": 1, "cuda: H100": 2}


@pytest.fixture
def bench(tmp_path: Path) -> Bench:
    return Bench(tmp_path)


def test_an_answer_says_if_its_features_are_in_bf16(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ToyBackbone, "image_variant", "bf16", raising=False)
    bench = Bench(tmp_path, device="cpu")
    model = bench.model()
    for kind in ("train", "evaluate"):
        assert bench.do(bench.office.task(kind, kind, ["flat-0"], model=model)).device == "cpu with bf16 features"
