"""A public coordinator on loopback: invitations, what its port exposes, sites in Flower, and a site of release 0.3.

Leaves docs/images/flower.png when QUORATE_SCREENSHOTS is set (`make screenshots`).
"""

import json
import os
import re
import signal
import socket
import ssl
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
import redis
import urllib3
from playwright.sync_api import Browser, Page, expect

from quorate.cli.key_holder import DEFAULT_FOLDER
from quorate.infra.access.keyring import read_keyring
from quorate.infra.access.permissions import inbox
from quorate.infra.local.local_servers import weed
from quorate.infra.settings import read
from quorate.infra.site_access import read_environment
from quorate.infra.sites._classes import TERMS, announce_terms
from quorate.infra.sites.certificates import private_certificate
from quorate.infra.sites.events import EVENTS
from quorate.infra.sites.invitation import read_invitation
from quorate.infra.sites.joining import CREDENTIALS, JOIN, NewKey, check_connection
from quorate.infra.sites.status import site_statuses
from quorate.infra.state_store.redis_state import client
from quorate.orchestrator.service.spool import FOLDER
from quorate.schemas.experiment import Setting
from quorate.schemas.protocol import WIRE
from quorate.schemas.site_terms import SiteTerms
from quorate.schemas.waiting import KEY_HOLDER
from quorate.workers.execution.site import machine_digest, site_secret
from tests.stack.processes import Process, sessions
from tests.stack.public_coordinator import Coordinator, ready
from tests.stack.servers import HANGS_S, eventually, needed, needs_haproxy, refusing_writes
from tests.stack.sites import exported
from tests.support.product import Child, KeyHolder, Spool, Stop, StoreUnavailable, canonical, connect, free_port
from tests.support.site_federation import ledger_of
from tests.support.site_images import write_site_images
from tests.support.toys import Office, written
from tests.support.up_process import said, up

pytestmark = pytest.mark.timeout(900)
ROOT = Path(__file__).parents[2]
EXPERIMENT = """
name: joint
sites: [north, west]
model: {backbone: {name: tiny}}
method: {name: fedclip}
secure_aggregation: true
rounds: {versions: 2, in_flight: 2, quorum: 2, floor: 2}
"""
DISTILLED = """
name: {method}
sites: [north, west]
model: tiny
method: {method}
public: {{name: folder, params: {{root: spare-{method}}}}}
rounds: {{versions: 1, quorum: 2}}
evaluate: {{every: 0}}
"""
ENDLESS = """
name: endless
sites: [north, south]
model: tiny
method: logistic
secure_aggregation: true
rounds: {versions: 1000, tolerance: 0, floor: 2}
"""


@pytest.fixture(scope="module")
def coordinator(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Coordinator]:
    """With the site north and the key holder, which have joined, and an open invitation for absent."""
    needs_haproxy()
    found = Coordinator(tmp_path_factory.mktemp("gateway"), free_port())
    (found.root / "coordinator").mkdir()
    public = ("--public", f"127.0.0.1:{found.port}", "--listen", "127.0.0.1")
    with up(found.root / "coordinator", *public, "--site", "north", "--key-holder", "keys"):
        try:
            found.hand_over("north.invitation", "north")
            found.hand_over("keys.invitation", "keys")
            write_site_images(found.root / "north/images")
            north = found.keep_running("quorate join north.invitation images --protection none", "north")
            ready(found.keep_running("quorate join keys.invitation", "keys"), "is connected")
            found.type("quorate site invite absent")
            ready(north)
            yield found
        finally:
            for child in found.children:
                child.stop()


@pytest.fixture(scope="module")
def after_a_run(coordinator: Coordinator) -> Coordinator:
    """North, which has joined, and west, which was added with a file of variables, have finished a masked run."""
    coordinator.type("quorate site add west")
    coordinator.hand_over("west.env", "west")
    write_site_images(coordinator.root / "west/images", seed=1)
    (coordinator.root / "west/site.yaml").write_text(
        "data: {name: folder, params: {root: images}}\npolicy: {protection: none}\n"
    )
    env = exported(coordinator.root / "west/west.env") | {"SSL_CERT_FILE": str(coordinator.keys / "gateway/ca.pem")}
    ready(coordinator.keep_running("quorate worker --site west --data site.yaml", "west", **env))
    (coordinator.root / "coordinator/joint.yaml").write_text(EXPERIMENT)
    coordinator.type("quorate submit joint.yaml")
    coordinator.type("quorate watch joint")
    return coordinator


