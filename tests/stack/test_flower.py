"""Celery Flower of a running stack, seen as an operator sees it: through a browser."""

import os
import re
import signal
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import urllib3
import yaml
from playwright.sync_api import Browser, HttpCredentials, Page, ViewportSize, expect

from quorate.data.shapes import generator
from quorate.infra.runtime import connect_blobs
from quorate.protection.key_holder_client import RemoteKeyHolder
from quorate.schemas.errors import MaskRefused
from quorate.schemas.privacy import MaskRequest, Terms
from tests.stack.servers import HANGS_S, asked_to_tell, eventually
from tests.stack.sites import exported
from tests.support.fork_server import Forked
from tests.support.product import Settings
from tests.support.stack_commands import CLI, output_of
from tests.support.up_process import said, up

ROOT = Path(__file__).parents[2]
WORKERS = 2
VERSIONS = 3
LABEL = re.compile(r"v\d+ (photo|painting|cartoon)-\d train")
LOGIN = re.compile(r"Celery Flower\s+(http://\S+)\s+user ops, password (\S+)")
EVERYWHERE = {
    "/tasks": " train",
    "/workers": "pool@",
    "/broker": "redis",
    "/api/tasks?limit=10000": "quorate.execute",
    "/api/workers?refresh=1": "pool@",
}


@dataclass(frozen=True)
class Stack:
    """`quorate up` and the one run on it. url, password: of Celery Flower. env: what `up` wrote to source."""

    url: str
    password: str
    env: dict[str, str]

    def api(self, path: str) -> dict[str, Any]:
        """What Flower's API answers."""
        login = urllib3.make_headers(basic_auth=f"ops:{self.password}")
        return urllib3.request("GET", f"{self.url}/api/{path}", headers=login, timeout=HANGS_S).json()

    def has_inspected_all(self) -> bool:
        """Whether Flower has a page for each worker and the key holder. It gives them a second to answer."""
        return sum("stats" in worker for worker in self.api("workers?refresh=1").values()) == WORKERS + 1


