"""The integers under a mask have no pattern in their last bits, even without the guard.

test_every_method.py checks that for each method with its defaults.
"""

import shutil

import pytest
import torch
from structlog.testing import capture_logs

from quorate.learning.method import ONCE
from quorate.plugin import Client, Update
from quorate.protection.steps import coarse_plugins
from tests.support.embedded import run
from tests.support.four_sites import FOUR, NARROW, Halfway, joint
from tests.support.hospitals import BACKBONE, Federation
from tests.support.last_bits import Recorder, patterned
from tests.support.mini_clip import save_with_inner_blocks
from tests.support.objectives import METHODS
from tests.support.product import plan, read
from tests.support.scenes import draw_scenes, scenes_experiment
from tests.support.small_runs import PARAMS
from tests.support.toys import paint

INNER_BLOCKS = {"model": {"inner_blocks": True}}
OPENING = {"model": {"inner_blocks": True, "standardise": True}}
PLAIN = {"model": {"standardise": False}}
COARSE = f"{__name__}:Coarse"


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    """For each objective, the keys of an experiment with three owners. Those with classes differ in size."""
    root = paint(tmp_path_factory.mktemp("images"), domains=("a", "b"), per_class=25)
    paint(root, domains=("c",), per_class=36)
    classes = sorted((root / "a").iterdir())
    for owner in "abc":  # with only easy images, some methods would have nothing to learn
        for place, folder in enumerate(classes):
            for file in sorted((root / owner / folder.name).glob("0*.png"))[:4]:
                shutil.move(file, root / owner / classes[place - 1].name / f"odd-{file.name}")
    table = draw_scenes(tmp_path_factory.mktemp("scenes"), count=120)
    keys = {"single_label": {"data": {"params": {"root": str(root)}, "partition": "by_domain"}}}
    for objective in ("multi_label", "captions"):
        keys[objective] = {"objective": objective, "data": scenes_experiment(table, objective)["data"]}
    return keys


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    """The runs share its cache of features."""
    return tmp_path_factory.mktemp("runs")


@pytest.fixture(scope="module")
def backbone(home):
    save_with_inner_blocks(home / "vit", embed_dim=32)
    return {"name": "open_clip", "params": {"weights": str(home / "vit")}}


@pytest.fixture
def record(data, home, backbone, monkeypatch):
    def recorded(method, objective="single_label", model=None, **changes):
        method = {"name": method, "params": PARAMS.get(method, {})} if isinstance(method, str) else method
        document = {
            "method": method, "secure_aggregation": True,
            "model": {"backbone": backbone} | (model or {}),
            "rounds": {"versions": 3, "in_flight": 3, "quorum": 3, "floor": 3, "tolerance": 0},
            "evaluate": {"every": 0, "final": False, "alone": False, "personal": False},
        }  # fmt: skip
        experiment = plan(read(document | data[objective] | changes, "r", {})).experiment
        recorder = Recorder(monkeypatch)
        name = f"r{len(list(home.glob('ran-*')))}"
        (home / f"ran-{name}").touch()
        assert run(experiment, home, name=name).report.status == "finished"
        return recorder

    return recorded


def assert_no_pattern(recorder):
    assert patterned(recorder.unguarded) == patterned(recorder.guarded) == set()


@pytest.mark.parametrize("objective", METHODS["clipped_logistic"])
def test_noisy_sums_of_clipped_images_have_no_pattern(record, objective):
    recorder = record("clipped_logistic", objective, privacy={"epsilon": 5, "unit": "image"})
    assert recorder.guarded
    assert_no_pattern(recorder)


WIDE = {
    "logistic": ("logistic", "single_label", INNER_BLOCKS | {"use_all_labels": False}),
    "several labels": ("logistic", "multi_label", INNER_BLOCKS),
    "cca": ("cca", "captions", INNER_BLOCKS),
    "opening round": ("fedavg", "single_label", OPENING),
    "narrow": (NARROW, "single_label", INNER_BLOCKS),
    "lora": ("lora", "single_label", INNER_BLOCKS),
}
SUMS = {"gram", "inner_blocks.gram", "products", "inner_blocks.1.products"}
FIRST_SUMS = {
    "logistic": SUMS,
    "several labels": SUMS,
    "cca": {"gram", "validation_gram"},
    "opening round": {ONCE + "moments.embedding", ONCE + "moments.inner_blocks"},
    "narrow": {ONCE + "moments", ONCE + "inner_blocks.moments"},
    "lora": {f"{ONCE}{model}.{kind}" for model in ("head", "probe") for kind in ("squares", "products")},
}


