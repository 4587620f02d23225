"""Celery Flower under a prefix, with TLS, and with or without a password for `/metrics`."""

import contextlib
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis
import urllib3
from playwright.sync_api import Browser, expect

from quorate.infra.clock import WallClock
from quorate.infra.local.child_process import start
from quorate.infra.local.local_flower import Flower
from quorate.infra.local.local_servers import answers
from quorate.infra.queues.celery_bus import CeleryBus
from tests.stack.servers import HANGS_S, eventually
from tests.stack.tls import certificate
from tests.support.product import OpenTask, Redis, free_port, wait_for

LOGIN = urllib3.make_headers(basic_auth="ops:pw")


@contextlib.contextmanager
def serving(redis_server: Redis, folder: Path, *options: str, **variables: str) -> Iterator[str]:
    """The address of `quorate flower`, without a prefix."""
    port = free_port()
    env = {"QUORATE_STATE": redis_server.url, "QUORATE_BUS": redis_server.url, "FLOWER_BASIC_AUTH": "ops:pw"}
    command = [sys.executable, "-m", "quorate", "flower", f"--port={port}", *options]
    child = start("flower", command, folder, env=env | variables, cwd=folder)
    try:
        wait_for(lambda: answers(f"http://127.0.0.1:{port}/healthcheck"), child, HANGS_S)
        yield f"http://127.0.0.1:{port}"
    finally:
        child.stop()


def status(url: str, headers: dict[str, str] | None = None) -> int:
    return urllib3.request("GET", url, headers=headers, timeout=HANGS_S).status


@pytest.mark.parametrize(("variables", "without_password"), [({}, 401), ({"FLOWER_PROTECT_METRICS": "false"}, 200)])
def test_metrics_need_the_password_unless_they_are_opened(redis_server, tmp_path, variables, without_password) -> None:
    with serving(redis_server, tmp_path, FLOWER_URL_PREFIX="/", **variables) as url:
        assert status(f"{url}/metrics") == without_password
        assert (status(f"{url}/metrics", LOGIN), status(f"{url}/", LOGIN), status(f"{url}/healthcheck")) == (200,) * 3


def test_pages_links_and_metrics_work_under_a_prefix(redis_server: Redis, tmp_path: Path, browser: Browser) -> None:
    (database := tmp_path / "new" / "flower").parent.mkdir()
    options = ("--url-prefix=/ops/flower/", f"--db={database}")
    with serving(redis_server, tmp_path, *options) as url:
        for path in ("/metrics", "/ops/flower/metrics"):
            assert (status(url + path), status(url + path, LOGIN)) == (401, 200)
        login = {"username": "ops", "password": "pw"}
        with browser.new_context(http_credentials=login, viewport={"width": 1400, "height": 700}) as context:
            page = context.new_page()
            page.goto(f"{url}/ops/flower")
            page.click("nav >> text=Federation")
            with page.expect_response(lambda answer: answer.request.resource_type == "fetch") as refresh:
                pass
            assert (refresh.value.url, refresh.value.status) == (f"{url}/ops/flower/federation", 200)

            name, cause = "v15-evaluate-cellavision", "a cause of many words " * 9
            task = OpenTask(task_id=name, kind="evaluate", base=15, clients=("cellavision",), asked_at=0, sent=True)
            with redis.Redis.from_url(redis_server.url) as broker:
                eventually(lambda: broker.pubsub_numpat() > 0, "Flower listens to events")
            CeleryBus(redis_server.url, WallClock()).report_lost("a-run-with-a-long-name", task, cause)
            known = f"{url}/ops/flower/api/tasks"  # the page reads them only once
            eventually(lambda: name in page.request.get(known, headers=LOGIN).text(), "Flower has the task")
            page.click("nav >> text=tasks")
            expect(page.locator("td", has_text=cause.strip())).to_be_in_viewport(ratio=0.99)
            page.click("#tasks-table a[href*='/task/']")
            expect(page).to_have_url(re.compile(f"^{url}/ops/flower/task/"))


def test_up_finds_its_flower_with_tls_and_another_log(redis_server: Redis, tmp_path: Path) -> None:
    both = str(certificate(tmp_path, "flower"))
    env = {"QUORATE_STATE": redis_server.url, "QUORATE_BUS": redis_server.url, "FLOWER_URL_PREFIX": "ops"}
    env |= {"FLOWER_CERTFILE": both, "FLOWER_KEYFILE": both}
    env |= {"FLOWER_LOGGING": "none", "FLOWER_LOG_TO_STDERR": "no", "FLOWER_LOG_FILE_PREFIX": str(tmp_path / "other")}
    flower = Flower(tmp_path, env, port=0)
    try:
        flower.wait(HANGS_S)
        assert re.fullmatch(r"https://127\.0\.0\.1:\d+/ops", flower.url)
    finally:
        flower.child.stop()
