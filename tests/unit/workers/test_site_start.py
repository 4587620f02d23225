"""Each start of a site shows its policy, and waits while its owner has to choose or to confirm something."""

import json
import logging
import re
import signal
from contextlib import suppress
from pathlib import Path
from unittest.mock import MagicMock

import pytest
import structlog
import yaml

from quorate import ConfigError
from quorate.schemas.errors import LedgerError
from quorate.schemas.experiment import SiteData
from quorate.schemas.privacy import Enrolment
from quorate.schemas.site_records import SentRecord
from quorate.workers import celery_worker, site_start
from quorate.workers.governance.demands import POLICY_IS_WEAKER, Demands, KeyHolderDemand
from tests.support.product import Ledger, Policy, StoreUnavailable
from tests.support.site_federation import command

TOKEN = "b" * 64
ENROLLED = {"public_key": "a" * 64, "tokens": {"north": TOKEN}, "threshold": 4}
MASKS, NOISE, NONE = ({"protection": level} for level in ("masks", "noise", "none"))
RECORD = Path("site/.quorate/last-start-north.json")
POLICIES = [
    ("methods", {"methods": ["logistic"]}, {}, 'was ["logistic"], and is now not set'),
    ("methods", {"methods": []}, {"methods": ["fedavg"]}, 'was [], and is now ["fedavg"]'),
    ("backbones", {"backbones": ["a/b@1"]}, {"backbones": ["a/b"]}, '["a/b"]'),
    ("protection", NOISE, MASKS, 'was "noise", and is now "masks"'),
    ("protection", {}, NONE, 'was "noise", and is now "none"'),
    ("protection", MASKS, NONE, 'was "masks"'),
    ("masks", NOISE | {"masks": True}, NOISE, "was true, and is now false"),
    ("epsilon", {"epsilon": 3}, {"epsilon": 8.5}, "was 3, and is now 8.5"),
    ("epsilon", NOISE | {"epsilon": 3}, {}, "was 3, and is now 16"),
    ("run_epsilon", NOISE, NOISE | {"run_epsilon": 12}, "was 8, and is now 12"),
    ("delta", {"epsilon": 3}, {"epsilon": 3, "delta": 0.01}, "was 1e-05, and is now 0.01"),
    ("unit", {"epsilon": 3, "unit": "group"}, {"epsilon": 3}, 'was "group", and is now "image"'),
    ("unit", NOISE, NOISE | {"unit": "image"}, 'was "auto"'),
    ("accounting", {"epsilon": 3}, {"epsilon": 3, "accounting": "exact"}, 'was "sum"'),
    ("per_class", {"per_class": False}, {}, "was false"),
    ("min_count", {"min_count": 10}, {"min_count": 5}, "was 10, and is now 5"),
    ("approve", {"approve": True}, {}, "was true"),
    ("share_own_model", NONE, NONE | {"share_own_model": True}, "was false"),
    ("inner_blocks", {"inner_blocks": False}, {}, "was false"),
    ("cross_validation", {"cross_validation": False}, {}, "was false"),
]
WEAKENINGS = [
    *((f"policy.{key}", {"policy": strict}, {"policy": weak}, says) for key, strict, weak, says in POLICIES),
    ("key_holder", {"key_holder": ENROLLED}, {}, "aaaaaaaa, and is now not set"),
    ("key_holder.threshold", {"key_holder": ENROLLED}, {"key_holder": ENROLLED | {"threshold": 2}}, "was 4"),
    ("plugins", {}, {"plugins": ["a.b:C"]}, "a.b:C"),
    ("endpoints", {}, {"endpoints": ["https://model.example"]}, "model.example"),
    ("share_domains", {}, {"share_domains": True}, "was false"),
    ("classes", {"classes": ["a"]}, {"classes": ["a", "b"]}, 'is now ["a", "b"]'),
]


