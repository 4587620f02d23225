"""Methods with noisy steps at a site, and in whole runs."""

from pathlib import Path
from typing import Any

import pytest
import torch
from safetensors.torch import load_file

import quorate
from quorate import ConfigError
from quorate.compute.tensors import norm
from quorate.protection.steps.masked_sum import MASKED
from quorate.workers.execution.private_state import PrivateFiles
from tests.support.embedded import run
from tests.support.noisy_steps import releases
from tests.support.private_site import PLUGINS, Hospital, folder
from tests.support.product import Ledger, fingerprint, plan, unpack
from tests.support.small_runs import SYNC, events, small
from tests.support.toys import TOY, paint
from tests.support.worker_bench import CLASSES

FEDAVG = {"name": "fedavg"}
PRIVACY = {"epsilon": 8, "unit": "image"}


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


def answer(site: Hospital, base: int = 0) -> tuple[str, float]:
    (result,) = site.bench.do(site.task(base)).results
    sent = unpack(site.office.blobs.get(result.update))
    assert result.metrics == {}
    return fingerprint({MASKED: sent[MASKED]} if MASKED in sent else sent), result.weight


@pytest.mark.parametrize("keys", [{}, {"secure_aggregation": True}, {"codec": {"name": "int8"}}], ids=str)
def test_a_repeated_task_draws_no_noise_and_costs_nothing(tmp_path: Path, images: Path, keys: dict[str, Any]) -> None:
    before, after = (Hospital(tmp_path, folder(images), name, method=FEDAVG, **keys) for name in ("w1", "w2"))
    first = answer(before)
    with releases() as drawn:
        assert [answer(before), answer(after)] == [first, first]
    assert not drawn
    assert len({first, answer(after, 1), answer(after, 2)}) == 3
    assert "beyond epsilon 3" in after.bench.fail(after.task(3)).message
    (spent,) = Ledger(tmp_path / "private").spending().runs.values()
    assert sum(spent.updates.values()) == pytest.approx(3 / after.noise**2)


def test_a_repeated_task_gets_the_private_state_of_its_first_answer(tmp_path: Path, images: Path) -> None:
    model = {"backbone": {"name": PLUGINS[0]}, "standardise": False}
    site = Hospital(tmp_path, folder(images), method={"name": "pfedmac"}, model=model)
    first, second = (site.bench.do(site.task()).results[0].private.sha256 for _ in range(2))
    kept = [PrivateFiles(tmp_path / "private").find("toy", "north", sha256) for sha256 in (first, second)]
    assert kept[0]
    assert fingerprint(kept[0]) == fingerprint(kept[1])


@pytest.mark.parametrize("masked", [False, True])
def test_a_site_adds_all_the_noise_once(tmp_path: Path, images: Path, masked: bool) -> None:
    site = Hospital(tmp_path, folder(images), method=FEDAVG, secure_aggregation=masked)
    with releases() as drawn:
        _, weight = answer(site)
    assert sum(release.deviation**-2 for release in drawn) == pytest.approx(site.noise**-2)
    assert weight == 1 if masked else weight != round(weight)


def test_a_site_refuses_an_adapter_without_noisy_steps(tmp_path: Path, images: Path) -> None:
    site = Hospital(tmp_path, folder(images), method=FEDAVG)
    site.office.asked = site.office.asked.model_copy(update={"method": site.office.asked.method.model_copy(
        update={"params": {"adapter": "lora"}})})  # fmt: skip
    site.office.agree(CLASSES, TOY.fingerprint)
    site.model = site.bench.model()
    assert "noisy steps" in site.bench.fail(site.task()).message


@pytest.mark.parametrize("method", ["promptfl", "lora", "ridge"])
def test_a_plan_names_the_method_that_has_no_noisy_steps(images: Path, method: str) -> None:
    with pytest.raises(ConfigError, match=f"method {method}"):
        plan(small(images, method={"name": method}, privacy=PRIVACY))