@pytest.fixture(scope="module")
def stack(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    folder = tmp_path_factory.mktemp("up")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("COLUMNS", "200")
        patch.setenv("PYTHONPATH", str(ROOT))
        with up(folder, "--workers", str(WORKERS)) as process:
            url, password = LOGIN.search(said(folder)).groups()
            stack = Stack(url, password, exported(folder / ".quorate/up/env"))
            eventually(stack.has_inspected_all, "all listen to Flower")
            eventually(lambda: bool(stack.api("workers?status=1")), "Flower listens to their events")
            asked_to_tell(stack.env["QUORATE_BUS"])
            run_demo(folder, stack)
            yield stack
            process.terminate()
            assert process.wait(HANGS_S) == 0, said(folder)


def run_demo(folder: Path, stack: Stack) -> None:
    """A few versions on few images; the process that does the first task is killed at work."""
    images, env = folder / "images", os.environ | stack.env | {"PYTHONPATH": str(ROOT)}
    generator.write(images, per_class=4, seed=0)
    asked = yaml.safe_load((ROOT / "experiments/shapes.yaml").read_text())
    asked["data"] |= {"name": "tests.stack.plugins:Blocking", "params": {"root": str(images)}}
    (folder / "shapes.yaml").write_text(yaml.safe_dump(asked))
    few = ["--set", f"rounds.versions={VERSIONS}"]
    few += ["--set", "simulate.dropout=0"]  # else rounds would wait a minute each for those who never answer
    env["NOT_BLOCKED"] = "1"  # the command counts the owners before it asks a worker
    with (folder / "run").open("wb") as out:
        run = Forked([*CLI, "run", "shapes.yaml", "--name", "demo", *few], env, folder, out, out)
    try:
        kill_first(stack, images)
        assert run.wait(HANGS_S) == 0, (folder / "run").read_text()
        output_of("audit", "demo", env=env, cwd=folder)
    finally:
        run.kill()
        run.wait()


def kill_first(stack: Stack, images: Path) -> None:
    """Wait until Flower shows a task at work, and kill its process (not the worker, which makes another)."""
    eventually(images.with_suffix(".pid").exists, "a task waits for the images")
    eventually(lambda: bool(stack.api("tasks?state=STARTED")), "Flower shows it at work")
    (task,) = stack.api("tasks?state=STARTED").values()
    worker = int(str(task["worker"]).rpartition("-")[2])  # its name is pool@HOST-PID
    (child,) = Path(f"/proc/{worker}/task/{worker}/children").read_text().split()
    os.kill(int(child), signal.SIGKILL)
    images.with_suffix(".go").touch()


@pytest.fixture
def page(browser: Browser, stack: Stack) -> Iterator[Page]:
    """A page that knows the password, in a window in which the tasks read well."""
    context = browser.new_context(
        base_url=stack.url,
        viewport=ViewportSize(width=1200, height=720),
        device_scale_factor=1.5,
        color_scheme="light",
        http_credentials=HttpCredentials(username="ops", password=stack.password),
    )
    yield context.new_page()
    context.close()


@pytest.mark.parametrize("path", ["/", "/tasks", "/workers", "/broker", "/api/tasks", "/api/workers"])
def test_nothing_is_shown_without_the_password(stack: Stack, path: str) -> None:
    assert urllib3.request("GET", stack.url + path, timeout=HANGS_S).status == 401


def test_every_worker_and_the_key_holder_are_seen_online(page: Page) -> None:
    page.goto("/workers")
    expect(page.locator("#workers-table tbody tr").filter(has_text="Online")).to_have_count(WORKERS + 1)
    expect(page.locator("#workers-online")).to_have_text(str(WORKERS + 1))
    page.goto(str(page.get_attribute("a:has-text('key-holder@')", "href")))  # a redraw of the table can swallow a click
    expect(page.locator("body")).to_contain_text("quorate.execute")


def test_a_request_that_the_key_holder_refuses_is_a_failure(page: Page, stack: Stack) -> None:
    with pytest.raises(MaskRefused):
        request = MaskRequest(terms=Terms(run="masked", length=4, threshold=2), seeds=())
        RemoteKeyHolder(stack.env["QUORATE_KEY_HOLDER"]).sum_masks(request)
    login, failed = urllib3.make_headers(basic_auth=f"ops:{stack.password}"), f"{stack.url}/api/tasks?state=FAILURE"
    eventually(lambda: b"a sum needs" in urllib3.request("GET", failed, headers=login).data, "Flower has it")
    page.goto("/tasks?state=FAILURE")
    expect(page.locator("tr", has_text="sum 0 masks")).to_contain_text("refused: a sum needs 2 to")


def test_tasks_are_read_as_version_client_and_kind(page: Page) -> None:
    page.goto("/tasks?state=SUCCESS")
    rows = page.locator("#tasks-table tbody tr")
    expect(rows.filter(has_text=LABEL).first).to_contain_text("SUCCESS")


def test_a_task_page_tells_where_it_ran_and_shows_no_grant(page: Page) -> None:
    for path in task_pages(page, "/tasks"):
        page.goto(path)
        expect(page.locator("body")).to_contain_text("quorate.execute")
        assert "X-Amz" not in page.content()
        assert "Signature" not in page.content()


def test_a_task_whose_process_was_killed_shows_why_and_no_grant(page: Page) -> None:
    (path,) = [path for path in task_pages(page, "/tasks?state=FAILURE") if "demo" in path]
    page.goto(path)
    expect(page.locator("body")).to_contain_text("v0 all describe")
    expect(page.locator("body")).to_contain_text("WorkerLostError")
    assert "X-Amz" not in page.content()
    assert "Signature" not in page.content()


def task_pages(page: Page, path: str) -> list[str]:
    """Where the tasks of the first page of a list lead."""
    page.goto(path)
    links = page.locator("#tasks-table tbody a[href*='/task/']")
    expect(links.first).to_be_visible()
    return [str(link.get_attribute("href")) for link in links.all()]


def test_no_list_of_tasks_or_workers_shows_a_grant_or_a_secret(page: Page, stack: Stack) -> None:
    pages = dict(EVERYWHERE)
    page.goto("/workers")
    link = page.locator("#workers-table tbody a[href*='/worker/pool']").first
    expect(link).to_be_visible()
    pages[str(link.get_attribute("href"))] = "pool@"
    for path, told in pages.items():
        page.goto(path)
        expect(page.locator("body")).to_contain_text(told)  # the page has loaded what it has to show
        shown = page.content()
        for secret in ("X-Amz", "Signature", stack.env["QUORATE_S3_SECRET_KEY"]):
            assert secret not in shown


def test_a_grant_would_be_recognised(stack: Stack) -> None:
    store = connect_blobs(
        Settings.model_validate({k.removeprefix("QUORATE_").lower(): v for k, v in stack.env.items()})
    )
    assert "X-Amz-Signature" in store.grant("key", "GET", 60.0).url.get_secret_value()