@pytest.fixture(autouse=True)
def worker(tmp_path, monkeypatch):
    """Takes the place of the site's worker, and ends as after Ctrl-C. A site that waits gets Ctrl-C too."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("quorate.workers.celery_worker.main", main := MagicMock(return_value=0))
    monkeypatch.setattr(site_start, "time", MagicMock(**{"sleep.side_effect": KeyboardInterrupt}))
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


def write(folder="site", **keys):
    Path(folder, "site.yaml").write_text(yaml.safe_dump({"data": {"params": {"root": "images"}}, **keys}))


def start(folder="site", **keys):
    write(folder, **keys)
    return command("worker", "--site", "north", "--data", f"{folder}/site.yaml")


def question(folder="site", **keys):
    """The one line with which the site waits; empty if its worker has started instead."""
    starts = celery_worker.main.call_count
    said = [json.loads(line)["problem"] for line in start(folder, **keys).stderr.splitlines() if line.startswith("{")]
    assert len(said) + celery_worker.main.call_count - starts == 1
    return "".join(said)


def confirm(*words):
    return command("approve", "--changes", "north", "--data", "site/site.yaml", *words)


def send(protection="noise"):
    """Add a line to the ledger."""
    sent = {"what": "answer", "to": "stream", "bytes": 1, "sha256": "0" * 64, "protection": protection}
    (ledger := Ledger(Path("site/private"))).append(SentRecord(time="2026-01-01T00:00:00Z", run="jan", **sent))
    return ledger


def test_every_key_has_a_rule_for_demanding_less():
    assert POLICY_IS_WEAKER.keys() == Policy.model_fields.keys() == {key for key, *_ in POLICIES}
    assert SiteData.model_fields.keys() - Demands.model_fields.keys() == {"data", "keep_days", "look_alikes"}
    assert Enrolment.model_fields.keys() - KeyHolderDemand.model_fields.keys() == {"tokens"}


@pytest.mark.parametrize(("key", "strict", "weak", "says"), WEAKENINGS, ids=[key for key, *_ in WEAKENINGS])
def test_a_weaker_demand_stops_the_site_until_it_is_confirmed_and_a_stricter_one_does_not(key, strict, weak, says):
    assert not question(**weak) and not question(**strict)
    said = question(**weak)
    assert f" {key} was" in said and says in said and "quorate approve --changes north --data site/site.yaml" in said
    assert question(**weak) == said
    assert says in confirm("--yes").stdout
    assert not question(**weak)


def test_a_waiting_site_starts_as_soon_as_its_owner_confirms_or_undoes_the_change():
    start(policy=MASKS)
    for cure in (lambda _: write(policy=MASKS), lambda _: confirm("--yes")):
        site_start.time.sleep.side_effect = cure
        assert start(policy=NONE).exit_code == 0
    assert site_start.time.sleep.call_count == 2 and celery_worker.main.call_count == 3


def test_a_change_is_not_confirmed_without_an_answer_or_for_another_site():
    start()
    assert question(policy=NONE)
    assert isinstance(confirm().exception, ConfigError)
    assert "south" in str(command("approve", "--changes", "south", "--data", "site/site.yaml", "--yes").exception)
    assert question(policy=NONE)


@pytest.mark.parametrize("answer", [True, False])
def test_a_terminal_is_asked_at_once(worker, monkeypatch, answer):
    start()
    write(policy=NONE)
    monkeypatch.setattr(site_start, "sys", MagicMock())
    monkeypatch.setattr("click.confirm", lambda *_, **__: answer)
    with suppress(ConfigError):
        site_start.SiteStart("north", Path("site/site.yaml")).work(worker)
    assert worker.call_count == 1 + answer and not site_start.time.sleep.called
    assert bool(question(policy=NONE)) != answer


def test_the_first_list_of_classes_needs_no_second_confirmation_but_its_loss_does():
    assert not question() and not question(classes=["a"])
    assert "classes was" in question()


def test_each_start_shows_the_policy_in_one_line_and_no_token_is_kept(monkeypatch):
    monkeypatch.setenv("QUORATE_LOG", "info")
    rules = json.loads(start().output)["rules"]
    assert "protection noise" in rules and "epsilon 16" in rules
    said = start(key_holder=ENROLLED).output
    assert "enrolled" in said and "protection noise" in said and TOKEN not in said + RECORD.read_text()


def test_the_module_of_the_worker_shows_and_compares_the_policy_too(worker, monkeypatch, capsys):
    start(policy=MASKS)
    write(policy=NONE)
    monkeypatch.setenv("QUORATE_LOG", "info")
    site_start.time.sleep.side_effect = lambda _: write(policy=MASKS)
    assert celery_worker.run(["--site", "north", "--data", "site/site.yaml", "--concurrency", "2"]) == 0
    said = "".join(capsys.readouterr())
    assert "protection masks" in said and "policy.protection was" in said
    assert worker.call_args.kwargs["concurrency"] == 2


@pytest.mark.parametrize("policy", [{}, {"share_own_model": True}])
def test_a_new_site_without_the_word_is_not_taken_for_an_old_one_at_its_restart(policy):
    assert not question(policy=policy)
    send()
    assert not question(policy=policy)
    RECORD.unlink()
    assert not question(policy=policy)


def test_a_site_that_has_worked_without_a_level_waits_for_a_choice_and_takes_any():
    send(protection=None)
    assert "--protection" in question() and "--protection" in question(policy={"approve": True})
    assert not question(policy=NONE)


def test_another_key_holder_is_named():
    start(key_holder=ENROLLED)
    assert "key_holder.public_key" in question(key_holder=ENROLLED | {"public_key": "c" * 64})


def test_another_private_folder_is_named_but_not_a_moved_site_or_another_spelling():
    start(private="records", policy=MASKS)
    Path("site").rename("moved")
    assert not question("moved", private=str(Path("moved/records").absolute()), policy=MASKS)
    said = question("moved", policy=NONE)
    assert re.search("private was .*records.* now .*private", said) and "policy.protection" in said


def test_a_lost_ledger_stops_the_site_and_so_does_an_older_copy_but_not_half_a_line():
    path = send().path
    backup = path.read_bytes()
    whole = send().path.read_bytes()
    path.write_bytes(whole + b'{"time')
    start()
    path.unlink()
    assert "ledger is gone" in question()
    path.write_bytes(backup)
    assert "ledger has lost lines" in question()
    path.write_bytes(whole)
    assert not question()
    path.unlink()
    confirm("--yes")
    assert not question()


def test_a_site_that_was_killed_remembers_what_its_ledger_had(worker):
    def work_until_killed(on_look, **_):
        send()
        on_look()
        raise StoreUnavailable("no orderly end")

    worker.side_effect = work_until_killed
    start()
    Ledger(Path("site/private")).path.unlink()
    assert "ledger is gone" in question()


@pytest.mark.parametrize("change", [lambda: write(policy=NONE), Ledger(Path("site/private")).path.unlink])
def test_a_running_site_stops_when_it_is_weakened(worker, monkeypatch, change):
    def work(on_look, **_):
        on_look()
        assert not kill.called
        change()
        on_look()
        return 0

    send()
    monkeypatch.setattr(site_start, "os", MagicMock(kill=(kill := MagicMock())))
    worker.side_effect = work
    assert start().exit_code == 1 and kill.call_args.args[1] == signal.SIGTERM


def test_a_process_does_not_take_a_new_ledger_for_an_unspent_budget():
    ledger = send()
    ledger.spending()
    ledger.path.unlink()
    with pytest.raises(LedgerError, match="lost"):
        ledger.spending()


@pytest.mark.parametrize("failure", [StoreUnavailable("no Redis"), [1]], ids=["error", "status"])
def test_a_start_that_fails_still_counts(worker, failure):
    worker.side_effect = failure
    start(policy={"approve": True})
    assert "policy.approve" in question()


@pytest.mark.parametrize("content", [b"", b'[{"policy": ', b"\xff", b"[{}]"])
def test_a_damaged_record_stops_the_site_and_is_replaced_when_its_owner_confirms(content):
    start(policy=MASKS)
    RECORD.write_bytes(content)
    assert "damaged" in question(policy=MASKS)
    confirm("--yes")
    assert not question(policy=MASKS) and "policy.protection" in question(policy=NONE)


def test_the_cache_remembers_for_a_folder_that_cannot_be_written():
    RECORD.parent.touch()
    assert not question(policy=MASKS)
    assert "policy.protection" in question(policy=NONE)


def test_a_site_that_can_remember_nothing_says_so_and_starts():
    RECORD.parent.touch()
    Path("cache").mkdir()
    Path("cache/last-start").touch()
    done = start()
    assert done.exit_code == 0 and "QUORATE_CACHE" in done.stderr
