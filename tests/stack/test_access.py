"""Keys and Redis users on a real Valkey: what a site may do, and what the loop believes."""

import base64
import json
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest
import redis
from click.testing import CliRunner

from quorate import ConfigError, StoreError
from quorate.infra.access.keyring import LiveKeyring
from quorate.infra.access.permissions import inbox
from quorate.infra.access.signatures import WorkerKey
from quorate.infra.access.signed_stream import ANSWERS_PER_S, SignedStream
from quorate.infra.access.worker_stores import Inbox, SiteState
from quorate.infra.clock import WallClock
from quorate.infra.local.local_servers import start_redis, valkey
from quorate.infra.queues.bus import KEYS, queue
from quorate.infra.queues.celery_bus import CeleryBus
from quorate.infra.state_store.redis_state import RedisState, client
from quorate.infra.state_store.redis_stream import RedisStream
from quorate.infra.state_store.stream import REFUSED, START, Entry, SignedEntry
from quorate.orchestrator.engine.effects.liveness import LivenessMonitor
from quorate.orchestrator.simulation.simulator import Simulator
from quorate.orchestrator.storage.outages import warn_once
from quorate.schemas.errors import BusError
from quorate.workers.celery_worker import Process
from tests.stack.servers import needed
from tests.stack.sites import exported
from tests.support.messages import DESCRIBE_TASK
from tests.support.product import OpenTask, free_port, plan, quorate
from tests.support.toys import experiment

QUEUE, INBOX, STREAM = "quorate:bus:quorate.site.clinic", inbox("clinic", "r"), "quorate:run:{r}:stream"
FORBIDDEN = {
    "take the tasks of others": [f"BRPOP {QUEUE}2 1", f"BRPOP {QUEUE} {QUEUE}2 1", "BRPOP quorate:bus:quorate.pool 1"],
    "read the tasks of others": [f"LRANGE {QUEUE}2 0 -1", "HGETALL quorate:bus:unacked"],
    "send tasks": [f"LPUSH {QUEUE}2 x", f"LPUSH {QUEUE} x", "HSET quorate:bus:unacked t x"],
    "change kombu's tables": ["ZADD quorate:bus:unacked_index 0 t", "SADD quorate:bus:_kombu.binding.quorate.pool x"],
    "command workers": ["PUBLISH quorate:bus:/0.celery.pidbox x", "SUBSCRIBE quorate:bus:/0.celery.pidbox"],
    "use events": ["PUBLISH quorate:bus:/0.celeryev/task x", "PSUBSCRIBE *"],
    "write the stream": [f"XADD {STREAM} * author decision", f"XADD {STREAM} MAXLEN 0 * a b"],
    "delete the stream": [f"XTRIM {STREAM} MAXLEN 0", f"DEL {STREAM}", f"EXPIRE {STREAM} 0", f"SET {STREAM} x"],
    "read answers": [f"XREAD STREAMS {STREAM} 0", f"XRANGE {inbox('clinic2', 'r')} - +"],
    "touch other inboxes": [f"XADD {inbox('clinic2', 'r')} * a b", f"EXPIRE {inbox('_pool', 'r')} 0"],
    "spoil what the loop uses": [f"SET {INBOX} x", f"SET {QUEUE} x", f"XADD {QUEUE} * a b", f"RENAME {INBOX} {STREAM}"],
    "beat for others": ["SET quorate:run:{r}:beat:clinic2:t.1 1", "SET quorate:run:{r}:beat:t.1 1"],
    "stop a run": ["SET quorate:run:{r}:lease x", "DEL quorate:run:{r}:value", "SADD quorate:run:{r}:flags cancel"],
    "claim another site": ["SET quorate:run:{site@clinic2}:lease x", "GET quorate:run:{site@clinic2}:lease"],
    "run scripts": ["EVAL return 0", "FCALL f 0", "SCRIPT FLUSH"],
    "look around": ["KEYS *", "SCAN 0", "INFO", "MONITOR", "CLIENT LIST", "ACL LIST", "CONFIG GET *"],
    "administer": ["FLUSHALL", "SWAPDB 0 1", "ACL SETUSER x on", "CLIENT PAUSE 1", "SHUTDOWN"],
}


