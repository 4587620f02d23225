"""The keys of a coordinator whose sites have joined, and what these announce, without any server."""

from pathlib import Path

import pytest

from quorate.cli import _init_for_sites
from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.sites.address import FILE, PublicAddress
from quorate.orchestrator.experiment.loader import plan, read_experiment
from quorate.schemas.site_terms import SiteTerms
from tests.support.site_federation import command

REDIS = "redis://127.0.0.1:9/0"
UNPROTECTED = SiteTerms(policy={"protection": "none"})


@pytest.fixture
def keys(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_KEYS", "keys")
    monkeypatch.setenv("QUORATE_KEY_HOLDER", "site:holder")
    folder = KeyFolder(Path("keys"))
    folder.init()
    (folder.path / FILE).write_text(PublicAddress(address="localhost:8443").model_dump_json())
    announce(monkeypatch)
    return folder


def announce(monkeypatch, **terms):
    """The sites announce these terms, and the others the level `none`."""

    def announced(_, sites):
        return {site: terms.get(site, UNPROTECTED) for site in sites}

    monkeypatch.setattr(_init_for_sites, "announced_terms", announced)


def join(keys, *names, role="site"):
    for name in names:
        keys.invite(name, role, REDIS, REDIS)
        keys.accept(name, keys.sites()[name].generations[-1], "a" * 64, "b" * 64)


def written(*words, file="joint.yaml"):
    said = command("init", *words)
    assert said.exit_code == 0, said.exception
    return plan(read_experiment(Path(file))).experiment, " ".join(said.stdout.split())