@pytest.mark.parametrize(
    "keys",
    [
        {"method": {"name": "fedclip"}},
        {"method": {"name": "fedprox"}, "secure_aggregation": True},
        {"method": FEDAVG, "aggregator": {"name": "median"}, "codec": {"name": "int8"}},
    ],
    ids=["fedclip", "masked", "median of compressed updates"],
)
def test_a_run_reports_the_epsilon_of_its_noisy_steps(tmp_path: Path, images: Path, keys: dict[str, Any]) -> None:
    with releases() as drawn:
        report = run(small(images, privacy=PRIVACY, **keys), tmp_path).report
    assert (report.version, report.privacy.participations) == (SYNC["versions"], SYNC["versions"])
    assert report.privacy.epsilon == pytest.approx(8, rel=1e-3)
    of_each_owner = sum(release.deviation**-2 for release in drawn) / SYNC["in_flight"]
    assert of_each_owner == pytest.approx(SYNC["versions"] / report.privacy.noise_multiplier**2)


@pytest.mark.parametrize("written", [{"batch": 8}, {"class_weight": "balanced"}, {"loss": "contrastive"}], ids=str)
def test_a_parameter_that_would_couple_patients_is_refused(images: Path, written: dict[str, Any]) -> None:
    with pytest.raises(ConfigError, match=f"method.params.{next(iter(written))}"):
        small(images, method={"name": "fedclip", "params": written}, privacy=PRIVACY)


def test_a_late_update_of_the_opening_counts_in_no_later_round(tmp_path: Path, images: Path) -> None:
    """The opening goes on without a slow owner only when its task has timed out."""
    (tmp_path / "trace.yaml").write_text("flat-0: 2.5")
    simulate = {"latency": {"name": "trace", "params": {"file": tmp_path / "trace.yaml"}}}
    rounds = {"versions": 12, "in_flight": 4, "quorum": 2, "floor": 1, "grace_s": 0.1, "task_s": 2, "min_updates": 0}
    outcome = run(small(images, privacy=PRIVACY, rounds=rounds, simulate=simulate), tmp_path)
    late = [event.facts["base"] for event in events(outcome.events, "late")]
    rejected = [event.facts["base"] for event in events(outcome.events, "rejected")]
    assert min(late) >= 3  # the opening has a quarter of the rounds
    assert {1, 2} & set(rejected)
    assert outcome.report.privacy.epsilon <= 8


def trained(name: str, images: Path, **keys: Any) -> quorate.Result:
    asked = {"name": name, "data": {"params": {"root": str(images)}, "partition": {"name": "by_domain"}}}
    asked |= {"model": {"backbone": {"name": PLUGINS[0]}}, "method": "fedclip", "rounds": {"versions": 4}}
    return quorate.run(asked | keys, verbose=False)


@pytest.mark.parametrize(
    ("earlier", "later"),
    [
        ({"privacy": PRIVACY}, {"privacy": PRIVACY}),
        ({"method": {"name": "fedclip", "params": {"preset": "narrow"}}}, {"privacy": PRIVACY}),
        ({"privacy": PRIVACY}, {}),
    ],
    ids=["both private", "from a narrow gate", "without noise"],
)
def test_a_run_goes_on_from_an_earlier_gate_and_keeps_its_moments(tmp_path, monkeypatch, images, earlier, later):
    monkeypatch.chdir(tmp_path)
    trained("first", images, **earlier)
    second = trained("second", images, start_from="runs/first", **later)
    before, after = (load_file(f"runs/{name}/adapter.safetensors") for name in ("first", "second"))
    moments = [name for name in before if name.endswith(("mean", "deviation", "moments.embedding"))]
    assert moments
    assert all(torch.equal(before[name], after[name]) for name in moments)
    assert 0 < norm({name: t - before[name] for name, t in after.items()}) < norm(before)
    is_warned = any("start_from" in warning and "epsilon" in warning for warning in second.details.warnings)
    assert is_warned == ("privacy" in later and "privacy" not in earlier)
