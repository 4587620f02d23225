"""A score says how many of its images a review has changed or left out, unless a site withholds that."""

import csv
import json
from pathlib import Path

import pytest
import yaml

import quorate
from quorate.data.splitting.split_gaps import review_counts
from quorate.orchestrator.outcome import reviews
from quorate.reports import evaluation_document, run_screen
from quorate.reports.run_document import verdicts
from quorate.schemas.scores.review import Review, ReviewCounts
from tests.support import patients
from tests.support.card_data import DESCRIBED, event, told
from tests.support.findings import LOGISTIC, write_table
from tests.support.late_site import go
from tests.support.patients import boats_and_fish, draw, said, write_csv
from tests.support.product import Data, Description, model_card, read_owners, run_document
from tests.support.site_federation import TOY, Federation, site_in
from tests.support.small_runs import JOINT_ONLY
from tests.support.toys import paint
from tests.support.worker_bench import Bench

UNCOUNTED = "may be too high: the labels were reviewed, and there is no record of how many"
REVIEWED = {"params": {"root": "images"}, "corrections": "fixed.csv"}


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def experiment(**changes):
    return patients.experiment(evaluate=JOINT_ONLY, **changes)


def counts_of(data):
    owners = read_owners(Data.model_validate(data), seed=0, cache=Path("cache"))
    tested = [(owner.images, owner.parts.tested) for owner in (owners.clients | owners.held_out).values()]
    return review_counts(tested, ignores_split=False)


def review_north(root):
    """Leave out 2 of its 30 images, and exchange the labels of all 10 green and 10 blue ones."""
    images = paint(root / "north" / "images", domains=("flat",)) / "flat"
    rows = [(file, new) for old, new in (("green", "blue"), ("blue", "green")) for file in (images / old).iterdir()]
    write_csv(root / "north" / "fixed.csv", "path,label", [*rows, *((images / f"amber/00{i}.png", "") for i in (0, 1))])


def test_random_labels_without_those_that_a_review_doubts_do_not_pass_unnoticed():
    boats_and_fish(each=6, colour=(128, 128, 128))
    Path("mine.yaml").write_text(yaml.safe_dump(experiment()))
    said("review", "mine.yaml", "--to", "looked")
    with Path("looked.csv").open(encoding="utf-8-sig") as file:
        doubted = [(row["path"], "") for row in csv.DictReader(file) if row["suggestion"]]
    saved = write_csv("saved.csv", "path,label", doubted)
    ending = said("review", "mine.yaml", "--to", "looked", "--apply", "--saved", saved)
    counts = f"a review has left out {len(doubted)} of the images from which the test is drawn"
    assert ", after a review." in ending and f"Watch out: - the accuracy may be too high: {counts}" in ending
    assert counts in said("report", "mine") and counts in said("report", "mine", "--verbose").partition("Owners")[0]
    said("report", "mine", "--html")
    assert counts in Path("mine.html").read_text().partition('class="worries"')[2].partition("</section>")[0]
    result = quorate.load("mine")
    assert counts in result._repr_html_() and "after a review" in repr(result)
    stored = json.loads(Path("runs/mine/report.json").read_text())["review"]
    assert stored == {"tested": 120 - len(doubted), "changed": 0, "left_out": len(doubted)}
    assert counts in said("evaluate", "mine", "mine.yaml", "--plugin", TOY).partition("Result:")[2]
    said("evaluate", "mine", "mine.yaml", "--plugin", TOY, "--html", "scored.html")
    assert counts in Path("scored.html").read_text()
    assert f"mine: the accuracy may be too high: {counts}" in said("runs")
    assert f"mine: the accuracy may be too high: {counts}" in said("compare", "mine", "mine")
    as_table = {"name": "csv", "params": {"file": "looked.csv"}}
    assert counts_of(as_table).left_out == len(doubted)
    Path("looked.csv.source").unlink()
    Path("old.yaml").write_text(yaml.safe_dump(experiment(name="old", data=as_table | {"partition": "by_domain"})))
    ending = said("run", "old.yaml")
    assert ", after a review." in ending and f"may be too high: {counts}; any other changes are not on record" in ending