@pytest.fixture
def flower(coordinator: Coordinator, browser: Browser) -> Iterator[Page]:
    printed = said(coordinator.root / "coordinator")
    url, password = (
        re.search(r"http://\S+", printed)[0],
        json.loads((coordinator.keys / "access.json").read_text())["flower_password"],
    )
    assert password not in printed
    login = urllib3.make_headers(basic_auth=f"ops:{password}")
    with browser.new_context(base_url=url, extra_http_headers=login) as context:
        yield context.new_page()


def wait_for_successes(flower: Page, label: str, count: int) -> None:
    """Events may reach Flower after their run has ended, and its table of tasks does not reload."""

    def successes() -> int:
        tasks = flower.request.get("/api/tasks").json().values()
        return sum((task["args"], task["state"]) == (label, "SUCCESS") for task in tasks)

    eventually(lambda: successes() >= count, f"Flower has heard the end of `{label}`")


def test_a_site_makes_its_own_secrets_and_its_invitation_works_once(coordinator: Coordinator) -> None:
    invitation = read_invitation(coordinator.root / "north/north.invitation")
    own = read_invitation(coordinator.root / "north" / CREDENTIALS)
    assert own.password != invitation.password and own.worker_key.answer_key != invitation.worker_key.answer_key
    assert (coordinator.root / "north" / CREDENTIALS).stat().st_mode & 0o077 == 0
    stored = b""
    for path in filter(Path.is_file, coordinator.keys.rglob("*")):
        with suppress(FileNotFoundError):  # Flower saves its state through a temporary file
            stored += path.read_bytes()
    assert own.password.encode() not in stored and own.worker_key.answer_key.encode() not in stored
    assert not (coordinator.keys / "sites/north.invitation").exists()
    second = coordinator.type("quorate join ../north/north.invitation ../north/images", "thief", status=2)
    assert "used elsewhere or withdrawn" in second and "quorate site invite north" in second
    assert os.listdir(coordinator.root / "thief") == []


def test_the_password_of_an_invitation_is_not_enough_to_set_a_key(coordinator: Coordinator) -> None:
    before = read_keyring(coordinator.keys).members["absent"]
    body = NewKey(answer_key="0" * 64, password_sha256="1" * 64).model_dump_json()
    with coordinator.redis_of(read_invitation(coordinator.keys / "sites/absent.invitation")) as site:
        site.xadd(inbox("absent", JOIN), {"author": "manifest", "body": body, "signature": "ab" * 64})
    log = coordinator.keys / "relay.log"
    eventually(lambda: "no open invitation has signed" in log.read_text(), "the relay has seen it")
    assert read_keyring(coordinator.keys).members["absent"] == before


def test_an_invitation_of_another_ca_is_refused_before_anything_is_written(coordinator: Coordinator) -> None:
    _, other = private_certificate(coordinator.root / "other-ca.pem", "127.0.0.1")
    invitation = read_invitation(coordinator.keys / "sites/absent.invitation").model_copy(update={"ca": other})
    invitation.save(coordinator.root / "misled/absent.invitation", "")
    refusal = coordinator.type("quorate join absent.invitation ../north/images", "misled", status=2)
    assert "certificate is not trusted" in refusal and len(refusal.splitlines()) == 1
    assert os.listdir(coordinator.root / "misled") == ["absent.invitation"]


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("GET", "/minio/health/ready"),
        ("GET", "/minio/admin/v3/info?X-Amz-Signature=0"),
        ("GET", "/quorate/runs"),
        ("POST", "/quorate/runs?X-Amz-Signature=0"),
        ("DELETE", "/quorate/runs?X-Amz-Signature=0"),
    ],
)
def test_the_port_passes_on_nothing_but_grants(coordinator: Coordinator, method: str, path: str) -> None:
    context = ssl.create_default_context(cafile=coordinator.keys / "gateway/ca.pem")
    with urllib3.PoolManager(ssl_context=context, retries=False) as https:
        answer = https.request(method, f"https://127.0.0.1:{coordinator.port}{path}")
    assert answer.status == 403 and b"administrative rules" in answer.data


