"""Every method and objective trains, evaluates, merges and predicts on a simulated GPU."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import torch
from PIL import Image

import quorate
from quorate.learning import training_device
from tests.support.chosen_model import with_shared_model
from tests.support.objectives import ABLE, FOR_CLASSES, TEXTS
from tests.support.product import Event, device, unpack
from tests.support.protected_round import QUIET
from tests.support.scenes import draw_scenes, scenes_experiment
from tests.support.simulated_gpu import CUDA, simulated_gpu
from tests.support.small_runs import JOINT_ONLY, PARAMS
from tests.support.toys import ToyBackbone, paint

TOY = "tests.runs.test_simulated_gpu:Placed"
ADAPTERS = {
    "all": {"adapter": "lora"},
    "other": {"backbone": {"name": TOY, "params": {"seed": 1}}, "clients": ["noisy-0"]},
}
THROUGH_A_TOWER: list[tuple[str, dict[str, Any]]] = [
    ("fedprox", {"adapter": "lora"}),
    ("fedavg", {"adapter": "tower"}),
    ("pfedmac", {"adapter": "lora", "outer_steps": 1, "inner_steps": 2}),
    ("fedins", {"inside": True}),
    ("zoopfl", {"black_box": "clip", "estimator": "random", "directions": 2}),
    ("feddf", {"adapters": ADAPTERS}),
    ("fedmd", {"adapters": ADAPTERS, "images": 8, "side": 4}),
]
CASES: list[tuple[str, dict[str, Any]]] = [
    *((name, {}) for name in FOR_CLASSES),
    *THROUGH_A_TOWER,
    ("fedavg", {"adapter": "residual"}),
    ("fedclip", {"preset": "paper"}),
    ("tripleplay", {"adapter": "sdpa"}),
    ("zoopfl", {"black_box": "tests.runs.test_simulated_gpu:colours"}),
]
FULLY_SCORED = ("cca", "fedclip", "logistic", "lora", "local_only")
"""Their owners also fit models of their own, which works alike with all other methods."""


class Placed(ToyBackbone):
    """Its image tower is on the GPU, like that of a real CLIP."""

    @property
    def device(self) -> torch.device:
        return device.tested()[0]

    def image_tower(self) -> torch.nn.Module:
        return super().image_tower().to(self.device)


class Cramped(Placed):
    """Its image tower has memory for five images."""

    def image_tower(self) -> torch.nn.Module:
        def check(_: torch.nn.Module, inputs: tuple[torch.Tensor]) -> None:
            if len(inputs[0]) > 5:
                raise torch.OutOfMemoryError("CUDA out of memory")

        tower = super().image_tower()
        tower.register_forward_pre_hook(check)
        return tower


def colours(images: torch.Tensor, classes: list[str]) -> Any:
    return images.numpy().mean(axis=(2, 3))


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The current folder, with images of which the blue ones are rare."""
    made = tmp_path_factory.mktemp("gpu")
    for file in paint(made / "images").glob("*/blue/00[4-9].png"):
        file.unlink()
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(made)
        patch.setenv("QUORATE_CACHE", str(made / "cache"))
        yield made


@pytest.fixture(scope="module")
def table(folder: Path) -> Path:
    return draw_scenes(folder, 120)


def painted(method: str, params: dict[str, Any], **changes: Any) -> dict[str, Any]:
    images, count = {"name": "folder", "params": {"root": "images"}}, 1 if method == "centralised" else 2
    everybody = dict.fromkeys(("in_flight", "quorum", "floor", "clients_per_task"), count)
    return {
        "name": "gpu", "device": "cuda", "model": "tiny" if method == "promptfl" else TOY,
        "data": {**images, "hold_out": ["striped"], "partition": "by_domain"},
        "public": images if method in ("perada", "feddf", "fedmd") else None,
        "method": {"name": method, "params": PARAMS.get(method, {}) | params},
        "rounds": {"versions": 0 if method == "zero_shot" else 3, "max_staleness": 0, **everybody},
        "evaluate": {} if method in FULLY_SCORED and not params else JOINT_ONLY,
    } | changes  # fmt: skip


def run_and_predict(asked: dict[str, Any]) -> quorate.Result:
    with simulated_gpu() as gpu:
        result = quorate.run(asked, verbose=False)
        assert gpu.refused == []
        if not asked["method"]["params"].get("adapters"):  # which have no common model
            predict(with_shared_model(result), TEXTS if asked.get("objective") == "captions" else [])
    assert gpu.refused == [] and result.details.status == "finished" and result.accuracy is not None
    if result.details.version:
        assert ("cuda: simulated" in result.details.trained_on) == (asked["device"] != "cpu")
    return result


def predict(result: quorate.Result, texts: list[str]) -> None:
    image = Image.new("RGB", (8, 8), "blue")
    assert len(result.predict([image], texts)) == 1
    exported, backbone = result._classifier.module.cpu(), result._classifier.features.backbone
    pixels = backbone.preprocess(image)[None]
    assert exported(backbone.encode_images(pixels) if exported.cached else pixels).device.type == "cpu"


