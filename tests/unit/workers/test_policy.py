"""A site's policy is checked before anything leaves, and its owner approves experiments."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from quorate import ConfigError
from quorate.infra.clock import VirtualClock
from quorate.infra.state_store.stream import FileStream
from quorate.learning.pipeline import Label, write_update
from quorate.plugin import Choice
from quorate.schemas.errors import Refused
from quorate.schemas.policy import Policy
from quorate.schemas.privacy import Instructions
from quorate.schemas.scores.class_scores import LabelCounts, Predictions
from quorate.schemas.scores.histograms import Histogram
from quorate.workers.execution.resources import Resources
from quorate.workers.governance import refusals
from quorate.workers.governance.approvals import experiment_hash
from quorate.workers.governance.gate import Gate
from quorate.workers.governance.site_file import read_site_file
from quorate.workers.governance.withheld_scores import allowed_part
from tests.support.product import ClientResult, Site, Task
from tests.support.site_federation import TOY, command, ledger_of, site_in
from tests.support.toys import experiment
from tests.support.worker_bench import Bench

KEY = "ab" * 32
ENROLLED = {"public_key": KEY, "tokens": {"north": "cd" * 32}}
MASKED = {"secure_aggregation": True}
INNER_BLOCKS = {"method": {"name": "logistic"}, "model": {"inner_blocks": True}}
THREE = {"sites": ("north", "south", "west")}
OTHER_BACKBONE = {"name": "fedmd", "params": {"adapters": {"all": {"backbone": "small"}}}}


def per_image(epsilon: float, **more: float) -> dict[str, Any]:
    return {"method": {"name": "clipped_logistic"}, "privacy": {"epsilon": epsilon, "unit": "image", **more}}


def bench_of(folder: Path, keys: dict[str, Any], **changes: Any) -> Bench:
    return Bench(folder, site=site_in(folder, **keys), **changes)


def task_of(bench: Bench, kind: Any) -> Any:
    clients = ["north"] if kind in ("train", "evaluate") else []
    return bench.office.task(kind, f"t-{kind}", clients, model=bench.office.setting, own=True)


@pytest.mark.parametrize(
    ("keys", "changes", "reason"),
    [
        ({"policy": {"methods": ["logistic"]}}, {}, "does not allow method 'fedclip' (it allows logistic)"),
        ({"policy": {"methods": []}}, {}, "it allows none"),
        ({"policy": {"backbones": ["google/siglip"]}}, {}, "(it allows google/siglip)"),
        ({"policy": {"backbones": [TOY]}}, {"method": OTHER_BACKBONE}, "does not allow backbone 'small'"),
        ({"policy": {"masks": True}}, {}, "sends only masked updates"),
        (
            {"policy": {"inner_blocks": False}},
            INNER_BLOCKS,
            "does not allow inner blocks",
        ),
        ({"policy": {"epsilon": 8}}, {}, "requires differential privacy per image"),
        (
            {"policy": {"epsilon": 8}},
            {"privacy": {"epsilon": 1, "unit": "client"}},
            "requires differential privacy per image",
        ),
        ({"policy": {"epsilon": 8, "unit": "group"}}, per_image(1), "requires differential privacy per group"),
        ({"policy": {"epsilon": 8}}, per_image(1, delta=0.01), "allows delta 1e-05 at most"),
        ({"policy": {"epsilon": 8}}, per_image(9), "epsilon 8 of 8 left, and the run needs 9"),
        ({"policy": {"epsilon": 8}}, per_image(1) | MASKED, "needs an enrolment"),
        ({"policy": {"per_class": False}}, {"evaluate": {"score": "f1"}}, "leave out evaluate.score"),
        ({"policy": {"approve": True}}, {}, "has not approved experiment"),
        ({"key_holder": ENROLLED}, {}, "sends only masked updates"),
        ({"key_holder": ENROLLED}, MASKED | THREE | {"rounds": {"floor": 2}}, "sums of 3 or more"),
    ],
)
def test_every_kind_of_task_is_refused_before_a_backbone_is_loaded(tmp_path, monkeypatch, keys, changes, reason):
    bench = bench_of(tmp_path, keys, **changes)
    monkeypatch.delattr(Resources, "features")
    for kind in ("describe", "init", "encode", "train", "evaluate"):
        failed = bench.fail(task_of(bench, kind))
        assert (failed.code, failed.refused, failed.pending) == (
            "client",
            True,
            "approve" in str(keys) or "needs 9" in reason,
        )
        assert reason in failed.message
    assert not list(bench.office.blobs.keys("t-"))
    assert [line.what for line in ledger_of(tmp_path)] == ["refusal"] * 5


def test_a_setting_that_changes_between_tasks_is_checked_again(tmp_path):
    bench = bench_of(tmp_path, {"policy": {"methods": ["fedclip"], "backbones": [TOY]}})
    bench.do(task_of(bench, "describe"))
    bench.office.asked = experiment(method={"name": "gda"})
    bench.office.agree(("amber", "blue", "green"), "f")
    assert bench.fail(task_of(bench, "train")).refused


def test_a_site_never_refines_a_model_because_that_reads_any_folder(tmp_path):
    public = {"name": "folder", "params": {"root": str(tmp_path / "images")}}
    bench = bench_of(tmp_path, {}, method={"name": "feddf"}, public=public)
    assert bench.fail(task_of(bench, "merge")).refused


@pytest.mark.parametrize(
    ("key", "tokens", "reason"), [("ef" * 32, {"north": KEY}, "another key holder"), (KEY, {}, "no token for north")]
)
def test_an_enrolled_site_does_not_describe_its_data_to_a_run_that_it_cannot_train_for(tmp_path, key, tokens, reason):
    bench = bench_of(tmp_path, {"key_holder": ENROLLED | {"tokens": tokens}}, **MASKED, **THREE)
    failed = bench.fail(task_of(bench, "describe").model_copy(update={"protection": Instructions(public_key=key)}))
    assert failed.refused and reason in failed.message and not list(bench.office.blobs.keys("t-"))


@pytest.mark.parametrize(
    ("params", "allowed", "is_allowed"),
    [
        ({"repo": "a/b@v1"}, "a/b", True),
        ({"repo": "a/b"}, "a/b@v1", False),
        ({"repo": "a/b", "weights": "/other"}, "a/b", False),
        ({"model": "ViT-B-32", "pretrained": "openai"}, "ViT-B-32:openai", True),
        ({"model": "ViT-B-32", "pretrained": "laion"}, "ViT-B-32:openai", False),
        ({"model": "local-dir:/clip"}, "/clip", True),
        ({"repo": "a/b"}, "open_clip", True),
        ({"repo": "a/b"}, "/srv/ward-3/clip", False),
    ],
)
def test_a_backbone_is_allowed_by_the_source_of_its_weights(params, allowed, is_allowed):
    broken = list(refusals.of_backbone(Policy(backbones=(allowed,)), Choice(name="open_clip", params=params)))
    assert (not broken) == is_allowed and "ward-3" not in str(broken)


def test_a_backbone_that_a_method_asks_for_later_is_refused_too(tmp_path):
    with pytest.raises(Refused, match="backbone 'small'"):
        Resources(tmp_path, site_in(tmp_path, policy={"backbones": ["tiny"]})).features(Choice(name="small"))


@pytest.mark.parametrize(
    ("policy", "said"),
    [
        ({"methods": ["logistc"]}, "policy.methods: unknown name 'logistc' (did you mean 'logistic'?)"),
        ({"backbones": ["smal"]}, "did you mean 'small'?"),
        ({"mask": True}, "did you mean 'masks'?"),
        ({"min_count": 0}, "min_count"),
        ({"protection": "none", "unit": "group"}, "need `protection: noise`"),
    ],
)
def test_a_mistake_in_the_policy_is_one_line(tmp_path, policy, said):
    with pytest.raises(ConfigError) as caught:
        site_in(tmp_path, policy=policy)
    assert said in str(caught.value) and "\n" not in str(caught.value)


def test_the_policy_is_told_in_short_lines():
    assert [Policy(protection=level).lines()[0].split(",")[0] for level in (None, "masks", "none")] == [
        "protection noise", "protection masks", "protection none",
    ]  # fmt: skip
    whole = Policy(methods=("gda",), backbones=(), masks=True, epsilon=8, per_class=False, min_count=5, approve=True)
    assert len(whole.lines()) == 8 and max(map(len, whole.lines())) < 72


# --- epsilon


def admitted(site: Site, task: Task, run: str, **changes: Any) -> Gate:
    """The gate of a new worker process, in a training task."""
    gate, task = Gate(site.data, FileStream(site.data.private, VirtualClock())), task.model_copy(update={"run": run})
    gate.begin(task)
    gate.admit(task, experiment(**changes))
    return gate


UPDATE = write_update({}, Label("north", 1.0, {}, None, 0))


def test_a_run_is_charged_once_and_another_experiment_of_its_name_again(tmp_path):
    site = site_in(tmp_path, policy={"epsilon": 0.3, "methods": ["logistic"]})
    task = task_of(Bench(tmp_path, site=site), "train")
    admitted(site, task, "never trains", **per_image(0.3))
    for changes in ({}, {}, {"rounds": {"versions": 99}}, {"seed": 1}):
        admitted(site, task, "first", **per_image(0.1, participations=20), **changes).upload("key", UPDATE)
    with pytest.raises(Refused, match=r"epsilon 0\.1 of 0\.3 left, and the run needs 0\.2"):
        admitted(site, task, "second", **per_image(0.2))
    admitted(site, task, "second", **per_image(0.1)).upload("key", UPDATE)
    admitted(site, task, "first", **per_image(0.1, participations=20)).upload("key", UPDATE)
    assert "with privacy: 0.3 of 0.3" in command("ledger", "--data", str(tmp_path / "site.yaml")).stdout


def test_of_runs_that_were_admitted_at_the_same_time_only_those_that_fit_send_an_update(tmp_path):
    site = site_in(tmp_path, policy={"epsilon": 8})
    task = task_of(Bench(tmp_path, site=site), "train")
    gates = [admitted(site, task, f"run-{i}", **per_image(3)) for i in range(6)]
    with ThreadPoolExecutor(len(gates)) as pool:
        errors = [done.exception() for done in [pool.submit(gate.upload, "key", UPDATE) for gate in gates]]
    assert sum(isinstance(error, Refused) for error in errors) == 4 and len(ledger_of(tmp_path)) == 2


# --- counts


def test_a_site_refuses_while_one_of_its_parts_is_too_small(tmp_path):
    bench = bench_of(tmp_path, {"policy": {"min_count": 6}})  # 3 classes of 6, 2 and 2 images
    model = bench.model()
    bench.do(task_of(bench, "describe"))
    for file in tmp_path.glob("images/flat/amber/*.png"):
        file.unlink()
    for kind in ("train", "evaluate"):
        failed = bench.fail(bench.office.task(kind, kind, ["north"], model=model, own=True))
        assert failed.refused and "no count below 6, and one of its owners has fewer validation" in failed.message


@pytest.mark.parametrize("masked", [True, False])
def test_a_small_class_needs_masks_because_an_update_can_show_its_size(tmp_path, masked):
    site = site_in(tmp_path, policy={"min_count": 4})
    for file in sorted(tmp_path.glob("images/flat/amber/*.png"))[5:]:
        file.unlink()  # 3 are left for training
    bench = Bench(tmp_path, site=site, secure_aggregation=masked)
    author, body = bench.say(task_of(bench, "describe"))
    assert (author == "manifest") == masked and ("small class" in body) != masked and "amber" not in body


def evaluated(predictions: Predictions, rare: float = 0.0) -> ClientResult:
    metrics = {"accuracy": 0.5, "examples": float(predictions.total), "tail": 1.0, "tail_examples": rare}
    return ClientResult(client="north", metrics=metrics, predictions=predictions, zero_shot_predictions=predictions)


@pytest.mark.parametrize(
    ("predictions", "is_sent"),
    [
        (Predictions(cells=((0, 0, 9), (0, 1, 5)), histograms={0: Histogram(own={3: 1})}), True),
        (Predictions(cells=((0, 0, 9), (0, 1, 4))), False),
        (Predictions(images=20, labels={0: LabelCounts(images=10, taken=10, right=5)}), True),
        (Predictions(images=20, labels={0: LabelCounts(images=10, taken=9, right=9)}), False),  # 1 was missed
    ],
)
def test_a_matrix_leaves_whole_or_not_at_all_and_the_run_is_told(predictions, is_sent):
    sent = allowed_part(evaluated(predictions), Policy(protection="none", min_count=5))
    expected = predictions.model_copy(update={"histograms": {}}) if is_sent else None
    assert sent.predictions == sent.zero_shot_predictions == expected
    assert ("per_class_withheld" in sent.metrics) != is_sent and sent.metrics["accuracy"] == 0.5


@pytest.mark.parametrize(("rare", "is_sent"), [(0, True), (4, False), (5, True), (16, False)])
def test_the_number_of_rare_images_and_that_of_the_others_must_both_be_large_enough(rare, is_sent):
    sent = allowed_part(evaluated(Predictions(cells=((0, 0, 20),)), rare), Policy(protection="none", min_count=5))
    assert ("tail" in sent.metrics, "tail_examples" in sent.metrics) == (is_sent, is_sent)


# --- approval


def test_an_experiment_waits_until_it_is_approved_and_again_when_that_is_revoked(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    bench = bench_of(tmp_path, {"policy": {"approve": True}})
    assert command("approve").stdout == "no experiment waits\n"
    short = experiment_hash(bench.office.asked)[:12]
    assert f"quorate approve {short}" in bench.fail(task_of(bench, "describe")).message
    assert [short, "toy", "fedclip", "waits"] in [line.split()[:4] for line in command("approve").stdout.splitlines()]
    assert "name: fedclip" in command("approve", short, typed="n\n").stdout
    assert "add --yes" in str(command("approve", short, typed="").exception)
    assert "no experiment here has" in str(command("approve", short[:4], "--yes").exception)
    assert bench.fail(task_of(bench, "describe")).pending
    assert command("approve", short, typed="y\n").exit_code == 0
    bench.do(task_of(bench, "describe"))
    command("approve", short, "--revoke")
    assert bench.fail(task_of(bench, "init")).pending


@pytest.mark.parametrize("run", ["toy", "second"])
def test_an_experiment_is_approved_by_the_name_of_any_run_that_has_asked_for_it(tmp_path, monkeypatch, run):
    monkeypatch.chdir(tmp_path)
    bench = bench_of(tmp_path, {"policy": {"approve": True}})
    bench.fail(task_of(bench, "describe"))
    bench.worker.handle(task_of(bench, "describe").model_copy(update={"run": "second"}).model_dump_json())
    assert "no experiment here has" in str(command("approve", "third", "--yes").exception)
    assert command("approve", run, "--yes").exit_code == 0
    bench.do(task_of(bench, "describe"))


def test_only_the_schedule_may_change_without_a_new_approval():
    first = experiment_hash(experiment())
    assert first == experiment_hash(
        experiment(sites=tuple("abcde"), start_s=5, pause_s=9, rounds={"versions": 9, "floor": 5})
    )
    for change in (MASKED, {"seed": 1}, {"method": {"name": "fedclip", "params": {"lr": 1}}}):
        assert experiment_hash(experiment(**change)) != first


def test_the_text_of_an_experiment_cannot_steer_the_owner_s_terminal(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    bench = bench_of(tmp_path, {"policy": {"approve": True}})
    bench.office.asked = bench.office.asked.model_copy(update={"method": Choice(name="[red]\x1b[2J\nx")})
    bench.office.agree(("amber", "blue", "green"), "f")
    bench.fail(task_of(bench, "describe"))
    short = experiment_hash(bench.office.asked)[:12]
    for words in (["approve"], ["approve", short, "--yes"], ["ledger"]):
        shown = command(*words).stdout
        assert "[red]" in shown and "\x1b" not in shown


@pytest.mark.parametrize("key", ["epsilon", "methods", "backbones"])
def test_a_demand_without_a_value_is_refused_and_only_a_written_null_allows_all(tmp_path: Path, key: str) -> None:
    file, start = tmp_path / "site.yaml", f"data: {{params: {{root: images}}}}\npolicy:\n  {key}:"
    file.write_text(f"{start}  # ask the board\n")
    with pytest.raises(ConfigError, match=rf"line 3: policy\.{key}"):
        read_site_file(file)
    file.write_text(f"{start} null\n")
    assert read_site_file(file).policy == Policy()
