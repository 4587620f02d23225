"""Each start of a site shows its policy, and warns if it demands less than at the last one."""

import json
import logging
import re
from pathlib import Path
from unittest.mock import MagicMock

import pytest
import structlog
import yaml

from quorate.schemas.errors import StoreUnavailable
from quorate.schemas.experiment import SiteData
from quorate.schemas.policy import Policy
from quorate.schemas.privacy import Enrolment
from quorate.workers import celery_worker
from quorate.workers.governance.demands import POLICY_IS_WEAKER, Demands, KeyHolderDemand
from quorate.workers.governance.ledger import Ledger
from tests.support.site_federation import command

TOKEN = "b" * 64
ENROLLED = {"public_key": "a" * 64, "tokens": {"north": TOKEN}, "threshold": 4}
MASKS = {"masks": True}
RECORD = Path("site/.quorate/last-start-north.json")
POLICIES = [
    ("methods", {"methods": ["logistic"]}, {}, 'was ["logistic"], and is now not set'),
    ("methods", {"methods": []}, {"methods": ["fedavg"]}, 'was [], and is now ["fedavg"]'),
    ("backbones", {"backbones": ["a/b@1"]}, {"backbones": ["a/b"]}, '["a/b"]'),
    ("masks", MASKS, {}, "was true, and is now false"),
    ("same_members", {"same_members": True}, MASKS, "was true"),
    ("epsilon", {"epsilon": 3}, {"epsilon": 8.5}, "was 3, and is now 8.5"),
    ("epsilon", {"epsilon": 3, "delta": 1e-6}, {}, "was 3, and is now not set"),
    ("delta", {"epsilon": 3}, {"epsilon": 3, "delta": 0.01}, "was 1e-05, and is now 0.01"),
    ("unit", {"epsilon": 3, "unit": "group"}, {"epsilon": 3}, 'was "group", and is now "image"'),
    ("accounting", {"epsilon": 3}, {"epsilon": 3, "accounting": "exact"}, 'was "sum"'),
    ("per_class", {"per_class": False}, {}, "was false"),
    ("min_count", {"min_count": 10}, {"min_count": 5}, "was 10, and is now 5"),
    ("approve", {"approve": True}, {}, "was true"),
    ("share_own_model", {}, {"share_own_model": True}, "was false"),
    ("inner_blocks", {"inner_blocks": False}, {}, "was false"),
    ("cross_validation", {"cross_validation": False}, {}, "was false"),
    ("share_lone_labels", {}, {"share_lone_labels": True}, "was false"),
]
WEAKENINGS = [
    *((f"policy.{key}", {"policy": strict}, {"policy": weak}, says) for key, strict, weak, says in POLICIES),
    ("key_holder", {"key_holder": ENROLLED}, {}, "aaaaaaaa, and is now not set"),
    ("key_holder.threshold", {"key_holder": ENROLLED}, {"key_holder": ENROLLED | {"threshold": 2}}, "was 4"),
    ("plugins", {}, {"plugins": ["a.b:C"]}, "a.b:C"),
    ("endpoints", {}, {"endpoints": ["https://model.example"]}, "model.example"),
    ("share_domains", {}, {"share_domains": True}, "was false"),
]


