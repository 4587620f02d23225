"""What each release of Compose makes of the files. These tests need no engine."""

import json
import os
import shutil
import subprocess
from typing import Any

import pytest
import yaml

from quorate.cli.compose import owners_file
from quorate.cli.compose.owner_folders import OwnerFolder
from tests.compose.releases import NEWEST, OLDEST, RELEASES, program
from tests.compose.stack import ROOT, missing

STACKS = {
    "pool": "compose.yaml:compose.gpu.yaml",
    "owners": "compose.yaml:compose.owners.yaml:compose.gpu.owners.yaml",
    "public": "compose.yaml:compose.signed.yaml:compose.public.yaml",
    "site": "compose.site.yaml:compose.gpu.site.yaml",
    "serve": "compose.serve.yaml:compose.gpu.serve.yaml",
}
VARIABLES = {name: f"/typed/{name}" for name in ("DATA", "SITE", "IMAGES", "MODEL")}
VARIABLES |= dict.fromkeys(
    ("HTTPS_PROXY", "HF_ENDPOINT", "HF_HUB_OFFLINE"), "set"
)  # unset ones are printed differently
VARIABLES |= {"SITE_USER": "1:1", "QUORATE_SERVE_TOKEN": "token", "PUBLIC": "example.org", "COMPOSE_PROFILES": "*"}
Services = dict[str, dict[str, Any]]
"""By release, and then by `STACK/SERVICE`."""


@pytest.fixture(scope="module")
def services(tmp_path_factory: pytest.TempPathFactory) -> Services:
    if not all(program(release).exists() for release in RELEASES):
        missing("the releases of Compose are missing: install micromamba, and run `make test-compose`")
    clone, owners = tmp_path_factory.mktemp("files"), [OwnerFolder(name, name) for name in "ab"]
    shutil.copytree(ROOT / "infra/deploy", clone / "infra/deploy")
    for file in ROOT.glob("compose*.yaml"):
        shutil.copy(file, clone)
    owners_file.write(clone / owners_file.FILE, owners_file.stack(owners, VARIABLES["DATA"], "", (), "up"))
    owners_file.write(clone / owners_file.GPU_FILE, owners_file.with_gpus(owners))

    def load(release: str, files: str) -> Any:
        command, env = [program(release), "config", "--format=json"], os.environ | VARIABLES | {"COMPOSE_FILE": files}
        done = subprocess.run(command, cwd=clone, env=env, capture_output=True, text=True, check=False)
        assert (done.returncode, done.stderr) == (0, ""), (release, files)
        return json.loads(done.stdout)["services"].items()

    return {r: {f"{s}/{name}": one for s, files in STACKS.items() for name, one in load(r, files)} for r in RELEASES}


def test_every_file_is_checked() -> None:
    files = {file.name for file in ROOT.glob("compose*.yaml")} - {"compose.override.yaml"}
    assert files <= set(":".join(STACKS.values()).split(":"))


@pytest.mark.parametrize("key", ["depends_on", "command", "environment", "image", "user", "healthcheck"])
def test_all_releases_read_the_services_alike(services: Services, key: str) -> None:
    oldest, *others = ({name: one.get(key) for name, one in services[release].items()} for release in RELEASES)
    for other in others:
        assert other == oldest


def test_files_of_earlier_releases_inherit_the_order_that_new_ones_repeat() -> None:
    templates = yaml.safe_load((ROOT / owners_file.TEMPLATES).read_text())["services"]
    for name, template in templates.items():
        assert owners_file._extending(name).get("depends_on") == template.get("depends_on"), name


def test_no_folder_that_the_user_types_is_created(services: Services) -> None:
    typed = [v for one in services[NEWEST].values() for v in one.get("volumes", ()) if "/typed/" in v["source"]]
    assert {mount["source"].split("/")[2] for mount in typed} == {"DATA", "SITE", "IMAGES", "MODEL"}
    assert [mount for mount in typed if mount.get("bind") != {"create_host_path": False}] == []


def test_no_mount_is_taken_over_from_a_replaced_container(services: Services) -> None:
    assert [n for n, one in services[NEWEST].items() for v in one.get("volumes", ()) if not v.get("source")] == []


@pytest.mark.parametrize("page", ["compose.md"])
def test_the_manual_asks_for_the_oldest_tested_release_and_for_buildx(page: str) -> None:
    text = " ".join((ROOT / "docs" / page).read_text().split())
    assert f"Compose {OLDEST.removesuffix('.0')} or newer" in text and "buildx 0.17" in text