@pytest.mark.parametrize(("method", "params"), CASES)
def test_a_method_runs_on_a_gpu(method: str, params: dict[str, Any]) -> None:
    run_and_predict(painted(method, params))


@pytest.mark.gpu
@pytest.mark.skipif(not torch.cuda.is_available(), reason="torch finds no GPU here")
@pytest.mark.parametrize(("method", "params"), CASES)
def test_a_real_gpu_gives_the_same_bytes_again(method: str, params: dict[str, Any]) -> None:
    first, again = (quorate.run(painted(method, params), verbose=False).details for _ in range(2))
    assert first.adapter_sha256 == again.adapter_sha256


@pytest.mark.parametrize(("method", "params"), [THROUGH_A_TOWER[0], ("fedins", {"inside": True})])
def test_the_tower_of_a_real_clip_is_trained_on_a_gpu(method: str, params: dict[str, Any]) -> None:
    asked = painted(method, params, model="tiny", device="auto")
    run_and_predict(asked | {"rounds": asked["rounds"] | {"versions": 1}})


def test_clients_train_a_prompt_on_the_cpu_through_a_tower_on_the_gpu() -> None:
    run_and_predict(painted("promptfl", {}, device="cpu"))


def test_auto_trains_and_distils_lora_where_the_tower_is() -> None:
    asked = painted("feddf", {"adapters": {"all": {"adapter": "lora"}}}, device="auto")
    with simulated_gpu(), pytest.MonkeyPatch.context() as patch:
        chosen, choose = list[torch.device](), training_device.choose

        def record(*arguments: Any) -> torch.device:
            chosen.append(choose(*arguments))
            return chosen[-1]

        patch.setattr(training_device, "choose", record)
        quorate.run(asked, verbose=False)
    assert {where.type for where in chosen} == {"cuda"}


@pytest.mark.parametrize(("method", "params"), THROUGH_A_TOWER)
def test_clients_on_the_cpu_train_the_same_through_a_tower_on_the_gpu_and_one_with_little_memory(
    method: str, params: dict[str, Any]
) -> None:
    roomy = run_and_predict(painted(method, params, device="cpu"))
    cramped = quorate.run(painted(method, params, device="cpu", model=TOY.replace("Placed", "Cramped")), verbose=False)
    expected, found = (unpack(result.adapter_file.read_bytes()) for result in (roomy, cramped))
    torch.testing.assert_close(found, expected, atol=1e-4, rtol=1e-3)


@pytest.mark.parametrize(("objective", "method"), [pair for pair in ABLE if pair != ("captions", "promptfl")])
def test_an_objective_is_learnt_on_a_gpu(objective: str, method: str, table: Path) -> None:
    asked = painted(method, {})
    if method == "centralised":
        asked["rounds"]["versions"] = 4  # it asks one of the three clients at a time
    result = run_and_predict(
        scenes_experiment(table, objective) | {k: asked[k] for k in ("device", "model", "method", "rounds", "evaluate")}
    )
    assert not any(row["lost"] or row["rejected"] for row in result.clients)
    if method == "cca":  # it has no loss, and chooses by recall
        assert result.details.version >= 2
        return
    if method in ("logistic", "clipped_logistic"):  # their updates report no loss
        assert result.details.ranking.auc.value > result.details.ranking.zero_shot
        return
    losses = defaultdict(list)
    for event in map(Event.model_validate_json, (result.folder / "journal.jsonl").read_text().splitlines()):
        if event.event == "accepted":
            losses[event.client].append(event.facts["metrics"]["loss"])
    fell = [last < first for first, *_, last in (of for of in losses.values() if len(of) > 1)]
    assert (fell and all(fell)) or method == "zero_shot", losses


@pytest.mark.parametrize(
    "changes",
    [
        {"codec": "int8", "transforms": [{"name": "clip", "params": {"norm": 1}}, "momentum"]},
        {"privacy": QUIET, "secure_aggregation": True},
    ],
)
def test_updates_from_a_gpu_are_compressed_and_protected(changes: dict[str, Any]) -> None:
    run_and_predict(painted("fedavg", {}, **changes))


@pytest.mark.parametrize(
    "mistake",
    [
        lambda x: x + torch.ones(2),
        lambda x: torch.nn.Linear(2, 2)(x[None]),
        lambda x: torch.ones(2)[x.long()],
        lambda x: x.index_select(0, torch.tensor([0])),
        lambda x: (2 * x).numpy(),
        lambda x: torch.randn(2, device=x.device, generator=torch.Generator()),
        lambda x: x.new_zeros(2).index_add_(0, x.long(), x / 3),
    ],
)
def test_the_simulated_gpu_refuses_a_mistake(mistake: Callable[[torch.Tensor], object]) -> None:
    with simulated_gpu() as gpu:
        mistake(torch.ones(2))
        with pytest.raises(RuntimeError):
            mistake(torch.ones(2).to(CUDA))
    assert len(gpu.refused) == 1