@pytest.fixture(autouse=True)
def worker(tmp_path, monkeypatch):
    """Takes the place of the site's worker, and ends as after Ctrl-C."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("quorate.workers.celery_worker.main", main := MagicMock(return_value=0))
    Path("site").mkdir()
    monkeypatch.setattr(logging.getLogger(), "handlers", [])
    monkeypatch.setenv("QUORATE_LOG", "warning")
    level = logging.getLogger().level
    ours = logging.getLogger("quorate")
    our_level = ours.level
    ours.setLevel(logging.NOTSET)  # an earlier test of the Python API may have limited it to errors
    yield main
    ours.setLevel(our_level)
    logging.getLogger().setLevel(level)
    logging.captureWarnings(False)
    structlog.reset_defaults()


def start(folder="site", **keys):
    Path(folder, "site.yaml").write_text(yaml.safe_dump({"data": {"params": {"root": "images"}}, **keys}))
    return command("worker", "--site", "north", "--data", f"{folder}/site.yaml")


def test_every_key_has_a_rule_for_demanding_less():
    assert POLICY_IS_WEAKER.keys() == Policy.model_fields.keys() == {key for key, *_ in POLICIES}
    assert SiteData.model_fields.keys() - Demands.model_fields.keys() == {"data", "keep_days"}
    assert Enrolment.model_fields.keys() - KeyHolderDemand.model_fields.keys() == {"tokens"}


@pytest.mark.parametrize(("key", "strict", "weak", "says"), WEAKENINGS, ids=[key for key, *_ in WEAKENINGS])
def test_a_weaker_demand_is_named_once_and_a_stricter_one_is_not(key, strict, weak, says):
    assert not start(**weak).stderr and not start(**strict).stderr and not start(**strict).stderr
    warning = json.loads(start(**weak).stderr)["problem"]
    assert f": {key} was" in warning and says in warning
    assert not start(**weak).stderr


def test_each_start_shows_the_policy_in_one_line_and_no_token_is_kept(monkeypatch):
    monkeypatch.setenv("QUORATE_LOG", "info")
    assert json.loads(start().output)["rules"] == "any run is allowed"
    said = start(key_holder=ENROLLED).output
    assert "enrolled" in said and "any run" not in said and TOKEN not in said + RECORD.read_text()


def test_the_module_of_the_worker_shows_and_compares_the_policy_too(worker, monkeypatch, capsys):
    start(policy=MASKS)
    Path("site/site.yaml").write_text("data: {params: {root: images}}")
    monkeypatch.setenv("QUORATE_LOG", "info")
    assert celery_worker.run(["--site", "north", "--data", "site/site.yaml", "--concurrency", "2"]) == 0
    said = "".join(capsys.readouterr())
    assert "any run is allowed" in said and "policy.masks was true" in said
    assert worker.call_args.kwargs["concurrency"] == 2


def test_another_key_holder_is_named():
    start(key_holder=ENROLLED)
    assert "key_holder.public_key" in start(key_holder=ENROLLED | {"public_key": "c" * 64}).stderr


def test_another_private_folder_is_named_but_not_a_moved_site_or_another_spelling():
    start(private="records", policy=MASKS)
    Path("site").rename("moved")
    assert not start("moved", private=str(Path("moved/records").absolute()), policy=MASKS).stderr
    said = start("moved").stderr
    assert re.search("private was .*records.* now .*private", said) and "policy.masks" in said


def test_a_lost_ledger_is_named():
    ledger = Ledger(Path("site/private"))
    ledger.check()
    ledger.path.write_text("a line\n")
    start()
    ledger.path.unlink()
    assert "had a ledger" in start().stderr


@pytest.mark.parametrize("failure", [StoreUnavailable("no Redis"), [1]], ids=["error", "status"])
def test_a_start_that_fails_does_not_use_up_the_warning_and_still_counts(worker, failure):
    start(policy=MASKS)
    for _ in range(2):
        worker.side_effect = failure
        assert "policy.masks" in start(policy={"approve": True}).stderr
    worker.side_effect = None
    said = start().stderr
    assert "policy.masks" in said and "policy.approve" in said
    assert not start().stderr


@pytest.mark.parametrize("content", [b"", b'[{"policy": ', b"\xff", b"[{}]"])
def test_a_damaged_record_is_told_and_then_replaced(content):
    start(policy=MASKS)
    RECORD.write_bytes(content)
    done = start(policy=MASKS)
    assert done.exit_code == 0 and "damaged" in done.stderr
    assert "policy.masks" in start().stderr


def test_the_cache_remembers_for_a_folder_that_cannot_be_written():
    RECORD.parent.touch()
    assert not start(policy=MASKS).stderr
    assert "policy.masks" in start().stderr


def test_a_site_that_can_remember_nothing_says_so_and_starts():
    RECORD.parent.touch()
    Path("cache").mkdir()
    Path("cache/last-start").touch()
    done = start()
    assert done.exit_code == 0 and "QUORATE_CACHE" in done.stderr
