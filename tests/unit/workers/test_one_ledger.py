"""One ledger knows all that a site has spent: neither a copy of its folder nor an older backup can spend beside it."""

import shutil
import threading
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from quorate import ConfigError
from quorate.infra.state_store.state import claim_name
from quorate.protection.accounting import cost_of
from quorate.schemas.errors import LedgerOutOfDate
from quorate.schemas.experiment import SiteData
from quorate.schemas.site_records import SentRecord, Tally
from quorate.workers import celery_worker, site_start
from quorate.workers.execution import site as sites
from quorate.workers.execution.site import claimed
from quorate.workers.governance.gate import Gate
from quorate.workers.governance.site_file import read_site_file
from quorate.workers.governance.tally import Shortfall, Witness, WitnessedStream
from tests.support.product import Data, FileState, Ledger
from tests.support.site_federation import command
from tests.support.toys import experiment

DATA = Data(params={"root": "/images/outside/the/folder"})
UPDATES = 4
COST = cost_of(8, 1e-5)


class Coordinator(FileState):
    """Keeps leases and heartbeats as Redis does, where a lease belongs to whoever gives its owner's name."""

    def __init__(self):
        self.leases = {}
        self.beats = {}

    def acquire(self, run, owner, ttl_s):
        return self.leases.setdefault(run, owner) == owner

    def owner(self, run):
        return (self.leases[run], 1.0) if run in self.leases else None

    def release(self, run, owner):
        if self.leases.get(run) == owner:
            del self.leases[run]

    def beat(self, run, attempt_id, ttl_s, note=""):
        self.beats[run, attempt_id] = note

    def notes(self, run, attempt_ids):
        return {id: self.beats[run, id] for id in attempt_ids if (run, id) in self.beats}


