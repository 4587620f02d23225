"""One container per owner: two commands, what each container sees, and a run under faults.

With QUORATE_SCREENSHOTS, a folder of three owners' photographs, it trains on those and takes the README's picture.
"""

import html
import json
import os
import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.compose import releases
from tests.compose.stack import (
    CLONE,
    PROJECT,
    ROOT,
    USER,
    compose,
    containers,
    draw_icons,
    eventually,
    flower_password,
    hint,
    inspected,
    kept_secrets,
    left_over,
    live_page,
    logs,
    paste,
    report_of,
    run,
    wait_for_result,
    wait_for_versions,
)

pytestmark = [pytest.mark.timeout(3600), pytest.mark.usefixtures("fresh_clone", "newest_compose")]

PHOTOS = os.environ.get("QUORATE_SCREENSHOTS")
DATA = CLONE / ("blood-cells" if PHOTOS else "our icons")
SITES = {"north": "north", "Süd $HOME: 'a'": "Sud_HOME_a", "west.2": "west-2"}
"""The name of each owner's site, by its folder."""
if PHOTOS:
    SITES = {path.name: path.name for path in sorted(Path(PHOTOS).iterdir())}
PAUSED, HEALTHY, KILLED = SITES.values()
VERSIONS = 28 if PHOTOS else 84
"""The faults need 12 versions, and the run goes on while the test looks. Rounds on icons are short."""
BACKBONE = "" if PHOTOS else "--backbone small"
NONE = "PROTECTION=none"


def start(options: str, variables: str = "", *up_options: str) -> None:
    """Type the two commands, and do what the first one asks for."""
    said = paste(f"DATA={shlex.quote(DATA.name)} INIT_OPTIONS='{options}' docker compose run --rm owners")
    for line in re.findall(r"COMPOSE_FILE=.*", said):
        (CLONE / ".env").write_text(line)
    paste(f"{variables} {hint(said, 'next:')} --detach {' '.join(up_options)}")


def site(name: str) -> str:
    return f"{PROJECT}-site-{name.lower()}-1"


@pytest.fixture(scope="module")
def two_owners() -> Iterator[None]:
    """A first run without the last owner, in place of the stopped containers that had all images."""
    shutil.copytree(PHOTOS, DATA) if PHOTOS else draw_icons(DATA, list(SITES))
    (DATA / list(SITES)[-1]).rename(CLONE / "later")
    (DATA / ".DS_Store").touch()
    (DATA / "notes.txt").touch()
    with releases.using(releases.NEWEST if releases.has_buildx() else releases.OLDEST):
        assert "DATA is not set" in paste("docker compose run --rm owners", check=False), "it builds the image"
    paste(f"DATA={shlex.quote(DATA.name)} docker compose up --no-start")
    assert str(DATA) in json.dumps(inspected(containers("init"))[0]["Mounts"])
    start(f"--method fedclip {BACKBONE}" if PHOTOS else f"--method ridge {BACKBONE}", NONE)
    first, *others = os.environ.get("COMPOSE_FILE", "compose.yaml").split(":")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("COMPOSE_FILE", ":".join((first, "compose.owners.yaml", *others)))
        wait_for_result()
        yield


def test_two_commands_train_with_a_site_for_each_owner(two_owners: None) -> None:
    report = report_of(DATA.name.replace(" ", "-"))
    assert report["status"] == "finished" and set(report["ledger"]) == {PAUSED, HEALTHY}
    assert "protection: none" in run("docker", "exec", site(PAUSED), "cat", "site.yaml")
    assert (CLONE / "compose.owners.yaml").stat().st_uid == USER[0]
    assert len(logs(f"site-{PAUSED}", "gateway", "relay").splitlines()) < 4


def test_no_container_mounts_all_images_and_a_site_has_only_its_own(two_owners: None) -> None:
    mounts = {c["Name"][1:]: c["Mounts"] for c in inspected(compose("ps", "--all", "--quiet").split())}
    sources = [(name, Path(mount["Source"])) for name, own in mounts.items() for mount in own if mount["Source"]]
    with_images = {name: path for name, path in sources if DATA.is_relative_to(path) or path.is_relative_to(DATA)}
    assert with_images == {site(name): DATA / folder for folder, name in list(SITES.items())[:2]}
    assert not [name for name, own in mounts.items() for mount in own if mount.get("Name") == f"{PROJECT}_copies"]
    volumes = {
        mount["Name"].removeprefix(f"{PROJECT}_"): mount["RW"] for mount in mounts[site(PAUSED)] if "Name" in mount
    }
    assert volumes == {f"site-{PAUSED}": True, f"site-{PAUSED}.invitation": False, "weights": False}


def test_a_command_in_another_terminal_takes_no_site_for_an_orphan(two_owners: None) -> None:
    said = paste("unset COMPOSE_FILE; docker compose run --rm --entrypoint echo quorate done")
    assert "done" in said and "orphan" not in said


def test_a_site_can_read_neither_the_images_of_another_nor_a_secret_of_the_coordinator(two_owners: None) -> None:
    def images_at(name: str) -> set[str]:
        search = r"find / \( -path /proc -o -path /sys -o -path /opt -o -path /usr \) -prune -o -type f -print0"
        return set(run("docker", "exec", site(name), "sh", "-c", f"{search} | xargs -0 sha256sum", check=False).split())

    first, second, _ = (DATA / folder for folder in SITES)
    own, others = ({run("sha256sum", str(p))[:64] for p in sorted(f.rglob("*.*"))[::8]} for f in (first, second))
    readable = images_at(PAUSED)
    assert own <= readable and not others & readable and others <= images_at(HEALTHY)
    script = "env; cat /proc/[0-9]*/environ /invitation/* /site/.quorate/*; touch /images/new; getent hosts redis minio"
    seen = run("docker", "exec", site(PAUSED), "sh", "-c", f"exec 2>&1; {script}", check=False)
    assert "Read-only file system" in seen and not re.search(r"(?m)^[\d.]+ +(redis|minio)", seen)
    assert not [name for name, value in kept_secrets().items() if value in seen] and HEALTHY not in seen


