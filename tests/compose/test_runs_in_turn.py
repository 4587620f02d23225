"""One stack takes run after run. The tests go on from one another, and paste the commands that the stack prints."""

import json
import os
import shutil
from collections.abc import Iterator

import pytest

from tests.compose.stack import (
    CLONE,
    USER,
    compose,
    containers,
    draw_icons,
    eventually,
    flower_password,
    hint,
    inspected,
    live_page,
    logs,
    paste,
    report_of,
    version_of,
    wait_for_result,
    wait_for_versions,
)

pytestmark = [pytest.mark.timeout(3600), pytest.mark.usefixtures("one_worker")]

ENDLESS = """\
name: endless
data: {name: folder, params: {root: /data}, partition: by_domain}
model: {backbone: small}
method: fedclip
rounds: {versions: 100000, in_flight: 2, quorum: 2, floor: 2}
evaluate: {every: 100000}
simulate: {latency: {name: lognormal, params: {median_s: 1, sigma: 0.1}}, time_scale: 1}
"""
"""It goes on until a test ends it, and mostly waits."""
FIRST = "DATA='first one' EXPERIMENT=experiments/endless.yaml docker compose up --detach"
SECOND = "DATA=second INIT_OPTIONS='--method ridge --backbone small' docker compose up --detach"
RESULTS = CLONE / "results"


@pytest.fixture(scope="module")
def one_worker(fresh_clone: None, oldest_compose: None) -> Iterator[None]:
    draw_icons(CLONE / "first one", ("north", "south"))
    draw_icons(CLONE / "second", ("east", "west"))
    for image in (CLONE / "second").rglob("*.png"):  # no file of one folder is in the other
        image.write_bytes(image.read_bytes() + b"second")
    (CLONE / "experiments/endless.yaml").write_text(ENDLESS)
    (CLONE / "one.yaml").write_text("services: {worker: {deploy: {replicas: 1}}}")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("COMPOSE_FILE", f"{os.environ.get('COMPOSE_FILE', 'compose.yaml')}:one.yaml")
        yield


def quorate(*words: str) -> str:
    return compose("exec", "-T", "service", "quorate", *words)


def owners_of(result: str) -> set[str]:
    return {client.removesuffix("-0") for client in report_of(result)["ledger"]}


def test_a_run_goes_on_when_the_next_command_gives_the_workers_another_folder() -> None:
    paste(f"{FIRST} && {SECOND}")  # the first has not even read its images
    wait_for_result()
    assert owners_of("second") == {"east", "west"}
    assert hint(logs("orchestrator"), "follow it with:") == "docker compose exec service quorate watch endless"
    wait_for_versions("endless", 2)


def test_the_commands_below_a_result_work_on_the_host() -> None:
    assert "docker compose" in logs("orchestrator").partition("Next:")[2]
    said = compose("run", "--rm", "orchestrator", "quorate", "report", "second", "--verbose")  # it has all steps
    paste(hint(said, "plots (or --verbose)"))
    assert (CLONE / "second.html").stat().st_uid == USER[0] and not (CLONE / "runs").exists()
    answer = paste(hint(said, "classify images").replace("NEW_IMAGES", "second/east/circle/20.png"))
    assert "second/east/circle/20.png" in answer and "circle" in answer.rpartition(".png")[2]


def test_the_same_command_follows_the_open_run_which_is_delivered_although_the_copier_was_down() -> None:
    shutil.rmtree(RESULTS / "second")
    paste(FIRST)
    eventually(lambda: "run endless was submitted before, and goes on" in logs("orchestrator"), "the same run")
    compose("stop", "copier", "results", "orchestrator")
    quorate("finish", "endless")
    assert json.loads(quorate("watch", "endless", "--json"))["status"] == "finished"
    assert not (RESULTS / "endless").exists()
    compose("start", "copier")
    eventually(lambda: "copied run endless" in logs("copier"), "the copy")
    assert owners_of("endless") == {"north", "south"}
    assert os.listdir(RESULTS) == ["endless"], "a result that the user has deleted does not come back"
    assert "none missing (finished)" in quorate("audit", "endless")


def test_a_run_without_a_copy_waits_for_its_folder_and_names_the_command() -> None:
    paste(f"COPY_MB=0 {FIRST}")
    wait_for_versions("endless-2", 1)
    paste("DATA=second docker compose up --detach service")
    eventually(lambda: "waits for the images in first one" in logs("service"), "the run is held")
    command, held_at = hint(logs("service"), "it goes on after:"), version_of("endless-2")
    live_page(flower_password(), "docker compose up --detach service")
    assert version_of("endless-2") == held_at
    paste(command)
    wait_for_versions("endless-2", 2)
    (RESULTS / "endless-2").mkdir()  # of the user
    compose("stop", "results")  # it also copies this run, and may be faster than the copier
    quorate("finish", "endless-2")
    eventually(lambda: "copied run endless-2 to results/endless-2-2" in logs("copier"), "the copy")
    assert owners_of("endless-2-2") == {"north", "south"} and not os.listdir(RESULTS / "endless-2")
    assert not inspected(containers("worker"))[0]["RestartCount"]


def test_a_run_by_hand_is_delivered_also_after_the_user_has_deleted_the_folder_of_results() -> None:
    shutil.rmtree(RESULTS)
    by_hand = ("experiments/endless.yaml", "--name", "by-hand", "--set", "rounds.versions=1")
    compose("run", "--rm", "--no-deps", "orchestrator", "quorate", "run", *by_hand)
    eventually((RESULTS / "by-hand/report.html").exists, "the copy")
    assert os.listdir(RESULTS) == ["by-hand"] and RESULTS.stat().st_uid == USER[0]