@pytest.fixture
def coordinator(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr(sites, "CLAIM_S", -1.0)  # nobody waits for a claim to expire
    Path("north").mkdir()
    Path("north/site.yaml").write_text("data: {params: {root: images}}\npolicy: {protection: noise}\n")
    return Coordinator()


def working(coordinator, folder, **more):
    return claimed(coordinator, "north", DATA, b"secret", Path(folder, "private"), **more)


def site_in(folder) -> SiteData:
    return read_site_file(Path(folder, "site.yaml"))


def witness(coordinator, folder):
    return Witness(coordinator, "north", site_in(folder), is_confined=False)


def spend(coordinator, run, updates=range(UPDATES), folder="north", **charge):
    """Send updates of a run with epsilon 8, as a worker does."""
    ledger = Ledger(site_in(folder).private)
    stream = WitnessedStream(MagicMock(), witness(coordinator, folder))
    charge = {"epsilon": 8, "delta": 1e-5, "noise_multiplier": (COST / UPDATES) ** -0.5} | charge
    sent = {"what": "update", "to": "key", "bytes": 1, "sha256": "0" * 64, "protection": "noise"}
    for number in updates:
        ledger.append(SentRecord(time=datetime.now(UTC), run=run, release=str(number), **sent, **charge))
        stream.append(run, "manifest", "{}")


def spent(folder):
    return Ledger(site_in(folder).private).spending()


def start(coordinator, folder, while_waiting=KeyboardInterrupt, at_work=lambda look: None):
    """Start the site as `join` does, with a worker that ends by itself. Returns whether it has worked."""
    worked = []

    def worker(*, on_look, **_):
        with celery_worker._as_site(coordinator, "north", site_in(folder), lambda: None):
            worked.append(at_work(on_look))
        return 0

    with pytest.MonkeyPatch.context() as patch, suppress(KeyboardInterrupt):
        patch.setattr(site_start, "time", MagicMock(**{"sleep.side_effect": while_waiting}))
        site_start.SiteStart("north", Path(folder, "site.yaml")).work(worker)
    return bool(worked)


def confirm(folder):
    return command("approve", "--changes", "north", "--data", f"{folder}/site.yaml", "--yes").stdout


@pytest.mark.parametrize("host", ["the same", "another"])
def test_a_copy_of_a_working_site_is_refused_but_a_worker_in_the_same_folder_is_not(coordinator, monkeypatch, host):
    monkeypatch.setattr("socket.gethostname", lambda: "the same")
    with working(coordinator, "north"):
        shutil.copytree("north", "copy")
        Path("mounted").symlink_to("north")
        monkeypatch.setattr("socket.gethostname", lambda: host)
        with pytest.raises(ConfigError, match="another private folder"), working(coordinator, "copy"):
            pass
        with working(coordinator, "mounted"):
            assert len(list(Path("north/private/.claims").iterdir())) == 2
    assert not list(Path("north/private/.claims").iterdir())


def test_a_killed_site_gets_its_claim_back_at_once_and_a_stopped_one_may_move(coordinator):
    with working(coordinator, "north"):
        left_behind = dict(coordinator.leases)
    coordinator.leases |= left_behind
    with working(coordinator, "north"):
        assert coordinator.leases == left_behind
    shutil.copytree("north", "moved")
    with working(coordinator, "moved"):
        assert coordinator.owner(claim_name("north"))


def test_a_worker_stops_if_a_copy_has_taken_its_claim_during_an_outage(coordinator, monkeypatch):
    monkeypatch.setattr(sites, "RENEW_S", 0.01)
    with working(elsewhere := Coordinator(), "copy"):
        taken = dict(elsewhere.leases)
    stopped = threading.Event()
    with pytest.raises(ConfigError, match="another private"), working(coordinator, "north", on_loss=stopped.set):
        coordinator.leases |= taken
        assert stopped.wait(60)


@pytest.fixture
def backup(coordinator):
    """North has made two runs. The folder `backup` is from the middle of the first."""
    assert start(coordinator, "north")
    spend(coordinator, "jan", range(1))
    shutil.copytree("north", "backup")
    spend(coordinator, "jan", range(1, UPDATES))
    spend(coordinator, "feb")


def test_an_older_backup_waits_until_its_owner_has_the_lost_releases_charged(coordinator, backup, capsys):
    assert not start(coordinator, "backup")
    said = " ".join(capsys.readouterr().err.split())
    assert f"1 of the {2 * UPDATES} releases" in said and "12.26" in said and "approve --changes north" in said
    assert spent("backup").releases == 1
    shown = " ".join(command("ledger", "--data", "backup/site.yaml").output.split())
    assert "12.26" in shown and "a new run may have" not in shown
    assert start(coordinator, "backup", while_waiting=lambda _: confirm("backup"))
    assert spent("backup").tally().cost == pytest.approx(2 * COST)
    assert spent("backup").releases == 2 * UPDATES
    assert "12.26 of 16" in command("ledger", "--data", "backup/site.yaml").stdout
    assert f"{2 * UPDATES - 1} releases" in command("ledger", "lost-releases", "--data", "backup/site.yaml").stdout
    assert "no less" in confirm("backup")


def test_the_newest_ledger_cures_an_older_backup_without_a_charge(coordinator, backup):
    assert start(coordinator, "backup", lambda _: shutil.copy("north/private/.ledger.jsonl", "backup/private"))
    assert spent("backup").tally() == spent("north").tally()


@pytest.mark.parametrize("accounting", ["exact", "sum"])
def test_a_site_that_has_lost_its_whole_folder_gets_its_spending_back(coordinator, accounting):
    Path("north/site.yaml").write_text(
        f"data: {{params: {{root: images}}}}\npolicy: {{protection: noise, accounting: {accounting}}}\n"
    )
    shutil.copytree("north", "new")
    spend(coordinator, "stored", range(1), epsilon=3, noise_multiplier=None)
    spend(coordinator, "jan")
    assert start(coordinator, "new", while_waiting=lambda _: confirm("new"))
    policy = site_in("new").policy
    assert spent("new").charged(policy) == pytest.approx(spent("north").charged(policy))


@pytest.mark.parametrize(
    "word", ["", "{", '{"releases": -1}', '{"releases": 9, "cost": 1e300}', Tally().model_dump_json()]
)
def test_a_lower_or_senseless_tally_changes_nothing_and_is_replaced(coordinator, backup, word):
    before = spent("north").tally()
    assert not start(coordinator, "backup")
    (key,) = coordinator.beats
    coordinator.beats[key] = word
    assert not start(coordinator, "backup")
    assert start(coordinator, "north")
    assert spent("north").tally() == before == Tally.model_validate_json(coordinator.beats[key])


@pytest.mark.parametrize("cost", [0, 1e12])
def test_a_tally_with_more_releases_never_lowers_the_spending(coordinator, backup, cost):
    policy = site_in("north").policy
    before = spent("north").charged(policy)
    (key,) = coordinator.beats
    coordinator.beats[key] = Tally(releases=2**53, cost=cost).model_dump_json()
    assert start(coordinator, "north", while_waiting=lambda _: confirm("north"))
    assert spent("north").charged(policy) >= before
    spend(coordinator, "mar")
    assert spent("north").charged(policy) > before and not Shortfall(site_in("north")).in_words()


def test_a_clone_that_the_claim_cannot_tell_apart_stops_at_the_first_release_of_the_other(coordinator, monkeypatch):
    monkeypatch.setattr(site_start, "os", MagicMock(kill=(kill := MagicMock())))
    shutil.copytree("north", "clone")
    asked = experiment(method={"name": "clipped_logistic"}, privacy={"epsilon": 8})

    def at_work(look):
        look()
        assert not kill.called
        spend(coordinator, "jan", range(1))
        witness(coordinator, "clone").compare()
        with pytest.raises(LedgerOutOfDate):
            Gate(site_in("clone"), MagicMock())._check_budget(asked)
        look()

    assert start(coordinator, "clone", at_work=at_work) and kill.called


def test_a_site_without_noise_leaves_no_tally(coordinator):
    Path("north/site.yaml").write_text("data: {name: folder}\npolicy: {protection: none}\n")
    spend(coordinator, "jan")
    assert not coordinator.beats
