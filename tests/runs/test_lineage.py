"""A model names every run and owner that it descends from, also after these have been deleted."""

import json
import shutil
from pathlib import Path

import pytest

import quorate
from quorate.orchestrator.storage import _used_names, kept_versions
from tests.support.product import KeptResults, model_card, read_journal
from tests.support.site_federation import Federation, command
from tests.support.small_runs import JOINT_ONLY
from tests.support.toys import paint

JAN, FEB = "| jan | 1 | flat, leaver, noisy |", "| feb | 1 | flat, noisy |"


def train(name, **more):
    data = {"params": {"root": "images", "layout": ["{owner}/{class}/*"]}}
    rounds = {"versions": 1, "in_flight": 3, "quorum": 2, "floor": 2}
    asked = {"name": name, "data": data, "model": "tiny", "method": "logistic", "rounds": rounds}
    quorate.run(asked | {"evaluate": JOINT_ONLY} | more, verbose=False)


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    """`leaver` trained in jan. feb started from jan, and mar from feb. fresh started from nothing."""
    root = tmp_path_factory.mktemp("months")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(root)
        paint(root / "images", domains=("flat", "noisy", "striped"), per_class=5)
        Path("images/striped").rename("images/leaver")
        train("jan")
        shutil.rmtree("images/leaver")
        train("feb", start_from="jan")
        train("mar", start_from="feb")
        train("fresh")
    return root


@pytest.fixture
def months(trained, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(trained, tmp_path / "copy"))


def section(run):
    return "\n".join(model_card.earlier_runs(read_journal(Path("runs", run))))


def holders(owner="leaver"):
    return {row["run"]: row["why"] for row in json.loads(command("runs", "--owner", owner, "--json").stdout)}


def test_the_card_names_them_after_they_are_deleted_and_an_export_hands_them_on(months):
    assert "keep what it has learned: feb, mar." in " ".join(command("delete", "jan", "--yes").stdout.split())
    assert command("delete", "feb", "--yes").exit_code == 0
    said = command("export", "mar", "--to", "exported")
    assert said.exit_code == 0, said.exception
    assert f"{FEB}\n{JAN}" in Path("exported/README.md").read_text()
    assert command("delete", "mar", "--yes").exit_code == 0
    train("apr", start_from="exported")
    assert f"| mar | 1 | flat, noisy |\n{FEB}\n{JAN}" in section("apr") and section("fresh") == ""


def test_the_runs_that_hold_an_owner_s_contribution_are_listed(months):
    inherited = "it descends from jan, in which leaver trained"
    assert holders() == {"jan": "leaver took part in it", "feb": inherited, "mar": inherited}
    assert command("runs", "--owner", "leave").stdout.endswith("from leave (the owners are: flat, leaver, noisy)\n")
    shutil.rmtree("runs/feb")  # the store still has it
    command("delete", "jan", "--yes")
    assert holders() == {"feb": inherited, "mar": inherited}


def test_a_run_of_an_earlier_release_is_traced_through_the_folders_but_not_to_a_namesake(months):
    for journal in Path("runs").glob("*/journal.jsonl"):
        journal.write_text(journal.read_text().replace('"ancestors"', '"unknown"'))
    assert f"{FEB}\n{JAN}" in section("mar")
    command("delete", "jan", "--yes")
    assert not _used_names.has("jan")  # it had no sites
    train("jan")
    assert "| jan | 1 | not on record |" in section("mar") and holders()["mar"].startswith("perhaps")


def test_an_adapter_file_alone_names_its_run_and_admits_the_gap(months):
    shutil.copy("runs/feb/adapter.safetensors", "lone.safetensors")
    train("apr", start_from="lone.safetensors")
    assert "| feb | 1 | not on record |" in section("apr") and model_card.UNKNOWN in section("apr")


def test_a_site_s_card_names_the_earlier_run_and_no_other_site(months, tmp_path):
    sites = Federation(tmp_path / "sites")
    sites.run(
        "apr", model="tiny", method={"name": "logistic"}, evaluate=JOINT_ONLY, start_from=str(Path.cwd() / "runs/mar")
    )
    kept = kept_versions.evaluations_up_to(KeptResults(tmp_path / "sites/north/private"), "apr", 2)
    told = "\n".join(model_card.earlier_runs(kept_versions.journal(kept)))
    assert "| mar |" in told and model_card.AT_SITE in told and "south" not in told
