"""A real primary and replica change roles during runs. No process ends, and no update counts twice."""

import json
import os
import shutil
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis
import yaml

from quorate.infra.access.permissions import user_name
from quorate.infra.celery_app import make_app
from quorate.infra.state_store.redis_state import RedisState, client, key
from quorate.orchestrator.engine.effects.protected_rounds import ProtectedRounds
from tests.stack.field import resolved
from tests.stack.orders import Orders
from tests.stack.proxy import RedisDoor
from tests.stack.replicas import PASSWORD, Pair, Watched
from tests.stack.servers import HANGS_S, environment, eventually, needs_haproxy
from tests.stack.sites import CLI, ROOT, exported
from tests.support.fork_server import run, start
from tests.support.product import (
    S3,
    Child,
    Commits,
    Event,
    Redis,
    StoreUnavailable,
    connect,
    free_port,
    plan,
    settings,
    wait_for,
)
from tests.support.product import run as runs
from tests.support.run_audit import whole
from tests.support.toys import paint

SITES, VERSIONS = ("north", "south"), 4
BACKBONE, TOLD = "tests.support.toys:ToyBackbone", "tests.stack.plugins:Told"


class Federation:
    """North and the key holder come through the gateway, and south goes straight to Redis."""

    def __init__(self, url: str, s3: S3, folder: Path, cleanup: ExitStack) -> None:
        self.folder, self.cleanup, self.children = folder, cleanup, dict[str, Child]()
        self.public, self.keys = f"127.0.0.1:{free_port()}", folder / "keys"
        self.env = environment(Redis(s3.child, f"{url}/0"), s3, folder / "cache") | {
            "QUORATE_STATE": f"{url}/1", "QUORATE_REDIS_PASSWORD": PASSWORD, "QUORATE_KEYS": str(self.keys),
            "QUORATE_KEY_HOLDER": "site:holder", "QUORATE_S3_PUBLIC": f"https://{self.public}", "PYTHONPATH": str(ROOT),
        }  # fmt: skip
        self.type("keys", "init")
        self.type("site", "add", "south")
        self.start("gateway", "the certificate", "gateway", "--public", self.public, "--listen", "127.0.0.1")
        self.start("relay", "relay ready", "relay")
        self.type("site", "invite", "north")
        self.type("site", "invite", "holder", "--key-holder")
        own = exported(self.keys / "sites/south.env") | {"QUORATE_CA_FILE": str(self.keys / "gateway/ca.pem")}
        self.start_site("south", own, '"event": "ready"', "worker", "--site", "south", "--data", "site.yaml")
        self.start_site("north", {}, '"event": "ready"', "join", "north.invitation")
        self.start_site("holder", {}, "is connected", "join", "holder.invitation")

    def type(self, *words: str) -> str:
        done = run([*CLI, *words], cwd=self.folder, env=os.environ | self.env)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def start(self, name: str, ready: str, *words: str, env: dict[str, str] | None = None, cwd: str = "") -> None:
        child = self.children[name] = start(
            name, [*CLI, *words], self.folder, env=env or self.env, cwd=self.folder / cwd
        )
        self.cleanup.callback(child.stop)
        wait_for(lambda: ready in child.log.read_text(), child, HANGS_S)

    def start_site(self, name: str, env: dict[str, str], ready: str, *words: str) -> None:
        own = self.folder / name
        paint(own / "images", domains=("flat" if name == "north" else "noisy",))
        site = {"data": {"params": {"root": "images"}}, "plugins": [BACKBONE, TOLD], "policy": {"protection": "none"}}
        (own / "site.yaml").write_text(yaml.safe_dump(site))
        if not env:
            shutil.copy(self.keys / f"sites/{name}.invitation", own)
        self.start(name, ready, *words, cwd=name, env=env | {"PYTHONPATH": str(ROOT), "QUORATE_CACHE": str(own / "c")})

    def experiment(self, name: str) -> tuple[dict, Orders]:
        """A masked run of `logistic`, which fails if one of its sums cannot be unmasked."""
        orders = Orders(self.folder / "orders" / name)
        method = {"name": TOLD, "params": {"method": {"name": "logistic"}, "orders": str(orders.folder)}}
        rounds = {"versions": VERSIONS, "in_flight": 2, "quorum": 2, "floor": 2, "deadline_s": 600, "max_staleness": 0}
        made = {
            "name": name,
            "sites": list(SITES),
            "model": {"backbone": {"name": BACKBONE}},
            "method": method,
            "rounds": rounds,
        }
        return made | {"secure_aggregation": True, "evaluate": {"every": 0, "alone": False}}, orders

    def check(self, name: str) -> str:
        """Assert that a run has ended as if nothing had happened, and that all still work. Returns its model's hash."""
        commits = Commits(name, connect(settings.read()).blobs)
        report = runs.outcome(commits).report
        assert whole(commits).ended and (report.status, report.version) == ("finished", VERSIONS)
        assert [report.ledger[site].accepted for site in SITES] == [VERSIONS, VERSIONS]
        assert not {name: child.ended() for name, child in self.children.items() if child.ended()}
        return report.adapter_sha256


