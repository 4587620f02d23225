"""A section of the report is written once, and is shown everywhere."""

import json

import quorate
from quorate.reports import _joining
from quorate.reports.document import Rows, Section
from tests.support.product import model_card, read_journal, run_folder
from tests.support.site_federation import TOY, command
from tests.support.toys import paint


def test_a_new_section_reaches_the_terminal_the_page_the_notebook_and_the_card(tmp_path, monkeypatch):
    short = Rows("short title", ("name", "figure"), [("<i>short", "12.5")])
    long = Rows("long title", ("name", "figure"), [("long row", "87.5")])
    new = Section("new", "A new heading", ["a new <b>sentence"], short, [long], "A new note.")
    monkeypatch.setattr(_joining, "section", lambda *_: new)
    monkeypatch.chdir(tmp_path)
    paint(tmp_path / "images")
    data = {"name": "folder", "params": {"root": "images", "layout": ["{owner}/{class}/*"]}}
    rounds = {"versions": 1, "in_flight": 3, "quorum": 3, "floor": 2}
    asked = {"name": "r", "data": data, "model": {"backbone": {"name": TOY}}, "method": "logistic", "rounds": rounds}
    (tmp_path / "r.yaml").write_text(json.dumps(asked))
    ending, report = command("run", "r.yaml", "-v").output, command("report", "r", "-v").output
    assert "Watch out:\n- a new <b>sentence\n" in command("report", "r").output
    result = quorate.load("r")
    facts = run_folder.read_run_adapter(result.folder).facts
    card = model_card.write(model_card.CardData(facts, result.details, read_journal(result.folder), None, 0))
    page, notebook = result.report().read_text(), result._repr_html_()
    for shown in (ending, report, page, notebook, card):
        assert all(words in shown.lower() for words in ("sentence", "short title", "12.5")), shown
    assert all("long row" in shown for shown in (report, page, card))
    assert all("A new heading" in shown and "A new note." in shown for shown in (page, card))
    assert not any(tag in shown for tag in ("<b>sentence", "<i>short") for shown in (page, notebook, card))
