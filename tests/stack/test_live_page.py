"""The live page and Celery Flower in a browser, while three sites await an approval, are slow, die and return."""

import os
import re
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import urllib3
import yaml
from playwright.sync_api import Browser, Page, expect

from quorate.infra.site_access import read_environment
from tests.stack.orders import Orders
from tests.stack.processes import frozen
from tests.stack.servers import HANGS_S, eventually
from tests.support.fork_server import run, start
from tests.support.hospitals import BACKBONE
from tests.support.product import Child, wait_for
from tests.support.toys import paint
from tests.support.up_process import said, up

pytestmark = pytest.mark.timeout(900)
ROOT = Path(__file__).parents[2]
METHOD = "tests.stack.plugins:Obedient"
SITES = ("east", "north", "south")
ROUNDS = {"versions": 3, "in_flight": 3, "quorum": 3, "floor": 3, "deadline_s": 600}


class Federation:
    """`quorate up` with three sites. The owner of east approves each experiment."""

    def __init__(self, root: Path) -> None:
        self.root, self.workers = root, dict[str, Child]()
        self.url, self.password = re.search(r"(http://\S+)\s+user ops, password (\S+)", said(root)).groups()
        self.orders, self.images = Orders(root / "orders"), paint(root / "images")

    def type(self, *words: str, where: str = "") -> str:
        env = os.environ | ({} if where else read_environment(self.root / ".quorate/up/env"))
        done = run([sys.executable, "-m", "quorate", *words], cwd=self.root / where, env=env, timeout=HANGS_S)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def start_site(self, name: str) -> None:
        (folder := self.root / name).mkdir(exist_ok=True)
        site = {"data": {"params": {"root": str(self.images)}}, "private": "private", "plugins": [BACKBONE, METHOD]}
        policy = {"protection": "none", "approve": name == "east"}
        (folder / "site.yaml").write_text(yaml.safe_dump(site | {"policy": policy}))
        env = read_environment(self.root / f".quorate/up/sites/{name}.env")
        command = [sys.executable, "-m", "quorate", "worker", "--site", name, "--data", "site.yaml"]
        (folder / "worker.log").unlink(missing_ok=True)
        self.workers[name] = worker = start("worker", command, folder, env=env, cwd=folder)
        wait_for(lambda: '"event": "ready"' in worker.log.read_text(), worker, HANGS_S)

    def submit(self, name: str, **changes: object) -> None:
        method = {"name": METHOD, "params": {"orders": str(self.orders.folder)}}
        experiment = {"name": "joint", "sites": SITES, "model": BACKBONE, "method": method, "rounds": ROUNDS}
        (self.root / "joint.yaml").write_text(yaml.safe_dump(experiment | {"evaluate": {"every": 1}} | changes))
        self.type("submit", "joint.yaml", "--name", name)

    def ask_flower(self, path: str) -> dict:
        login = urllib3.make_headers(basic_auth=f"ops:{self.password}")
        return urllib3.request("GET", self.url + path, headers=login, timeout=HANGS_S).json()

    def tasks(self, state: str) -> dict[str, str]:
        """The causes of Flower's tasks in a state, by id."""
        return {id: task["exception"] for id, task in self.ask_flower(f"/api/tasks?state={state}").items()}

    def listed_workers(self) -> dict[str, dict]:
        """Flower's rows of workers, by site."""
        return {row["hostname"].partition("@")[0]: row for row in self.ask_flower("/?json=1")["data"]}

    def pid(self, part: str) -> int:
        lines = (self.root / ".quorate/up/pids").read_text().splitlines()
        return next(int(line.split()[0]) for line in lines if line.endswith(f" {part}"))


@pytest.fixture(scope="module")
def federation(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Federation]:
    root = tmp_path_factory.mktemp("live")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(ROOT))
        with up(root, "--workers", "0", *(f"--site={name}" for name in SITES)):
            found = Federation(root)
            try:
                for name in SITES:
                    found.start_site(name)
                yield found
            finally:
                for worker in found.workers.values():
                    worker.terminate()
                for worker in found.workers.values():
                    worker.stop()


@pytest.fixture
def page(browser: Browser, federation: Federation) -> Iterator[Page]:
    """The live page. It is never loaded again, and must ask no other server."""
    login = {"username": "ops", "password": federation.password}
    context = browser.new_context(base_url=federation.url, http_credentials=login)
    asked, shown = list[str](), context.new_page()
    shown.on("request", lambda request: asked.append(request.url))
    shown.goto("/federation")
    yield shown
    context.close()
    assert all(url.startswith(federation.url) for url in asked)


def cells(page: Page, owner: str, state: str, run: str = "jan"):
    return page.locator(f"#run-{run} [data-owner={owner}] td.{state}")


@pytest.mark.parametrize("path", ["/federation", "/federation/jan"])
def test_nothing_is_shown_without_the_password(federation: Federation, path: str) -> None:
    assert urllib3.request("GET", federation.url + path, timeout=HANGS_S).status == 401