@pytest.fixture(scope="module")
def watched(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Watched]:
    made = Watched(tmp_path_factory.mktemp("watched"))
    yield made
    made.stop()


@pytest.fixture(scope="module")
def started(watched: Watched, s3_server: S3, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Federation]:
    needs_haproxy()
    with ExitStack() as cleanup:
        yield Federation(watched.url, s3_server, tmp_path_factory.mktemp("federation"), cleanup)


@pytest.fixture
def federation(started: Federation, monkeypatch: pytest.MonkeyPatch) -> Federation:
    for name, value in started.env.items():
        monkeypatch.setenv(name, value)
    return started


def execute(made: dict, watch=lambda event: None) -> None:
    runs.execute(plan(resolved(made)), connect(settings.read()), made["name"], watch, patience_s=300)


@pytest.fixture(scope="module")
def undisturbed() -> dict[str, str]:
    """The first test puts the hash of its model here."""
    return {}


def test_a_run_works_through_sentinel_and_the_replica_has_the_users_of_the_sites(
    federation: Federation, watched: Watched, undisturbed: dict[str, str]
) -> None:
    execute(federation.experiment("calm")[0])
    undisturbed["model"] = federation.check("calm")
    assert len(users := watched.primary.client.acl_list()) == 4 and watched.replica.client.acl_list() == users


def test_the_service_outlasts_a_planned_failover(
    federation: Federation, watched: Watched, undisturbed: dict[str, str]
) -> None:
    made, orders = federation.experiment("planned")
    (federation.folder / "planned.yaml").write_text(yaml.safe_dump(made))
    watched.replica.client.acl_deluser(user_name("north"))  # as if it had been down when north joined
    federation.start("service", "service ready", "service")
    with orders.tell("wait", "south", 3):
        with orders.tell("wait", "north", 1):
            federation.type("submit", "planned.yaml")
            orders.trains("north", 1)
            watched.ask_for_failover()
            eventually(lambda: watched.primary.client.info()["role"] == "master", "there are two primaries")
        watched.wait_for_failover()
    federation.type("watch", "planned")
    assert federation.check("planned") == undisturbed.setdefault("model", federation.check("planned"))
    assert "loop failed" not in federation.children["service"].log.read_text()

    def answering() -> set[str]:
        return {name.partition("@")[0] for name in monitor.control.inspect(timeout=1).ping() or ()}

    with make_app(settings.read().bus_url) as monitor:
        eventually(lambda: answering() >= set(SITES), "the relay shows the sites to monitors")
    assert {site["state"] for site in json.loads(federation.type("site", "list", "--json"))} == {"online"}
    watched.wait_for_replica()


