"""Programs that follow the manual run: their plugins, commands, keys, variables and metrics."""

from pathlib import Path

import click
import pytest
import yaml

from quorate.cli import app
from quorate.orchestrator.monitoring import prometheus
from tests.support.embedded import run as run_here
from tests.support.product import Experiment, plan, read_experiment, settings
from tests.support.toys import paint

OWN = "tests.releases.program"

COMMANDS = """
run mine.yaml --name a --json --set rounds.versions=5 --set seed=1
run mine.yaml --seeds 0..4
run --resume a --standby
check mine.yaml --set seed=1
list --json
list --markdown
report a --version 3 --json
report a --html
report a --html a.html
report a --tensorboard .
runs --json
compare a b --json
audit a --json
cancel a
cache --prune --unused-days 30 --keep-gb 5 --json
data plot mine.yaml --out a.png --set seed=1
data shapes out --per-class 40 --seed 1
worker --pool
worker --site clinic --data mine.yaml
up --workers 3
version
predict a.safetensors a.png b.png --top 3 --json --variant all --weights mine.yaml --plugin own:Method
export a --to out --variant all --weights mine.yaml --plugin own:Method
"""

VARIABLES = {
    "BLOBS": "https://s3.example:9000/quorate", "STATE": "redis://redis.example:6379/1", "METRICS": "9464",
    "BUS": "redis://redis.example:6379/0", "REDIS_PASSWORD": "secret", "S3_ACCESS_KEY": "key", "LOG": "debug",
    "S3_SECRET_KEY": "secret", "S3_REGION": "eu-central-1", "S3_PUBLIC": "http://10.0.0.1:9000", "PATIENCE_S": "60",
    "CACHE": "/cache", "TENSORBOARD": "/scalars", "LOG_JSON": "1",
}  # fmt: skip

METRICS = """
versions updates_asked updates_accepted updates_late updates_without updates_rejected updates_lost
tasks_resent rounds_retried messages_ignored evaluations_missing up_bytes down_bytes images_encoded
store_outages loads version versions_wanted quorum in_flight in_flight_limit waiting_updates clients
accuracy_mean_ratio accuracy_worst_ratio domain_accuracy_ratio client_accuracy_ratio evaluated_version
last_commit_timestamp_seconds quorum_wait_seconds grace_wait_seconds round_seconds fold_seconds commit_seconds
task_seconds staleness_versions
"""

EVERY_KEY = """
name: every
seed: 3
data: {name: folder, params: {root: images}, split: permutation, hold_out: [sketch],
  partition: {name: iid, params: {clients: 3}}}
public: {name: shapes, params: {per_class: 3}}
model: {backbone: {name: tiny, params: {}}, prompts: ["a {}"], classes: [boat, cup]}
method: {name: feddf, params: {}}
rounds: {versions: 2, in_flight: 3, quorum: 2, floor: 1, grace_s: 1, deadline_s: 9, refill: at_close,
  max_staleness: 1, staleness: {name: polynomial, params: {a: 0.5}}, apply: delta, server_lr: 0.5, retries: 1,
  max_norm: 10, clients_per_task: 1}
selector: {name: uniform, params: {}}
aggregator: {name: mean, params: {}}
codec: {name: fp16, params: {}}
transforms: [{name: clip, params: {norm: 1}}]
evaluate: {every: 1, final: false}
simulate: {latency: {name: none}, presence: {name: always}, dropout: 0.1, time_scale: 0.2}
sites: null
start_s: 60
"""


def test_plugins_of_every_family_run(tmp_path: Path) -> None:
    document = {
        "name": "own",
        "data": {"name": f"{OWN}:Painted", "params": {"root": str(paint(tmp_path / "images"))}, "hold_out": ["striped"],
                 "partition": {"name": f"{OWN}:Halves"}},
        "model": {"backbone": {"name": f"{OWN}:Thumbnails"}},
        "method": {"name": f"{OWN}:Own"},
        "codec": {"name": f"{OWN}:Doubles"},
        "transforms": [{"name": f"{OWN}:Halved"}],
        "aggregator": {"name": f"{OWN}:Largest"},
        "selector": {"name": f"{OWN}:First"},
        "simulate": {"latency": {"name": f"{OWN}:Steady"}, "presence": {"name": f"{OWN}:Late"}},
        "rounds": {"versions": 3, "in_flight": 2, "quorum": 1, "floor": 1},
    }  # fmt: skip
    for method in ("Own", "Plain", "Updated"):
        document["method"] = {"name": f"{OWN}:{method}"}
        outcome = run_here(Experiment.model_validate(document), tmp_path / method)
        assert (outcome.report.status, outcome.report.version) == ("finished", 3), outcome.report.reason
        assert sum(share.accepted + share.late for share in outcome.report.ledger.values()) >= 3


@pytest.mark.parametrize("line", COMMANDS.strip().splitlines())
def test_command_lines_are_understood(line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("mine.yaml").write_text("name: mine\n")
    command: click.Command = app.quorate
    words = line.split()
    while isinstance(command, click.Group):
        found = command.get_command(click.Context(command), words.pop(0))
        assert found is not None
        command = found
    command.make_context("quorate", words)  # parses, and runs nothing


def test_variables_of_the_environment_are_read(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in VARIABLES.items():
        monkeypatch.setenv(f"QUORATE_{name}", value)
    found = settings.read()
    assert (found.blobs, found.patience_s, found.log, found.log_json) == (VARIABLES["BLOBS"], 60, "debug", True)
    assert found.state_url == "redis://:secret@redis.example:6379/1"
    assert found.metrics_address == ("127.0.0.1", 9464)


def test_every_key_of_an_experiment_is_understood(tmp_path: Path) -> None:
    (tmp_path / "every.yaml").write_text(EVERY_KEY)
    experiment = read_experiment(tmp_path / "every.yaml")
    assert experiment.rounds.staleness.model_dump() == {"name": "polynomial", "params": {"a": 0.5}}
    assert experiment.model_dump(mode="json").keys() >= yaml.safe_load(EVERY_KEY).keys()
    assert plan(experiment).versions == 2


def test_metrics_keep_their_names() -> None:
    assert {*prometheus.COUNTERS, *prometheus.GAUGES, *prometheus.HISTOGRAMS} >= set(METRICS.split())
