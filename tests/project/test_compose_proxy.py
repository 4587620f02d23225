"""The proxy that Docker gives to every container gets no request that is meant for the stack itself."""

import os
import re
import subprocess
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
import yaml

from quorate.infra.object_store import presigned

SERVICES = {
    name: service
    for file in Path(__file__).parents[2].glob("compose*.yaml")
    for name, service in yaml.safe_load(file.read_text())["services"].items()
    if re.search("http://|HTTP/", str(service.get("healthcheck")))
}


@contextmanager
def answering(status):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(status)
            self.end_headers()

        def log_message(self, *_):
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@pytest.fixture
def proxy(monkeypatch):
    """It refuses everything. The variables are those of Docker's own example; urllib knows no ranges of addresses."""
    with answering(403) as url:
        for name, value in {"http_proxy": url, "no_proxy": ".example.org,127.0.0.0/8"}.items():
            monkeypatch.setenv(name, value)
            monkeypatch.setenv(name.upper(), value)
        yield


@pytest.mark.parametrize("name", ["key-holder", "flower", "serve"])
def test_a_health_check_tells_the_state_of_its_own_server(name, proxy):
    *start, program, _, path = SERVICES[name]["healthcheck"]["test"]
    assert start == ["CMD", "bash", "-c"]
    for status in (200, 503):
        with answering(status) as url:
            command = ["bash", "-c", program.replace("$$", "$"), url.rpartition(":")[2], path]
            done = subprocess.run(command, env=os.environ, capture_output=True, check=False)
        assert (done.returncode == 0) == (status == 200)


def test_grafana_gets_no_proxy_and_no_other_check_is_untested():
    assert set(SERVICES) == {"key-holder", "flower", "serve", "grafana", "prometheus"}  # Go skips it for loopback
    assert SERVICES["grafana"]["environment"].items() >= {("HTTP_PROXY", ""), ("http_proxy", "")}


def test_the_client_of_the_store_ignores_the_proxy(proxy):
    with answering(200) as url, presigned.pool() as pool:
        assert pool.request("GET", url).status == 200