def test_a_sum_that_was_unmasked_counts_although_the_new_primary_lacks_one_of_its_updates(
    federation: Federation, watched: Watched, undisturbed: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The key holder would refuse a second sum with south's update and a new one of north."""
    made, orders = federation.experiment("lossy")
    merge, told, lost = ProtectedRounds.merge, ExitStack(), list[str]()
    told.enter_context(orders.tell("wait", "north", 1))

    def watch(event: Event) -> None:
        if (event.event, event.client, event.version) == ("accepted", "south", 1) and not lost:
            watched.hold_replica_back()
            lost.append("the rest of this round")
            told.close()

    def unmask_and_fail(*arguments: object) -> object:
        unmasked = merge(*arguments)
        if len(lost) == 1:
            with client(settings.read().state_url) as state:
                lost.append(state.xrevrange(key("lossy", "stream"), count=1)[0][0])
            watched.kill_primary()
            watched.wait_for_failover()
            with client(settings.read().state_url) as state:
                assert not state.xrange(key("lossy", "stream"), min=lost[1])
            raise StoreUnavailable("Redis was away before the version was stored")
        return unmasked

    monkeypatch.setattr(ProtectedRounds, "merge", unmask_and_fail)
    with told:
        execute(made, watch)
    assert len(lost) == 2 and federation.check("lossy") == undisturbed.setdefault("model", federation.check("lossy"))


def test_one_address_for_both_servers_leads_everyone_to_the_new_primary(
    s3_server: S3, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As in a managed service. The old primary answers blocked readers with UNBLOCKED, and writers with READONLY."""
    with ExitStack() as cleanup:
        pair = Pair(tmp_path)
        cleanup.callback(pair.stop)
        door = RedisDoor(lambda: socket.create_connection(("127.0.0.1", pair.primary.port)))
        cleanup.callback(door.shut)
        env = environment(Redis(s3_server.child, f"redis://127.0.0.1:{door.port}/0"), s3_server, tmp_path / "cache")
        for name, value in (env | {"QUORATE_REDIS_PASSWORD": PASSWORD, "PYTHONPATH": str(ROOT)}).items():
            monkeypatch.setenv(name, value)
        workers = [start(name, [*CLI, "worker", "--pool"], tmp_path) for name in ("busy", "idle")]
        for worker in workers:
            cleanup.callback(worker.stop)
        for worker in workers:
            wait_for(lambda log=worker.log: '"event": "ready"' in log.read_text(), worker, HANGS_S)
        orders, state = Orders(tmp_path / "orders"), RedisState(settings.read().state_url)
        one_owner = {"name": "iid", "params": {"clients": 1}}
        made = {
            "name": "swapped", "data": {"params": {"root": str(paint(tmp_path / "images"))}, "partition": one_owner},
            "model": {"backbone": {"name": BACKBONE}}, "evaluate": {"every": 0, "alone": False},
            "method": {"name": "tests.stack.plugins:Obedient", "params": {"orders": str(orders.folder)}},
            "rounds": {"versions": 3, "in_flight": 1, "quorum": 1, "floor": 1, "deadline_s": 600},
        }  # fmt: skip
        (tmp_path / "swapped.yaml").write_text(yaml.safe_dump(made))
        with orders.tell("wait", "client-0", 1):
            loop = start("loop", [*CLI, "run", "swapped.yaml"], tmp_path, cwd=tmp_path)
            cleanup.callback(loop.stop)
            wait_for(lambda: bool(orders.begun("client-0", 1)), loop, HANGS_S)
            eventually(
                lambda: pair.primary.client.info("clients")["blocked_clients"] >= 2, "the loop and a worker wait"
            )
            pair.swap()
            state.beat("other", "task", 60)
        assert loop.process.wait(HANGS_S) == 0, loop.log.read_text()
        assert state.beating("other", ["task"]) and not any(worker.ended() for worker in workers)
        commits = Commits("swapped", connect(settings.read()).blobs)
        assert whole(commits).ended and runs.outcome(commits).report.ledger["client-0"].accepted == 3
        with make_app(settings.read().bus_url) as monitor:
            eventually(lambda: len(monitor.control.inspect(timeout=1).ping() or ()) == 2, "both workers are connected")
        with pytest.raises(redis.ReadOnlyError):
            pair.replica.client.set("key", "value")
