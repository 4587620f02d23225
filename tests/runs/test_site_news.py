"""What a site and a key holder tell their owners. The tests write the coordinator's notice themselves."""

import io
import json
import os
import sys
from http import HTTPStatus
from types import SimpleNamespace

import pytest

from quorate.cli import owner_terminal
from quorate.infra.terminal.formatting import percent
from quorate.orchestrator.engine.effects.awaited_clients import for_key_holder, for_nobody
from quorate.orchestrator.monitoring.site_notices import SiteNotices
from quorate.reports import site_news, site_runs
from quorate.reports.site_news import SiteNews
from quorate.schemas.privacy import MaskRequest, Terms
from quorate.schemas.withdrawals import final_line, pause_line, state_line
from quorate.workers.governance import run_states
from tests.support.product import Approvals, KeptResults, canonical, settings
from tests.support.site_federation import Federation, command
from tests.support.toys import experiment


class Owner:
    """North's owner, whose site looks for news after each task."""

    def __init__(self, root, monkeypatch, **keys):
        self.sites = Federation(root, **keys)
        self.private = root / "north/private"
        self.private.mkdir(exist_ok=True)
        self.notice = ""
        self.after_task = lambda task: None
        monkeypatch.chdir(root / "north")
        send = self.sites.send

        def send_and_look(task, site):
            send(task, site)
            if site == "north":
                self.look()
                self.after_task(task)

        monkeypatch.setattr(self.sites, "send", send_and_look)
        self.restart()

    def restart(self):
        self.news = SiteNews(self.private)
        self.heard = []
        self.look()

    def look(self):
        run_states.copy_states(self, "north", self.private)
        self.heard += self.news.look()

    def notes(self, *_):
        return {"notice": self.notice}

    def tell(self, line):
        self.notice += line
        self.look()

    def run(self, name, **changes):
        self.tell(state_line(name, "running"))
        self.tell(state_line(name, self.sites.run(name, **changes).report.status))

    @property
    def states(self):
        return [news.state for news in self.heard]


@pytest.fixture
def owner(tmp_path, monkeypatch):
    return Owner(tmp_path, monkeypatch)


def test_a_healthy_run_has_two_lines_with_the_score_of_runs_and_a_command_that_works(owner):
    owner.run("jan")
    assert owner.states == ["running", "finished"]
    (row,) = json.loads(command("runs", "--json").stdout)
    said, _, advised = owner.heard[-1].text.partition("Next: quorate ")
    assert f"accuracy {percent(row['joint'])}" in said and f"{percent(row['zero_shot'])} zero-shot" in said
    assert command(*advised.replace("IMAGES", "images").split(), "--plugin", "tests.support.toys:ToyBackbone").stdout
    owner.restart()
    assert command("delete", "jan", "--yes").exit_code == 0
    owner.look()
    owner.tell(state_line("jan", "deleted"))
    assert not owner.heard


def test_a_pause_has_a_line_and_runs_never_calls_it_under_way(owner):
    shown = []

    def pause(task):
        if (task.kind, task.base) == ("train", 1):
            owner.tell(pause_line("jan", True))
            shown.extend(run.state for run in site_runs.open_runs(owner.private))
            assert run_states.is_running(owner, "north", "jan"), "so that it goes on encoding"
            owner.tell(pause_line("jan", False))
            shown.extend(run.state for run in site_runs.open_runs(owner.private))
            run_states.stop_copying(owner.private)
            shown.extend(run.state for run in site_runs.open_runs(owner.private))

    owner.after_task = pause
    owner.run("jan")
    assert owner.states == ["running", "paused", "running", "finished"]
    assert shown == [site_runs.PAUSED, site_runs.UNDER_WAY, site_runs.UNKNOWN]


@pytest.mark.parametrize(("ending", "state"), [("failed",) * 2, ("cancelled",) * 2, ("finished", "undelivered")])
def test_a_site_hears_once_how_a_run_has_ended_while_it_was_off(owner, ending, state, monkeypatch):
    monkeypatch.setattr(site_news, "DELIVERY_S", 0)

    def stop(task):
        if (task.kind, task.base) == ("train", 0):
            raise KeyboardInterrupt

    owner.after_task = stop
    with pytest.raises(KeyboardInterrupt):
        owner.run("jan")
    owner.restart()
    assert not owner.heard, "only a new task shows that the run goes on"
    owner.notice += pause_line("jan", True) + state_line("jan", ending)
    owner.restart()
    assert owner.states == [state] and ("--resume jan" in owner.heard[0].text) == (ending == "finished")
    owner.restart()
    assert not owner.heard
    owner.tell(pause_line("jan", False))
    owner.after_task = lambda task: None
    owner.run("jan")
    assert owner.states == ["running", "finished"]


