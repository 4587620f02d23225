"""The result of a run names a site that was missing, wherever it is shown."""

import json
import re
import shlex
from pathlib import Path
from typing import Any

import pytest

import quorate
from quorate.orchestrator.launching import launcher
from quorate.orchestrator.service.spool import Service, Submission
from quorate.reports.html import data, page
from quorate.reports.run_catalog import saved_timeline
from tests.support.card_data import told
from tests.support.format_runs import printed
from tests.support.formats import assert_recorded, shape_of
from tests.support.hospitals import SITES, Federation, Trouble, joint_only, painted
from tests.support.product import Spool, Stop, model_card, read_journal, run_folder

TWO_OF_THREE = {"quorum": 2, "floor": 2}
RUN = Path("runs/r")


@pytest.fixture
def sites(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Federation:
    monkeypatch.chdir(tmp_path)
    return Federation(tmp_path, painted(tmp_path / "images"))


def finish(sites: Federation, *troubles: Trouble) -> None:
    sites.troubles, experiment = troubles, joint_only(TWO_OF_THREE, name="r")
    run_folder.save(sites.run(experiment), experiment)


def shown(line: str) -> str:
    return " ".join(printed(line).split())


def rendered(**changes: Any) -> str:
    return page.render(data.page_data(saved_timeline(RUN).model_copy(update=changes), read_journal(RUN)))


def cure() -> str:
    (line,) = re.findall(r"when east is back.*?quorate ([^\n]*)", printed("report r"), re.DOTALL)
    return " ".join(shlex.split(line))


@pytest.mark.parametrize(
    ("kind", "base", "sentence"),
    [
        ("describe", 0, "east counted in 0 of 3 versions, and was not scored"),
        ("train", 1, "east counted in 1 of 3 versions, then left and was not scored"),
        ("evaluate", 3, "east counted in 3 of 3 versions, but was not scored"),
    ],
)
def test_a_site_that_goes_away_is_named_everywhere(sites: Federation, kind: str, base: int, sentence: str) -> None:
    finish(sites, Trouble("east", kind, base))
    card, notebook = model_card.write(told(*read_journal(RUN), version=3)), quorate.load("r")._repr_html_()
    for text in (shown("report r"), shown("report r --verbose"), rendered().lower(), card, notebook.lower()):
        assert text.count(sentence) == 1 and "not counting east" in text
    for text in (shown("runs"), shown("compare r")):
        assert f"r: {sentence}" in text and re.search(r"\*\d+\.\d", text)
    assert ("when east is back" in shown("report r")) == (kind == "describe")
    assert quorate.load("r").history[-1]["left_out"] == ("east",)


def test_a_report_of_an_earlier_release_gets_the_missing_site_from_its_journal(sites: Federation) -> None:
    finish(sites, Trouble("east", "describe"))
    stored = json.loads((RUN / "report.json").read_text())
    east = {"name": "east", "site": "east", "counted": 0, "versions": 3, "unscored": True, "refused": False}
    assert stored.pop("missing") == [east]
    (RUN / "report.json").write_text(json.dumps(stored))
    (row,) = json.loads(printed("runs --json"))
    assert row["missing"] == [east] and quorate.load("r").details.left_out == ["east"]
    assert "east counted in 0 of 3" in shown("report r")
    assert_recorded("commands.txt", "runs --json, missing", shape_of(row["missing"]))


@pytest.mark.parametrize(
    "protection",
    [{}, {"secure_aggregation": True}, {"method": "fedavg", "privacy": {"epsilon": 8, "unit": "client"}}],
    ids=["plain", "masks", "privacy"],
)
def test_the_printed_command_adds_the_site_and_its_class(
    sites: Federation, protection: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    min((sites.images / "east").iterdir()).rename(sites.images / "east" / "violet")
    sites.troubles = [Trouble("east", "describe")]
    experiment = joint_only({"in_flight": 4}, name="r", sites=(*SITES, "west"), pause_s=0, **protection)
    run_folder.save(sites.run(experiment), experiment)
    assert ("spends the privacy budget again" in shown("report r")) == ("privacy" in protection)
    monkeypatch.setattr(launcher, "_check_locally", lambda *_: None)
    monkeypatch.setattr(launcher, "_connect", lambda *_, **__: Federation(sites.root, sites.images).runtime())
    assert "east counted" not in shown(cure())
    again = quorate.load("r-2")
    assert again.details.ledger["east"].accepted == 3 and not again.details.missing
    assert set(again.classes) - set(quorate.load("r").classes) == {"violet"}


def test_a_submitted_run_is_submitted_anew(sites: Federation) -> None:
    finish(sites, Trouble("east", "describe"))
    spool = Spool()
    spool.job("r").submit(Submission(), is_first=True)
    with spool.as_service(Service(bus="redis", max_runs=1)):
        assert shown(cure()) == "r-2"
    assert (spool.job("r-2").submission().experiment or {})["sites"] == list(SITES)


def test_a_model_that_has_settled_is_no_worry(sites: Federation) -> None:
    finish(sites)
    text = rendered(**Stop.SETTLED.reason().facts, versions=20)
    assert (
        "finished, version 3" in text
        and "settled" not in text
        and "3 of 20" not in text
        and "Who was missing" not in text
    )
    assert "ended at version 3 of 20" in rendered(**Stop.ON_REQUEST.reason().facts, versions=20)