class Operator:
    """Has a Valkey, keys, and the sites `clinic` and `clinic2`."""

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self.folder, self.cleanup, port = folder, cleanup, free_port()
        self.server = start_redis(folder, port=port, password="operator").child
        cleanup.callback(self.server.stop)
        self.url = f"redis://:operator@127.0.0.1:{port}/0"
        self.redis = self.connect(self.url)
        for line in ("keys init", "site add clinic", "site add clinic2"):
            self.type(line)
        self.loop = self.new_loop()

    def type(self, line: str) -> str:
        warn_once.cache_clear()
        env = {"QUORATE_KEYS": str(self.folder), "QUORATE_BUS": self.url, "QUORATE_STATE": self.url}
        done = CliRunner().invoke(quorate, line, env=env, catch_exceptions=False)
        assert done.exit_code == 0, done.output
        return done.output

    def connect(self, url: str) -> redis.Redis:
        return self.cleanup.enter_context(client(url, retries=0))

    def new_loop(self) -> SignedStream:
        return SignedStream(self.url, WallClock(), LiveKeyring(self.folder))

    def site(self, name: str = "clinic") -> tuple[str, WorkerKey]:
        """The URL and the key in the site's file."""
        env = exported(self.folder / f"sites/{name}.env")
        url = env["QUORATE_STATE"].replace("@", f":{env['QUORATE_REDIS_PASSWORD']}@")
        return url, WorkerKey.parse(env["QUORATE_WORKER_KEY"], name)


@pytest.fixture
def operator(tmp_path: Path) -> Iterator[Operator]:
    needed(valkey(), "Valkey")
    with ExitStack() as cleanup:
        yield Operator(tmp_path, cleanup)


def answer(url: str, key: WorkerKey, body: str = "{}") -> None:
    Inbox(url, lambda: key).append("r", "manifest", body)


def entries(loop: SignedStream) -> list[Entry]:
    return loop.read("r", START, 0.0)


def authors(loop: SignedStream) -> list[str]:
    return [entry.author for entry in entries(loop)]


def test_redis_refuses_a_site_each_forbidden_thing(operator: Operator) -> None:
    site = operator.connect(operator.site()[0])
    for what, commands in FORBIDDEN.items():
        for command in commands:
            with pytest.raises(redis.exceptions.NoPermissionError):
                site.execute_command(*command.split())
                pytest.fail(f"a site can {what}: {command}")


def test_a_task_is_valid_only_unchanged_and_at_its_site(operator: Operator) -> None:
    (url, key), (_, other) = operator.site(), operator.site("clinic2")
    CeleryBus(operator.url, WallClock(), operator.loop.keys).send(DESCRIBE_TASK, "clinic")
    message = json.loads(operator.connect(url).brpop([QUEUE], 1)[1])
    text, signatures = json.loads(base64.b64decode(message["body"]))[0][0], message["headers"]["signatures"]
    assert key.accepts(text, signatures)
    assert not key.accepts(text.replace("describe", "train"), signatures)
    assert not other.accepts(text, signatures)
    assert not any(key.accepts(text, wrong) for wrong in ("", "é", signatures[:-2], signatures * 2))


def test_an_answer_reaches_the_stream_once_with_its_signer(operator: Operator) -> None:
    answer(*operator.site(), "mine")
    for loop in (operator.loop, operator.new_loop()):
        (entry,) = entries(loop)
        assert entry == SignedEntry(entry.id, entry.at, "manifest", "mine", "clinic")
    assert operator.redis.keys() == [STREAM]


def test_an_answer_that_waited_for_a_loop_keeps_its_time(operator: Operator) -> None:
    answer(*operator.site())
    ((id, fields),) = operator.redis.xrange(INBOX)
    operator.redis.delete(INBOX)
    operator.redis.xadd(INBOX, fields, id=f"{int(id.partition('-')[0]) - 60_000}-0")
    operator.loop.clock.catch_up(1000.0)
    operator.loop.append("other", "decision", "{}")  # relates the two clocks
    assert operator.loop.clock.now() - entries(operator.loop)[0].at >= 59