@pytest.mark.parametrize(("final", "heard"), [(1, ["finished"]), (2, [])])
def test_a_run_that_finishes_early_has_its_line_when_the_site_has_the_last_version(owner, final, heard):
    def stop(_):
        if KeptResults(owner.private).versions("jan") == [0, 1]:
            raise KeyboardInterrupt

    owner.after_task = stop
    with pytest.raises(KeyboardInterrupt):
        owner.run("jan", rounds={"versions": 3}, evaluate={"every": 1})
    owner.tell(final_line("jan", final) + state_line("jan", "finished"))
    assert owner.states == ["running", *heard]


def test_an_owner_is_asked_again_after_a_restart_and_hears_of_the_end_after_refusing(tmp_path, monkeypatch):
    owner = Owner(tmp_path, monkeypatch, policy={"approve": True})

    def refuse(_):
        if owner.states == ["approval"]:
            assert owner.heard[0].text.endswith("quorate approve jan")
            owner.restart()
            Approvals(owner.private).refuse(*Approvals(owner.private).requests())

    owner.after_task = refuse
    owner.run("jan", rounds={"quorum": 1, "floor": 1})
    assert owner.states == ["approval", "refused", "undelivered"]
    assert "without this site" in owner.heard[-1].text and "predict" not in owner.heard[-1].text


def test_earlier_runs_are_no_news_without_a_readable_record(owner):
    owner.run("jan", rounds={"versions": 1})
    for record in (None, b"", b'{"jan": 3}', b"[" * 10**5):
        (owner.private / site_news.FILE).unlink(missing_ok=True)
        if record is not None:
            (owner.private / site_news.FILE).write_bytes(record)
        owner.restart()
        assert not owner.heard, record and record[:20]


def test_the_key_holder_tells_of_a_run_once_until_it_pauses_or_ends(capsys):
    notice = [state_line("jan", "running")]
    store = SimpleNamespace(notes=lambda *_: {"notice": "".join(notice)})
    teller = owner_terminal.KeyHolderTeller(store, "keys", lambda *_: (HTTPStatus.OK, b""))
    for _ in range(3):
        teller.answer("sum", canonical(MaskRequest(terms=Terms(run="jan", length=1, threshold=2), seeds=())))
    for line in ("", pause_line("jan", True), "", pause_line("jan", False), state_line("jan", "failed"), ""):
        notice.append(line)
        teller.look()
    lines = [line for line in capsys.readouterr().out.splitlines() if "run news" not in line]
    facts = ("key holder", "paused", "goes on", "failed")
    assert all("jan" in line and fact in line for line, fact in zip(lines, facts, strict=True))


def test_a_run_tells_of_each_pause_and_of_its_invited_key_holder():
    told = []
    sent = SimpleNamespace(tell_pause=lambda _, one: told.append(one), tell_key_holder=lambda _, one: told.append(one))
    masked = experiment(sites=("north", "south"), secure_aggregation=True)
    notices = SiteNotices("jan", masked, SimpleNamespace(sent=sent, key_holder="site:keys"))
    nobody = for_nobody(0.0, 1)
    for facts in ({}, {"paused": True}, {"on_hold": True}, for_key_holder("jan", 0.0, 1, 5.0).facts, {"blocked": True}):
        notices.watch(nobody.model_copy(update={"facts": nobody.facts | facts}))
    assert told == ["keys", False, True, True, True, False]


@pytest.mark.parametrize(
    ("is_terminal", "verbose", "variables", "level"),
    [
        (True, False, {}, "warning"),
        (True, True, {}, "info"),
        (False, False, {}, "info"),
        (True, False, {"QUORATE_LOG_JSON": "true"}, "info"),
        (True, False, {"QUORATE_LOG": "info"}, "info"),
        (True, True, {"QUORATE_LOG": "debug"}, "debug"),
    ],
)
def test_only_a_terminal_hides_the_log_and_never_its_warnings(is_terminal, verbose, variables, level, monkeypatch):
    monkeypatch.setattr(os, "environ", dict(os.environ) | variables)
    monkeypatch.setattr(sys, "stderr", SimpleNamespace(isatty=lambda: is_terminal))
    owner_terminal.choose_log_level(verbose=verbose)
    assert settings.read().log == level


class Terminal(io.StringIO):
    def isatty(self):
        return True