def test_an_added_site_trains_beside_an_invited_one(after_a_run: Coordinator) -> None:
    report = json.loads((after_a_run.root / "coordinator/runs/joint/report.json").read_text())
    assert (report["status"], report["version"], sorted(report["ledger"])) == ("finished", 2, ["north", "west"])
    eventually(lambda: after_a_run.states()["west"]["silent_s"] is not None, "the relay has noticed west")
    assert after_a_run.states()["west"]["state"] == "online"


def test_flower_shows_workers_tasks_and_queues_of_sites(after_a_run: Coordinator, flower: Page) -> None:
    wait_for_successes(flower, "v1 north train", 1)
    flower.goto("/tasks")
    row = flower.locator("tr", has_text="v1 north train")
    expect(row).to_contain_text("SUCCESS")
    expect(row).to_contain_text("north@")
    flower.goto("/broker")
    for site in ("north", "west", "absent"):
        expect(flower.locator("body")).to_contain_text(f"quorate.site.{site}")
    flower.goto("/workers")
    for site in ("north", "west", "keys"):
        expect(flower.locator("tr", has_text=f"{site}@")).to_contain_text("Online")
    link = flower.locator("a", has_text="north@").get_attribute("href")  # a click is lost if the table is redrawn in it
    eventually(lambda: "quorate.site.north" in flower.request.get(link).text(), "an inspection is answered in time")
    flower.goto(link)
    expect(flower.locator("body")).to_contain_text("quorate.site.north")
    everything = flower.request.get("/api/tasks").text() + flower.request.get("/api/workers").text()
    assert "north train" in everything and "X-Amz" not in everything and str(after_a_run.root) not in everything