def test_a_table_without_its_record_counts_as_a_review_even_without_emptied_rows():
    rows = [(file, file.parent.name, "", 0) for file in boats_and_fish()]
    data = {"name": "csv", "params": {"file": write_csv("looked.csv", "path,label,suggestion,suspicion", rows)}}
    assert UNCOUNTED in reviews.warning(Review(**dict(counts_of(data))))[0]


def test_a_column_of_the_user_that_is_called_suspicion_is_no_review():
    rows = [(file, file.parent.name, "high") for file in boats_and_fish()]
    data = {"name": "csv", "params": {"file": write_csv("mine.csv", "path,label,suspicion", rows)}}
    assert counts_of(data) == ReviewCounts(tested=12, changed=0, left_out=0)


def test_a_reviewed_run_of_an_earlier_release_is_marked():
    table = write_csv("fixed.csv", "path,label", [(boats_and_fish()[0], "")])
    quorate.run(experiment(corrections=table), verbose=False)
    report, journal = Path("runs/mine/report.json"), Path("runs/mine/journal.jsonl")
    report.write_text(json.dumps({k: v for k, v in json.loads(report.read_text()).items() if k != "review"}))
    events = list(map(json.loads, journal.read_text().splitlines()))
    assert [stored["facts"].pop("tests") for stored in events if stored["event"] == "described"]
    journal.write_text("".join(json.dumps(stored) + "\n" for stored in events))
    shown = said("report", "mine")
    assert ", after a review." in shown and UNCOUNTED in shown and UNCOUNTED in said("runs")
    assert "after a review" in repr(quorate.load("mine"))


def test_an_adapted_model_has_the_counts_of_the_images_that_it_scores():
    files = boats_and_fish()
    quorate.run(experiment(model={"backbone": "tiny"}), verbose=False)
    new = [*draw("data/east/boat", 20, 8), *draw("data/east/fish", 21, 8)]
    rows = [(files[0], "fish"), (new[0], "fish"), (new[1], "")]  # the model has seen the first, which is not scored
    Path("own.yaml").write_text(yaml.safe_dump(experiment(corrections=write_csv("fixed.csv", "path,label", rows))))
    summary = said("adapt", "mine", "own.yaml", "--to", "own")
    counts = "may be too high: a review has changed the labels of 1 of 15 tested images, and left out 1 of the images"
    assert counts in summary and counts in Path("own/README.md").read_text()


def test_the_counts_hold_after_start_from_and_when_a_run_goes_on():
    files = boats_and_fish()
    assert quorate.run(experiment(), name="first", verbose=False).details.review is None
    table = write_csv("fixed.csv", "path,label", [(files[0], "fish"), (files[1], "fish"), (files[-1], "")])
    later, expected = experiment(corrections=table, start_from="first"), Review(tested=59, changed=2, left_out=1)
    assert quorate.run(later, name="later", verbose=False).details.review == expected
    write_csv(table, "path,label", [(files[0], "fish")])  # the run goes on with the labels that it began with
    Path("later.yaml").write_text(yaml.safe_dump(later))
    ending = said("run", "later.yaml", "--name", "later", "--set", "rounds.versions=4")
    assert quorate.load("later").version == 4
    assert "changed the labels of 2 of 59 tested images, and left out 1 of the images" in ending


def test_with_several_labels_an_emptied_row_is_a_change():
    truth = write_table("data", count=40)
    rows = [(f"data/0-{number}.png", "") for number, has in enumerate(truth) if has.any()][:3]
    data = {"name": "csv", "params": {"file": "data/labels.csv", "label_columns": ["boat", "fish", "star"]}}
    data["corrections"] = write_csv("fixed.csv", "path,labels", rows)
    report = quorate.run(
        LOGISTIC | {"name": "r", "data": data, "rounds": {"versions": 2}}, evaluate=JOINT_ONLY, verbose=False
    ).details
    assert run_document.worries(report)[0] == (
        "the AUC may be too high: a review has changed the labels of 3 of 40 tested images"
    )