@pytest.mark.parametrize("case", WIDE)
def test_sums_of_64_bits_and_the_rounds_after_them_have_no_pattern(record, case):
    method, objective, changes = WIDE[case]
    recorder = record(method, objective, **changes)
    assert FIRST_SUMS[case] <= recorder.names(64)
    if method == "logistic":
        assert {"products", "inner_blocks.1.products", "scores"} <= recorder.names(64, base=2)
    elif method != "cca":
        assert recorder.names(32, base=2)
    assert_no_pattern(recorder)


@pytest.mark.parametrize("case", WIDE)
def test_a_method_that_rounds_to_float32_is_found_although_the_guard_hides_it(record, case, monkeypatch):
    monkeypatch.setattr(Client, "update_dtype", torch.float32)
    method, objective, changes = WIDE[case]
    recorder = record(method, objective, **changes)
    assert FIRST_SUMS[case] <= patterned(recorder.unguarded)
    assert patterned(recorder.guarded) == set()


@pytest.mark.parametrize(
    "changes",
    [
        {"secure_aggregation": {"running_sum": False}},
        {"secure_aggregation": {"running_sum": True}},
        {"privacy": {"epsilon": 5, "unit": "client"}},
        {"privacy": {"epsilon": 5, "unit": "client", "adaptive_clip": {}}},
    ],
)
def test_sums_of_32_bits_have_no_pattern(record, changes):
    recorder = record("fedavg", **PLAIN | changes)
    assert recorder.names(32) and recorder.names(32, base=2)
    assert_no_pattern(recorder)


class Coarse(Halfway):
    """Averages the second moments. It sends them in the right type, but has computed them in bfloat16."""

    def build(self, setting, group, generator):
        model = super().build(setting, group, generator)
        model.x = torch.zeros(setting.dim, setting.dim)
        return model

    def train(self, client):
        squares = client.train.x.T @ client.train.x / (20 * len(client.train))
        return Update({"x": squares.bfloat16().to(client.update_dtype) - client.incoming["x"]}, weight=1.0)


def plugin_warnings(logs):
    return [(line["log_level"], line["tensors"]) for line in logs if line.get("plugins") == COARSE]


def test_a_coarse_plugin_works_and_its_author_is_warned_once(record, caplog, capsys):
    caplog.set_level("ERROR", coarse_plugins.__name__)  # as in a simulation
    recorder = record(COARSE, model={"backbone": BACKBONE}, rounds={"versions": 1, "in_flight": 3})
    assert (patterned(recorder.unguarded), patterned(recorder.guarded)) == ({"x"}, set())
    (warning,) = (line for line in capsys.readouterr().err.splitlines() if "update_dtype" in line)
    assert COARSE in warning and " x " in warning


def test_a_site_is_warned_of_a_coarse_plugin_and_gets_nearly_the_same_model(tmp_path, caplog):
    caplog.set_level("INFO", coarse_plugins.__name__)  # as at a site
    sites = Federation(tmp_path, paint(tmp_path / "images", domains=FOUR), plugins=(COARSE,))
    rounds = {"versions": 1, "quorum": 4, "floor": 4}
    with capture_logs() as logs:
        plain = sites.run(joint(method=COARSE, rounds=rounds), name="plain")
        assert not plugin_warnings(logs)
        masked = sites.run(joint(method=COARSE, rounds=rounds, secure_aggregation=True), name="masked")
    assert plugin_warnings(logs) == [("warning", "x")]
    assert plain.tensors["all"]["x"].all()
    torch.testing.assert_close(masked.tensors, plain.tensors, atol=0.03, rtol=0)