def test_a_site_says_which_model_it_has_got(after_a_run: Coordinator, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in read_environment(after_a_run.keys / "env").items():
        monkeypatch.setenv(name, value)
    eventually(lambda: ("north", "joint@2") in [(s.name, s.model) for s in site_statuses(read())], "north has said so")


def test_flower_shows_the_work_of_the_key_holder(after_a_run: Coordinator, flower: Page) -> None:
    wait_for_successes(flower, "sum 2 masks", 2)
    done = [t for t in flower.request.get("/api/tasks").json().values() if t["worker"].startswith("keys@")]
    assert {task["state"] for task in done} == {"SUCCESS"} and all(t["uuid"].startswith("keys:joint:") for t in done)
    assert {task["args"] for task in done} == {"check mask of north", "check mask of west", "sum 2 masks"}
    flower.goto("/tasks")
    expect(flower.locator("tr", has_text="sum 2 masks")).to_have_count(2)


def test_names_in_flower_outlast_a_restart(coordinator: Coordinator, flower: Page) -> None:
    north = machine_digest(site_secret(coordinator.root / "north/private"))
    keys = KeyHolder(coordinator.root / "keys/.quorate/key-holder").public_key()
    flower.goto("/workers")
    for name in (f"north@{north[:8]}", f"keys@{keys[:8]}"):
        expect(flower.locator("tr", has_text=name)).to_contain_text("Online")


def test_flower_shows_why_a_site_fails_or_refuses_and_nothing_else_leaves(
    after_a_run: Coordinator, flower: Page, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    for name, value in read_environment(after_a_run.keys / "env").items():
        monkeypatch.setenv(name, value)
    runtime, north = connect(read()), after_a_run.root / "north"

    def ask(name: str, backbone: str, *, is_late: bool = False) -> None:
        office = Office(tmp_path, written(model={"backbone": {"name": backbone}}))
        office.blobs = runtime.blobs
        office.setting = office.put(f"runs/toy/{name}.json", canonical(Setting(experiment=office.asked)))
        task = office.task("describe", name)
        if is_late:
            runtime.blobs.delete(office.setting.key)
        runtime.bus.send(task, "north")
        page = f"/api/task/info/north:toy:{name}:1"
        eventually(lambda: (got := flower.request.get(page)).ok and got.json()["exception"], "Flower has the cause")

    ask("refused", "lab.models:Clip")
    ask("late", "tiny", is_late=True)
    (north / "images").rename(north / "away")
    try:
        ask("failed", "tiny")
    finally:
        (north / "away").rename(north / "images")
    recorded = {line.task_id: line.content["message"] for line in ledger_of(north) if line.run == "toy"}
    assert recorded["failed"] == "DataError at site north: see the worker's log there"
    assert str(north / "images") in (north / "shell.log").read_text()
    flower.goto("/tasks")
    for name, state in (("refused", "FAILURE"), ("failed", "FAILURE"), ("late", "RETRY")):
        row = flower.locator("tr", has_text=f"north:toy:{name}:1")
        expect(row).to_contain_text(state)
        expect(row).to_contain_text(("refused: " if name == "refused" else "") + recorded[name])
    if os.environ.get("QUORATE_SCREENSHOTS"):
        flower.set_viewport_size({"width": 1600, "height": 720})
        flower.screenshot(path=ROOT / "docs/images/flower.png")
    with client(read().state_url) as state:
        sent = "".join(fields["event"] for site in ("north", "keys") for _, fields in state.xrange(inbox(site, EVENTS)))
    assert recorded["failed"] in sent and "sum 2 masks" in sent
    assert not re.search(r"[/\\]|Traceback|images|X-Amz", sent)


def test_a_site_can_neither_read_nor_forge_the_events_of_another(after_a_run: Coordinator, flower: Page) -> None:
    def tasks() -> dict[str, dict]:
        return flower.request.get("/api/tasks").json()

    wait_for_successes(flower, "v1 north train", 1)
    victim = next(uuid for uuid, task in tasks().items() if task["args"] == "v1 north train")
    forged = {"type": "task-failed", "worker": "x", "uuid": victim, "hostname": tasks()[victim]["worker"]}
    markup = {"type": "task-received", "worker": "x", "uuid": "<b>", "args": "<img src=x onerror=alert(1)>"}
    with after_a_run.redis_of(read_invitation(after_a_run.keys / "sites/absent.invitation")) as site:
        for command in (
            ("XADD", inbox("north", EVENTS), "*", "event", "{}"),
            ("XRANGE", inbox("north", EVENTS), "-", "+"),
            ("PUBLISH", "quorate:bus:/0.celeryev/task.failed", "{}"),
            ("PSUBSCRIBE", "*"),
        ):
            with pytest.raises(redis.exceptions.NoPermissionError):
                site.execute_command(*command)
        for event in ("not JSON", json.dumps(markup | {"wire": WIRE}), json.dumps(forged | {"wire": WIRE})):
            site.xadd(inbox("absent", EVENTS), {"event": event})
    eventually(lambda: f"absent:{victim}" in tasks(), "Flower has the forged event, under the name of its sender")
    assert tasks()[victim]["state"] == "SUCCESS" and tasks()[f"absent:{victim}"]["worker"] == "absent@x"
    assert "<" not in json.dumps(tasks()["absent:_b_"])


@pytest.mark.parametrize("method", ["perada", "feddf"])
def test_the_pool_of_a_public_coordinator_distils_and_no_site_does(after_a_run: Coordinator, method: str) -> None:
    """The worker does not trust the gateway's CA, so it can only have used the store's own address."""
    folder = after_a_run.root / "coordinator"
    write_site_images(folder / f"spare-{method}", seed=2)
    (folder / f"{method}.yaml").write_text(DISTILLED.format(method=method))
    after_a_run.type(f"quorate submit {method}.yaml")
    after_a_run.type(f"quorate watch {method}")
    events = [json.loads(line) for line in (folder / f"runs/{method}/journal.jsonl").read_text().splitlines()]
    refined = [event["facts"]["model"] for event in events if event["event"] == "refined"]
    merges = [event["facts"] for event in events if event["facts"].get("kind") == "merge"]
    assert refined and all(refined) and {merge["worker"].partition("@")[0] for merge in merges} == {"pool"}


def test_check_knows_which_sites_exist_and_which_are_online(coordinator: Coordinator) -> None:
    (coordinator.root / "coordinator/typo.yaml").write_text(EXPERIMENT.replace("west]", "absent, nroth]"))
    found = coordinator.type("quorate check typo.yaml", status=2)
    assert "there is no site nroth" in found and "warning: absent has not joined yet" in found
    assert "north is online" in found and "keys is online" in found
    assert "there is no site nroth" in coordinator.type("quorate submit typo.yaml", status=2)


def test_a_site_and_a_key_holder_outlast_a_coordinator_that_cannot_write(coordinator: Coordinator) -> None:
    north, keys, *_ = coordinator.children
    with refusing_writes(as_operator(coordinator)):
        for child in (north, keys):
            ready(child, "it cannot write to its disk")
        with pytest.raises(StoreUnavailable, match="cannot work now: it cannot write to its disk"):
            check_connection(read_invitation(coordinator.root / "north" / CREDENTIALS))
    eventually(lambda: all(coordinator.states()[name]["state"] == "online" for name in ("north", "keys")), "online")
    assert not north.ended() and not keys.ended() and "Traceback" not in north.log.read_text()


def test_a_second_key_holder_with_another_key_does_not_start(coordinator: Coordinator) -> None:
    assert "quorate keys retire keys" in coordinator.type("quorate site invite keys")
    coordinator.hand_over("keys.invitation", "rival")
    assert "another key holder" in coordinator.type("quorate join keys.invitation", "rival", status=2)


def test_a_rotated_key_holder_joins_again_and_is_out_when_it_is_removed(coordinator: Coordinator) -> None:
    coordinator.type("quorate site invite second --key-holder")
    passwords = []
    for _ in range(2):
        coordinator.hand_over("second.invitation", "second")
        (coordinator.root / "second/shell.log").unlink(missing_ok=True)
        ready(child := coordinator.keep_running("quorate join second.invitation", "second"), "is connected")
        child.stop()
        passwords.append(read_invitation(coordinator.root / "second" / CREDENTIALS).password)
        coordinator.type("quorate keys retire second")
        coordinator.type("quorate keys rotate second")
    assert len(set(passwords)) == 2 and coordinator.states()["second"]["keys"] == 2
    (coordinator.root / "second/second.invitation").unlink()  # a service would still name it
    (coordinator.root / "second/shell.log").unlink()
    ready(child := coordinator.keep_running("quorate join second.invitation", "second"), "is connected")
    child.stop()
    coordinator.type("quorate site remove second")
    assert "used elsewhere or withdrawn" in coordinator.type("quorate join", "second", status=2)
    assert not (coordinator.keys / "sites/second.invitation").exists()


def test_a_new_coordinator_has_seaweedfs_and_a_random_access_key(coordinator: Coordinator) -> None:
    needed(weed(), "SeaweedFS")
    assert (coordinator.keys / "s3").exists() and not (coordinator.keys / "minio").exists()
    assert re.fullmatch("[0-9a-f]{20}", read_environment(coordinator.keys / "env")["QUORATE_S3_ACCESS_KEY"])
    assert "warning" not in said(coordinator.root / "coordinator")


def test_the_settings_name_the_public_address_and_the_invited_key_holder(coordinator: Coordinator) -> None:
    env = read_environment(coordinator.keys / "env")
    assert (env["QUORATE_S3_PUBLIC"], env["QUORATE_KEY_HOLDER"]) == (
        f"https://127.0.0.1:{coordinator.port}",
        "site:keys",
    )
    assert "key-holder" not in (coordinator.keys / "pids").read_text()


def test_site_list_and_check_know_an_enrolment_with_an_earlier_key_holder(coordinator: Coordinator) -> None:
    url = as_operator(coordinator)
    present = KeyHolder(coordinator.root / "keys" / DEFAULT_FOLDER).public_key()
    (coordinator.root / "coordinator/enrolled.yaml").write_text(EXPERIMENT.replace("west]", "absent]"))
    for key, is_told in ((present, False), ("0" * 64, True)):
        announce_terms(url, "absent", SiteTerms(policy={"protection": "none"}, threshold=2), key)
        listing = coordinator.type("quorate site list")
        checked = coordinator.type("quorate check enrolled.yaml --verbose", status=2)
        assert "quorate key-holder enrol north" in checked, "the key holder then takes only enrolled sites"
        assert ["quorate key-holder enrol absent" in said for said in (listing, checked)] == [is_told, is_told]
    with client(url) as state:
        state.delete(inbox("absent", TERMS))


def as_operator(coordinator: Coordinator) -> str:
    env = read_environment(coordinator.keys / "env")
    return env["QUORATE_STATE"].replace("://", f"://:{env['QUORATE_REDIS_PASSWORD']}@")


def test_check_names_a_site_with_classes_in_a_run_on_captions(coordinator: Coordinator) -> None:
    document = "{name: c, sites: [north, absent], objective: captions, method: cca, model: tiny}"
    (coordinator.root / "coordinator/captions.yaml").write_text(document)
    found = coordinator.type("quorate check captions.yaml")
    assert "north cannot take part" in found and "absent cannot" not in found


@pytest.fixture
def south(coordinator: Coordinator, monkeypatch: pytest.MonkeyPatch) -> Child:
    """A second site. It touches the file `heartbeat` for health checks."""
    coordinator.type("quorate site invite south")
    coordinator.hand_over("south.invitation", "south")
    write_site_images(coordinator.root / "south/images", seed=2)
    with monkeypatch.context() as patched:
        patched.setenv("QUORATE_HEARTBEAT", str(coordinator.root / "south/heartbeat"))
        child = coordinator.keep_running("quorate join south.invitation images --protection none", "south")
    ready(child)
    return child


def submit_endless(coordinator: Coordinator, name: str) -> None:
    """Return when masked `logistic` at north and south has made a version."""
    (coordinator.root / "coordinator/endless.yaml").write_text(ENDLESS)
    coordinator.type(f"quorate submit endless.yaml --name {name}")
    job = Spool(coordinator.root / "coordinator" / FOLDER).job(name)
    eventually(lambda: (progress := job.progress()) and progress.version, "the run has a version")


@pytest.mark.usefixtures("after_a_run")
def test_the_waits_for_a_removed_key_holder_and_for_a_site_that_hangs_and_is_removed_end(
    coordinator: Coordinator, south: Child
) -> None:
    submit_endless(coordinator, "keyless")
    with Process(south).frozen():  # so that no sum is being unmasked
        eventually(lambda: "waiting for south" in coordinator.type("quorate runs"), "the run waits")
        assert "run keyless needs this key holder" in coordinator.type("quorate site remove keys")
        eventually(lambda: '"stopped"' in events_of(coordinator, "keyless"), "the run stops")
    assert Stop.REMOVED.words(KEY_HOLDER) in " ".join(coordinator.type("quorate watch keyless").split())
    assert "there is no key holder keys" in coordinator.type("quorate submit endless.yaml", status=2)
    coordinator.children[1].stop()
    coordinator.type("quorate site invite keys --key-holder")
    coordinator.hand_over("keys.invitation", "keys")
    (coordinator.root / "keys/shell.log").unlink()
    ready(coordinator.keep_running("quorate join keys.invitation", "keys"), "is connected")
    coordinator.children[1] = coordinator.children.pop()

    submit_endless(coordinator, "hung")
    for child in set(sessions()[south.process.pid]) - {south.process.pid}:
        os.kill(child, signal.SIGSTOP)
    eventually(lambda: coordinator.states()["south"]["state"] == "hung", "the site says that it hangs")
    (heartbeat := coordinator.root / "south/heartbeat").unlink()
    assert "restart" in coordinator.type("quorate join --health", "south", status=1)
    shown = r"south \(its worker hangs\), at most \d+ h more.*to do at south: restart"
    eventually(lambda: re.search(shown, " ".join(coordinator.type("quorate runs").split())), "the run says so")
    time.sleep(5)  # Celery beats every two seconds, and once more when it stops
    assert not heartbeat.exists()
    os.killpg(south.process.pid, signal.SIGINT)
    assert south.process.wait(HANGS_S) == 0

    said_then = coordinator.type(
        "quorate site remove south", QUORATE_COMMANDS="*: docker compose exec service quorate {}"
    )
    assert re.search("run hung waits for south.*: docker compose exec service quorate watch hung", said_then)
    assert Stop.REMOVED.words("south") in " ".join(coordinator.type("quorate watch hung").split())
    assert "to do at south" not in coordinator.type("quorate runs") + coordinator.type("quorate site list")
    coordinator.type("quorate audit hung")


def events_of(coordinator: Coordinator, run: str) -> str:
    return Spool(coordinator.root / "coordinator" / FOLDER).job(run).events.read_text()


def test_one_address_may_hold_the_connections_of_more_than_fifty_sites(coordinator: Coordinator) -> None:
    context = ssl.create_default_context(cafile=coordinator.keys / "gateway/ca.pem")
    with ExitStack() as held:
        for _ in range(600):
            last = held.enter_context(socket.create_connection(("127.0.0.1", coordinator.port), HANGS_S))
        with context.wrap_socket(last, server_hostname="127.0.0.1") as secure:
            assert secure.version()