def test_images_that_a_given_split_keeps_for_training_do_not_count():
    folders = [f"data/{part}/{name}" for part in ("train", "test") for name in ("boat", "fish")]
    train, _, test, _ = (draw(folder, patient, 6) for patient, folder in enumerate(folders))
    rows = [(train[0], ""), (train[1], ""), (train[2], "fish"), (test[0], ""), (test[1], "fish")]
    data = {"params": {"root": "data"}, "corrections": write_csv("fixed.csv", "path,label", rows)}
    assert counts_of(data) == ReviewCounts(tested=11, changed=1, left_out=1)
    assert counts_of(data | {"hold_out": ["test"]}).left_out == 3  # the folder `train` is then split anew


def test_a_site_sends_its_counts_and_has_them_in_its_own_report(tmp_path, monkeypatch):
    review_north(tmp_path)
    report = Federation(tmp_path, data=REVIEWED).run(evaluate=JOINT_ONLY).report
    assert report.review == Review(tested=6 + 6, changed=4, left_out=2)  # each site tests two images of each class
    monkeypatch.chdir(tmp_path / "north")
    own = "a review has changed the labels of 4 of 6 tested images, and left out 2 of the images"
    assert own in said("runs") and own in "".join(quorate.load("r", plugins=[TOY]).verdicts)


def test_a_site_that_joins_late_is_counted(tmp_path):
    assert go(tmp_path, paint(tmp_path / "images")).report.review is None  # both have said that there was none


@pytest.mark.parametrize(
    "keys",
    [{"policy": {"min_count": 2}}, {"policy": {"per_class": False}}, {"privacy": {"epsilon": 8, "unit": "client"}}],
    ids=str,
)
def test_a_description_that_withholds_the_counts_does_not_show_whether_there_are_any(tmp_path, keys):
    review_north(tmp_path)
    for name, data in (("with", REVIEWED), ("without", {"params": {"root": "images"}})):
        site = site_in(tmp_path / "north", data=data, policy=keys.get("policy", {}))
        bench = Bench(tmp_path, name, site=site, privacy=keys.get("privacy"))
        bench.worker.handle(bench.office.task("describe", "d").model_dump_json())
        (sent,) = (record.content for record in bench.worker._gate.sent if record.what == "description")
        assert Description.model_validate(sent).clients and not {"review", "gaps"} & sent.keys()


def test_a_report_names_the_site_that_has_not_said_whether_it_had_a_review(tmp_path):
    review_north(tmp_path)
    report = Federation(tmp_path, data=REVIEWED, policy={"per_class": False}).run(evaluate=JOINT_ONLY).report
    assert report.review == Review(tested=6, changed=0, left_out=0, unknown=("north",))
    assert "it is unknown whether a review has shaped the test at north" in next(verdicts(report))
    assert "review" not in "".join(run_screen.summary_lines(report, Path("elsewhere"), 80))


def test_the_card_has_the_counts_right_after_the_scores():
    review = {"tested": 8, "changed": 1, "left_out": 5}
    described = event("described", **DESCRIBED.facts, tests={"": {"classes": [], "review": review}})
    card = model_card.write(told(described, event("evaluated", "a", 1, accuracy=1.0, examples=4)))
    scores, after, *_ = card.split("\n## ")
    assert "after a review" in scores and "changed the labels of 1 of 8 tested images, and left out 5 of the" in after


def test_the_card_of_an_earlier_release_says_that_its_review_was_not_counted():
    started = event("started", experiment={"data": {"corrections": "fixed.csv"}})
    card = model_card.write(told(started, DESCRIBED, event("evaluated", "a", 1, accuracy=1.0, examples=4)))
    assert UNCOUNTED in card and "after a review" in card


def test_counts_of_some_sites_name_the_others():
    review = Review(tested=9, changed=1, left_out=0, unknown=("south",))
    assert "1 of 9 tested images (not counting south)" in evaluation_document._after_review(review)
