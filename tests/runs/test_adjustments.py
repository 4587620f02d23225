"""The commands refuse a value that a run cannot use, and a run that cannot work, before it costs anything."""

import shutil
from pathlib import Path

import pytest
import yaml

from quorate import ConfigError
from quorate.api import functions
from quorate.orchestrator.service.spool import Service
from tests.support.command_line import cli, file, images, quorate
from tests.support.hospitals import Federation, federated, painted
from tests.support.product import Spool
from tests.support.terminal import in_terminal

__all__ = ["cli", "file", "images", "quorate"]

WITHOUT_EFFECT = (
    "use_all_labels=true", "model.inner_blocks=true", "rounds.tolerance=0.1", "rounds.keep_latest=true",
    "rounds.grace_s=5", "public=shapes", "evaluate.tuning_images=100",
)  # fmt: skip
MASKED_SITES = """\
name: jan
model: {backbone: small}
sites: [north, south, west]
method: fedclip
secure_aggregation: true
"""


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def sets(*overrides):
    return [f"--set={override}" for override in overrides]


@pytest.mark.parametrize("command", ["check", "run", "submit"])
def test_a_pipe_and_a_terminal_get_each_value_that_cannot_be_used(command, quorate, file, tmp_path):
    words = [command, file.name, *sets(*WITHOUT_EFFECT, "rounds.refill=at_arrival")]
    with Spool().as_service(Service(bus="local", max_runs=1)):
        piped, screen = quorate(*words), in_terminal(*words, cwd=tmp_path)
    assert piped.code == screen.status == 2
    refusals = [line.removeprefix("quorate: ") for line in piped.err.splitlines()]
    for override in WITHOUT_EFFECT:
        (refusal,) = (line for line in refusals if line.startswith(override.partition("=")[0]))
        assert ", but " in refusal and refusal in screen.words


@pytest.mark.parametrize("function", [functions.check, functions.run])
def test_python_gets_the_same_refusal(function, file):
    with pytest.raises(ConfigError, match=r"rounds\.tolerance is 0\.1, but method fedclip always makes all versions"):
        function(file, rounds={"tolerance": 0.1})


def test_a_piped_check_says_that_masked_rounds_wait(cli):
    Path("jan.yaml").write_text(MASKED_SITES)
    said = cli("check", "jan.yaml").out
    assert said.count("# All three sites wait for the slowest, because in a masked sum of two") == 1
    assert yaml.safe_load(said)["secure_aggregation"]


@pytest.mark.parametrize("command", ["check", "run", "submit"])
def test_all_conflicts_come_at_once_and_no_fallback_is_announced(command, cli, file):
    conflicts = sets("privacy={epsilon: 3, unit: image}", "evaluate={patience: 2, thresholds: true}", "selector=oort")
    with Spool().as_service(Service(bus="local", max_runs=1)):
        said = cli(command, file.name, *conflicts, *sets("method.params.preset=narrow", "secure_aggregation=true"))
    lines = [line for line in said.err.splitlines() if not line.startswith("starting")]
    assert (said.code, said.out) == (2, "")
    causes = ("evaluate.thresholds", "preset is narrow", "evaluate.patience", "oort")
    for line, cause in zip(lines, causes, strict=True):
        assert line.startswith("quorate: ") and cause in line


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"privacy": {"epsilon": 3, "unit": "client"}}, "rounds.floor is 5, but only 3 owners can train"),
        ({"aggregator": "krum"}, "aggregator krum needs 5 updates, but only 3 owners can train"),
    ],
)
def test_sites_do_no_work_for_a_run_that_cannot_reach_its_floor(changes, reason, tmp_path):
    experiment = federated({"in_flight": 6, "quorum": 6, "floor": 5}, method="fedclip", **changes)
    assert any(reason in warning for warning in functions.check(experiment).warnings)
    federation = Federation(tmp_path, painted(tmp_path / "images"))
    report = federation.run(experiment).report
    assert report.status == "failed" and reason in report.reason
    assert {task.kind for task in federation.sent} == {"describe"}


@pytest.mark.parametrize("rounds", [{}, {"floor": 1}])
def test_a_run_keeps_its_counts_when_the_data_get_another_owner(file, images, rounds):
    shutil.copytree(images, "mine")
    changes = {"data": {"params": {"root": "mine"}, "partition": "by_domain"}, "rounds": rounds}
    experiment = yaml.safe_load(file.read_text()) | changes
    functions.run(experiment, name="a", rounds={"versions": 1}, verbose=False)
    shutil.copytree("mine/striped", "mine/newcomer")
    assert functions.read(experiment, None, {}).rounds.in_flight == 4
    assert functions.run(experiment, name="a", rounds={"versions": 2}, verbose=False).version == 2
