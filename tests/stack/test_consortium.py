"""Four invited sites and a key holder go through their first months: all take part, all grow, and one refuses."""

import json
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from tests.stack.public_coordinator import Coordinator, ready
from tests.stack.servers import eventually, needs_haproxy
from tests.support.four_sites import FOUR
from tests.support.growing_sites import grow
from tests.support.product import free_port
from tests.support.up_process import up

pytestmark = pytest.mark.timeout(1200)
SUBMIT = "quorate submit joint.yaml --set rounds.versions=2"


@pytest.fixture(scope="module")
def consortium(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Coordinator]:
    """South's owner approves each experiment."""
    needs_haproxy()
    found = Coordinator(tmp_path_factory.mktemp("consortium"), free_port())
    (found.root / "coordinator").mkdir()
    add_images(found, "old")
    sites = [word for site in FOUR for word in ("--site", site)]
    public = ("--public", f"127.0.0.1:{found.port}", "--listen", "127.0.0.1", "--workers", "0")
    with up(found.root / "coordinator", *public, *sites, "--key-holder", "keys"):
        try:
            for name in (*FOUR, "keys"):
                found.hand_over(f"{name}.invitation", name)
                if name != "keys":
                    policy = {"protection": "none", "approve": name == "south"}
                    site = {"data": {"params": {"root": f"../images/{name}"}}, "policy": policy}
                    (found.root / name / "site.yaml").write_text(json.dumps(site))
                found.keep_running(f"quorate join {name}.invitation", name)
            for child in found.children:
                ready(child, "is connected" if child is found.children[-1] else '"event": "ready"')
            found.type("quorate init --backbone tiny")
            yield found
        finally:
            for child in found.children:
                child.stop()


def add_images(consortium: Coordinator, stem: str) -> None:
    grow(SimpleNamespace(images=consortium.root / "images"), FOUR, 15, stem=stem)


def words(consortium: Coordinator, line: str, where: str = "coordinator", status: int = 0) -> str:
    return " ".join(consortium.type(line, where, status).split())


def decide(consortium: Coordinator, run: str, option: str) -> None:
    """Answer at south when it is asked."""
    eventually(lambda: f" {run} logistic waits" in words(consortium, "quorate approve", "south"), "south is asked")
    consortium.type(f"quorate approve {run} {option}", "south")


def report(consortium: Coordinator, run: str) -> dict:
    return json.loads((consortium.root / "coordinator/runs" / run / "report.json").read_text())


def test_three_runs(consortium: Coordinator) -> None:
    consortium.type(SUBMIT)
    decide(consortium, "joint", "--yes")
    consortium.type("quorate watch joint")
    assert not report(consortium, "joint").get("cross_validated"), "a masked run has no folds"

    add_images(consortium, "new")
    said = words(consortium, f"{SUBMIT} --name grown --set start_from=joint")
    decide(consortium, "grown", "--yes")
    said += words(consortium, "quorate watch grown")
    assert "warning" not in said and "warnings" not in report(consortium, "grown")

    consortium.type(f"{SUBMIT} --name third --set start_from=grown")
    decide(consortium, "third", "--refuse")
    consortium.type("quorate watch third")
    assert "third: south did not take part: its owner has refused" in words(consortium, "quorate runs")
    worries = words(consortium, "quorate watch third").split("Watch out:")[1]
    assert worries.startswith(" - south did not take part: its owner has refused")
    for run in ("joint", "grown", "third"):
        assert "none missing (finished)" in words(consortium, f"quorate audit {run}")