def test_the_file_for_gpus_gives_them_to_every_site(two_owners: None, monkeypatch: pytest.MonkeyPatch) -> None:
    def services(*more: str) -> dict[str, Any]:
        with monkeypatch.context() as patch:
            patch.setenv("COMPOSE_FILE", ":".join((os.environ["COMPOSE_FILE"], *more)))
            return dict(json.loads(compose("config", "--format", "json"))["services"])

    plain, with_gpus, worker = services(), services("compose.gpu.owners.yaml"), services("compose.gpu.yaml")["worker"]
    for name in (f"site-{PAUSED.lower()}", f"site-{HEALTHY.lower()}"):
        with_gpus[name].pop("build", None)
        assert with_gpus[name]["environment"].pop("QUORATE_WORKER_GPU").isdecimal()
        plain[name]["environment"]["QUORATE_DEVICE"] = os.environ.get("QUORATE_DEVICE") or "cuda"
        assert with_gpus[name] == plain[name] | {key: worker[key] for key in ("deploy", "image")}
    assert with_gpus["worker"]["deploy"]["replicas"] == 0


@pytest.fixture(scope="module")
def after_faults(two_owners: None) -> dict[str, Any]:
    """The report of a `fedclip` run with the third owner, in which one site is paused and one killed."""
    (CLONE / "later").rename(DATA / list(SITES)[-1])
    proposed = compose("exec", "-T", "service", "cat", "/proposed/experiment.yaml")
    text = re.sub(r"(?m)^name: .*", "name: faults", proposed)
    text = re.sub(r"(?m)^sites: .*", f"sites: {json.dumps(list(SITES.values()))}", text).replace("ridge", "fedclip")
    rounds = {"versions": VERSIONS, "min_updates": 1, "keep_latest": True, "deadline_s": 30, "grace_s": 2}
    text += f"rounds: {json.dumps(rounds)}\nevaluate: {{every: {VERSIONS // 14}}}\n"
    (CLONE / "experiments/faults.yaml").write_text(text)
    before = containers(f"site-{PAUSED.lower()}")
    start("", f"{NONE} EXPERIMENT=experiments/faults.yaml")
    assert containers(f"site-{PAUSED.lower()}") == before
    wait_for_versions("faults", 3)
    run("docker", "pause", site(PAUSED))
    wait_for_versions("faults", 3)
    run("docker", "unpause", site(PAUSED))
    wait_for_versions("faults", 3)
    _restart_stores()
    wait_for_versions("faults", 3)
    run("docker", "kill", site(KILLED))
    wait_for_result()
    return report_of("faults")


def _restart_stores() -> None:
    """They come back with each other's addresses, because Docker hands out the lowest free one."""

    def address(container: dict[str, Any]) -> list[int]:
        (network,) = container["NetworkSettings"]["Networks"].values()
        return [int(part) for part in network["IPAddress"].split(".")]

    stores = [c["Id"] for c in sorted(inspected([f"{PROJECT}-redis-1", f"{PROJECT}-minio-1"]), key=address)]
    run("docker", "stop", "--time", "2", *stores)
    events = ("exec", "-T", "service", "cat", ".quorate/service/runs/faults/events.jsonl")
    eventually(lambda: '"away"' in compose(*events), "the loop notices")  # its clients' retries outlast a short outage
    for store in reversed(stores):
        run("docker", "start", store)


def test_the_run_ends_in_spite_of_the_faults_and_nothing_counts_twice(after_faults: dict[str, Any]) -> None:
    assert (after_faults["status"], after_faults["version"]) == ("finished", VERSIONS)
    assert set(after_faults["ledger"]) == set(SITES.values())
    audit = compose("exec", "-T", "service", "quorate", "audit", "faults")
    assert "none missing (finished)" in audit and "counted once" in audit


def test_the_live_page_says_what_happened(after_faults: dict[str, Any], request: pytest.FixtureRequest) -> None:
    password = flower_password()
    shown = live_page(password, "has not come back")
    if PHOTOS:
        _take_picture(request.getfixturevalue("browser"), password)
    story = html.unescape(shown.partition("What happened")[2].partition("</div>")[0])
    assert re.search(rf"{KILLED} [^<]*was offline in [^<]*has not come back", story), story
    assert re.search(rf"{PAUSED} [^<]*(missed|too slow|offline|lost)[^<]*counted in version", story), story
    assert re.search("(Redis|The object store) did not answer", story), story


def test_down_deletes_the_copies_of_the_earlier_stack_too(two_owners: None) -> None:
    assert f"{PROJECT}_copies" in left_over()
    compose("down", "--volumes", "--timeout", "1")
    assert left_over() == []


def _take_picture(browser: Any, password: str) -> None:
    login = {"username": "ops", "password": password}
    with browser.new_context(http_credentials=login, viewport={"width": 1000, "height": 720}) as context:
        page = context.new_page()
        page.goto(f"http://{compose('port', 'flower', '5555').strip()}/federation")
        page.locator("#run-faults").wait_for()
        page.screenshot(path=ROOT / "docs/images/live-page.png", full_page=True)