def test_the_page_and_flower_link_to_each_other(federation: Federation, page: Page) -> None:
    assert f"{federation.url}/federation" in said(federation.root)
    page.click("nav >> text=tasks")
    expect(page.locator("#tasks-table")).to_be_visible()
    page.click("nav >> text=Federation")
    expect(page.locator("#sites tbody tr", has_text="online")).to_have_count(3)
    page.goto("/federation/")
    expect(page.locator("h1")).to_have_text("Federation")
    assert page.request.post("/federation").status in (403, 405)
    assert page.request.get("/federation/nothing").status == 404


def test_a_site_awaits_its_owner_is_slow_dies_and_returns(federation: Federation, page: Page) -> None:
    with federation.orders.tell("wait", "south", 1):
        federation.submit("jan")
        expect(page.locator("#to-do")).to_contain_text("at east: approve or refuse run jan")
        eventually(lambda: len(federation.tasks("RETRY")) > 1, "east has been asked twice")
        assert federation.tasks("FAILURE") == {}
        federation.type("approve", "jan", "--yes", where="east")

        expect(cells(page, "north", "counted")).to_have_count(2)
        expect(cells(page, "south", "working")).to_have_count(1)
        only_south = re.compile(r"^waiting for south[^,]*$")  # no limit: the floor needs it, so a pause may follow
        expect(page.locator("#runs .waits")).to_have_text(only_south)
        expect(page.locator("#to-do")).to_have_text("Nobody has to act.")
        expect(page.locator("#run-jan .facts")).to_contain_text(
            re.compile(r"accuracy\s*\d+\.\d % \(\d+ to \d+\)\s*on \d+ test images")
        )
        assert "It is waiting for south" in federation.type("report", "jan")

        os.killpg(federation.workers["south"].process.pid, signal.SIGKILL)
        expect(cells(page, "south", "lost")).to_have_attribute("title", "version 2: lost (worker gone)")
        expect(page.locator("#sites tr", has_text="south")).to_contain_text("offline")
        expect(page.locator("#run-jan [data-owner=south]")).to_contain_text("offline")
        expect(page.locator("#to-do")).to_contain_text("at south: start the site, because run jan waits for it")
        eventually(lambda: bool(federation.tasks("FAILURE")), "Flower knows of the lost task")
        ((lost, cause),) = federation.tasks("FAILURE").items()
        assert lost.startswith("south:jan:") and cause == "given up: worker gone"
        eventually(lambda: not federation.listed_workers()["south"]["status"], "Flower shows south as offline")
        assert federation.listed_workers()["south"]["task-failed"] == 1
        assert "orchestrator" not in federation.listed_workers()

    federation.start_site("south")
    expect(page.locator("#runs tbody tr")).to_contain_text("finished")
    expect(cells(page, "south", "counted")).to_have_count(3)
    expect(page.locator("#sites tr", has_text="south")).to_contain_text("online")
    expect(page.locator("#run-jan .incidents")).to_contain_text("south lost a task in version 2 (worker gone)")
    eventually(lambda: not federation.tasks("STARTED"), "the sites' last events reach Flower")
    eventually(lambda: "its run has ended" not in federation.tasks("REVOKED").values(), "each task has its outcome")
    page.click("#run-jan >> text=report")
    expect(page.locator(".standing")).to_contain_text("finished, version 3")


def test_no_task_stays_started_after_its_run_has_ended(federation: Federation, page: Page) -> None:
    """The worker's parent process is frozen, or it could report the stop before Flower notices the end of the run."""

    def causes(state: str) -> list[str]:
        return [cause for id, cause in federation.tasks(state).items() if id.startswith("north:feb:v0-north-")]

    with federation.orders.tell("wait", "north", 0):
        federation.submit("feb", sites=["north", "south"], rounds=ROUNDS | {"in_flight": 2, "quorum": 2, "floor": 2})
        expect(cells(page, "north", "working", "feb")).to_have_count(1)
        federation.orders.trains("north", 0)
        eventually(lambda: bool(causes("STARTED")), "Flower knows that north trains")
        with frozen(federation.workers["north"].process.pid):
            federation.type("cancel", "feb")
            eventually(lambda: not federation.tasks("STARTED"), "Flower knows that the run has ended")
            assert causes("REVOKED") == ["its run has ended"]
        eventually(lambda: bool(causes("RETRY")), "north reports the stop")
        assert causes("RETRY")[0].startswith("stopped: ")


@pytest.mark.parametrize(("part", "words"), [("s3", "the runs were last read"), ("flower", "has not answered since")])
def test_the_page_says_when_it_is_stale(federation: Federation, page: Page, part: str, words: str) -> None:
    expect(page.locator("#to-do")).to_have_text("Nobody has to act.")
    with frozen(federation.pid(part)):
        expect(page.locator(".alarm:visible", has_text="This page is stale")).to_contain_text(words)
    expect(page.locator(".alarm:visible")).to_have_count(0)