def test_what_a_site_has_not_signed_as_an_answer_of_this_run_is_refused(operator: Operator) -> None:
    (url, key), (_, other) = operator.site(), operator.site("clinic2")
    wrong = [
        {"rubbish": b"\xff"},
        {"author": "manifest", "body": "{}"},
        {"author": "manifest", "body": "changed", "signature": key.sign("r", "manifest", "{}")},
        {"author": "manifest", "body": "{}", "signature": key.sign("another-run", "manifest", "{}")},
        {"author": "decision", "body": "{}", "signature": key.sign("r", "decision", "{}")},
    ]
    answer(url, replace(other, member="clinic"))
    for fields in wrong:
        operator.connect(url).xadd(INBOX, fields)
    assert authors(operator.loop) == [REFUSED] * 6


def test_the_password_of_redis_forges_no_entry_of_the_stream(operator: Operator) -> None:
    answer(*operator.site())
    entries(operator.loop)
    operator.redis.xadd(STREAM, operator.redis.xrange(STREAM)[0][1] | {"member": "clinic2"})
    for author in ("manifest", "decision"):
        RedisStream(operator.url, WallClock()).append("r", author, "{}")
    assert authors(operator.new_loop()) == ["manifest", REFUSED, REFUSED, REFUSED]


def test_a_site_that_floods_its_inbox_holds_up_neither_the_loop_nor_others(
    operator: Operator, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = operator.connect(operator.site()[0])
    for _ in range(3 * ANSWERS_PER_S):
        site.xadd(INBOX, {"a": "b"})
    site.xadd(INBOX, {"a": "b"}, id=f"{2**64 - 1}-{2**64 - 1}")
    answer(*operator.site("clinic2"))
    now = time.monotonic()
    with monkeypatch.context() as frozen:
        frozen.setattr(time, "monotonic", lambda: now)
        assert authors(operator.loop) == authors(operator.loop) == [*[REFUSED] * ANSWERS_PER_S, "manifest"]


def test_a_heartbeat_counts_only_for_tasks_of_its_site(operator: Operator) -> None:
    tasks = [OpenTask(task_id=s, kind="train", site=s, base=0, clients=(s,), asked_at=0) for s in ("clinic", "clinic2")]
    for task in tasks:
        SiteState(operator.site()[0], "clinic").beat("r", f"{task.task_id}.1", 60)
    simulator = Simulator.of(plan(experiment()), virtual=False)
    monitor = LivenessMonitor("r", RedisState(operator.url), CeleryBus(operator.url, WallClock()), simulator)
    assert monitor.check(tasks, 0.0)[0] == tasks[:1]


def test_a_stopped_site_can_tell_whether_the_run_hears_its_task(operator: Operator) -> None:
    process = Process("w", "clinic", is_confined=True, _stores=(None, SiteState(operator.site()[0], "clinic")))
    process.beat("r", "heard", 1)
    assert [process.is_worth_finishing("r", task, 1) for task in ("heard", "unheard")] == [True, False]


def test_a_claim_keeps_out_a_second_worker_until_it_is_released(operator: Operator) -> None:
    state = SiteState(operator.site()[0], "clinic")
    assert [state.acquire("site@clinic", owner, 60) for owner in "aab"] == [True, True, False]
    state.release("site@clinic", "b")
    assert state.owner("site@clinic")[0] == "a"
    state.release("site@clinic", "a")
    assert state.acquire("site@clinic", "b", 60)


def test_old_keys_work_until_they_are_retired_and_a_replay_keeps_what_they_signed(operator: Operator) -> None:
    old_url, old = operator.site()
    connected = operator.connect(old_url)
    operator.loop.append("r", "decision", "{}")
    operator.type("keys rotate")
    new_url, new = operator.site()
    answer(old_url, old), answer(new_url, new)
    assert connected.ping() and authors(operator.loop) == ["decision", "manifest", "manifest"]
    assert all(key.accepts("x", operator.loop.keys.current().sign_task("clinic", "x")) for key in (old, new))
    listed = json.loads(operator.type("site list --json"))
    assert [(site["name"], site["keys"]) for site in listed] == [("clinic", 2), ("clinic2", 2)]
    operator.type("keys retire")
    with pytest.raises(redis.ConnectionError):
        connected.ping()
    with pytest.raises(redis.AuthenticationError):
        operator.connect(old_url).ping()
    answer(new_url, old)
    assert not old.accepts("x", operator.loop.keys.current().sign_task("clinic", "x"))
    assert authors(operator.loop) == authors(operator.new_loop()) == ["decision", "manifest", "manifest", REFUSED]


def test_only_the_first_tasks_of_a_run_may_outlast_their_deadline(operator: Operator) -> None:
    bus, describe = CeleryBus(operator.url, WallClock()), DESCRIBE_TASK.model_copy(update={"deadline_s": 7.0})
    train, limits = describe.model_copy(update={"kind": "train"}), []
    for task, site in ((describe, "clinic"), (describe, None), (train, "clinic")):
        bus.send(task, site)
        limits.append(min(json.loads(client(operator.url).lpop(KEYS + queue(site)))["headers"]["timelimit"]))
    assert limits == [70, 70, 7]


def test_a_removed_site_is_out_at_once_and_its_earlier_answers_replay(operator: Operator) -> None:
    (url, key), bus = operator.site(), CeleryBus(operator.url, WallClock(), operator.loop.keys)
    connected = Inbox(url, lambda: key)
    connected.append("r", "manifest", "taken")
    entries(operator.loop)
    connected.append("r", "manifest", "waiting")
    bus.send(DESCRIBE_TASK, "clinic")
    assert operator.type("site remove clinic") == "removed site clinic\n"
    with pytest.raises(StoreError):
        connected.append("r", "manifest", "after")
    with pytest.raises(BusError, match="site clinic has no key"):
        bus.send(DESCRIBE_TASK, "clinic")
    assert [entry.body for entry in entries(operator.new_loop())] == ["taken"]
    assert not operator.redis.exists(QUEUE, INBOX) and not (operator.folder / "sites/clinic.env").exists()


def test_the_file_of_a_site_has_its_address_and_no_secret_of_the_operator(operator: Operator) -> None:
    operator.type("site add far --redis rediss://redis.example:443")
    path = operator.folder / "sites/far.env"
    assert exported(path)["QUORATE_BUS"] == "rediss://quorate.site.far@redis.example:443/0"
    assert path.stat().st_mode & 0o077 == 0 and "operator" not in path.with_name("clinic.env").read_text()
    for wrong in ("redis.example", "redis://a:b@host", "redis://host/3"):
        with pytest.raises(ConfigError, match="--redis looks like"):
            operator.type(f"site add other --redis {wrong}")


def test_the_operator_hears_what_redis_leaves_undone(operator: Operator) -> None:
    operator.redis.execute_command("ACL SETUSER default -acl|save nopass")
    said = operator.type("site add third")
    assert "a restart undoes this" in said and "lets anyone in without a password" in said
    operator.redis.execute_command("ACL SETUSER default -acl")
    assert "the users of Redis are unchanged" in operator.type("site add fourth")
    assert "user quorate.site.fourth reset on" in operator.type("site acl")
    with pytest.raises(StoreError, match=r"ACL DELUSER quorate\.site\.third"):
        operator.type("site remove third")


def test_after_a_theft_the_owner_can_answer_again(operator: Operator) -> None:
    thief, claim = operator.connect(operator.site()[0]), "quorate:run:{site@clinic}:lease"
    thief.set(claim, "other")
    thief.xadd(INBOX, {"a": "b"}, id=f"{2**64 - 1}-{2**64 - 1}", maxlen=0, approximate=False)
    operator.type("keys rotate clinic")
    operator.type("keys retire clinic")
    url, key = operator.site()
    Inbox(url, lambda: key).append("r", "manifest", "mine")
    assert [entry.body for entry in entries(operator.loop)] == ["mine"] and not operator.redis.exists(claim)
