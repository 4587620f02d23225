"""A class, an owner or a run that cannot be tested is called that, by `check` beforehand and by the report."""

from pathlib import Path

import pytest

import quorate
from quorate.reports import _result, as_markdown
from quorate.reports.run_document import verdicts
from quorate.schemas.scores.untested import Gaps, SiteTest, Untested
from tests.support.findings import LOGISTIC
from tests.support.findings import draw as draw_findings
from tests.support.patients import BY_PATIENT, boats_and_fish, draw, experiment, said, write_csv
from tests.support.product import run_document
from tests.support.site_federation import Federation, site_in

ONE_FOLD = "star cannot be tested: it has all its images in one fold"


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def warned_and_run(asked, warning):
    """Return the result of a run of which `check` and the report both say this."""
    checked = quorate.check(asked)
    assert not checked.problems and sum(warning in text for text in checked.warnings) == 1, checked.warnings
    result = quorate.run(asked, verbose=False)
    assert warning in said("report", result.name), result.verdicts
    assert not any("never find" in text for text in result.verdicts)
    return result


def test_a_class_of_one_patient_is_not_called_never_found():
    boats_and_fish()
    draw("data/south/star", 20, 10)
    result = warned_and_run(experiment(BY_PATIENT), f"the class {ONE_FOLD}")
    assert result.details.untested == Untested(one_fold=("star",))
    *others, star = result.details.classes  # the toy backbone knows it without training
    missed = result.details.model_copy(update={"classes": (*others, star.model_copy(update={"recall": 0.0}))})
    assert "never finds" not in str([*verdicts(missed)])
    assert "to tell whether" not in str([*verdicts(missed)])
    assert "too few test patients or groups to tell whether" in str(
        [*verdicts(missed.model_copy(update={"untested": None}))]
    )
    assert "star" not in said("report", "mine", "--verbose").partition("least recognised:")[2].partition("%")[0]
    assert result.predict(draw("new/star", 21, 10)).count("star") > 5


def test_tables_mark_a_class_that_cannot_be_tested_and_explain_the_mark():
    boats_and_fish()
    draw("data/south/star", 20, 10)
    quorate.run(experiment(BY_PATIENT), name="first", verbose=False)
    quorate.run(experiment(BY_PATIENT, start_from="first"), name="later", verbose=False)
    said("report", "later", "--html", "later.html")
    text, page = said("report", "later", "--verbose"), Path("later.html").read_text(encoding="utf-8")
    assert "star *" in text and "boat *" not in text and "recall in % (* cannot be tested)" in text
    assert "star *" in page and "boat *" not in page and "cannot be tested):" in page


@pytest.mark.parametrize("copies", [1, 4])
def test_a_class_of_one_picture_cannot_be_tested(copies):
    boats_and_fish()
    (file,) = draw("data/south/star", 20, 1)
    for number in range(1, copies):
        file.with_stem(f"copy{number}").write_bytes(file.read_bytes())
    warned_and_run(experiment(), ONE_FOLD)
    said("report", "mine", "--html")
    classes = Path("mine.html").read_text().partition('id="classes"')[2]
    assert "star *" in classes and "boat *" not in classes and "cannot be tested" in classes


def test_without_folds_a_class_of_one_patient_has_no_test_image():
    boats_and_fish()
    draw("data/south/star", 20, 10)
    warned_and_run(experiment(BY_PATIENT, use_all_labels=False), "star cannot be tested: it lacks test images")


def test_a_label_of_one_patient_is_no_fault_of_the_model():
    files, truth = draw_findings("data", 60, shares=(0.4, 0.4, 0))
    rows = [(file.name, f"p{n}", *has.astype(int)) for n, (file, has) in enumerate(zip(files, truth, strict=True))]
    rows += [(file.name, "only", 0, 0, 1) for file in draw_findings("data", 6, seed=1, shares=(0, 0, 1))[0]]
    params = {"file": write_csv("data/labels.csv", "path,group,boat,fish,star", rows)}
    data = {"name": "csv", "params": params | {"label_columns": ["boat", "fish", "star"], "roles": {"group": "group"}}}
    result = warned_and_run(LOGISTIC | {"name": "r", "data": data, "rounds": {"versions": 3}}, f"the label {ONE_FOLD}")
    assert sum("star" in text for text in result.verdicts) == 1
    card = "".join(as_markdown.sections(run_document.of_run(result.details, []).sections))
    assert "| star \\* |" in card and "cannot be tested):" in card


def test_a_class_that_is_only_in_the_test_part_is_not_called_never_found():
    rows = [(file, file.parent.name, "test" if n % 3 == 0 else "train") for n, file in enumerate(boats_and_fish())]
    rows += [(file, "star", "test") for file in draw("data/south/star", 20, 4)]
    asked = experiment() | {"data": {"name": "csv", "params": {"file": write_csv("t.csv", "path,label,split", rows)}}}
    asked["rounds"] = {"versions": 2}
    assert "never trained on here: 'star'" in str(quorate.check(asked).warnings)
    said = " ".join(quorate.run(asked, verbose=False).verdicts)
    assert "star cannot be tested: it has test images but no" in said and "never find" not in said


def test_groups_that_are_named_after_the_earlier_run_leave_no_test():
    boats_and_fish(each=6)
    quorate.run(experiment(), name="first", verbose=False)
    warning = "at north, south: the model of start_from has learned from every image or from its group (leave out"
    report = warned_and_run(experiment(BY_PATIENT, start_from="first"), warning).details
    assert next(_result.result(report)) == "Result: the model is trained, but its owners have no test images."
    assert report.change.not_asked == report.not_compared == "the owners that train have no test images"


def test_one_group_per_owner_leaves_no_test():
    for patient, owner in enumerate(("north", "south")):
        for name in ("boat", "fish"):
            draw(f"data/{owner}/{name}", patient, 5)
    warned_and_run(experiment(BY_PATIENT, use_all_labels=False), "at north, south: there are too few images or groups")


def test_an_owner_whose_given_split_has_no_test_is_named():
    rows = [
        (file, file.parent.name, file.parts[1], "test" if n % 3 == 0 and n < 30 else "train")
        for n, file in enumerate(boats_and_fish())
    ]
    data = {"name": "csv", "params": {"file": write_csv("t.csv", "path,label,client,split", rows)}}
    warned_and_run(experiment(use_all_labels=False) | {"data": data}, "at south: the split that the data give has none")


@pytest.mark.parametrize(("policy", "cause"), [({}, "few"), ({"per_class": False}, "unknown")])
def test_a_site_without_test_images_is_named_with_the_cause_if_it_gives_one(tmp_path, policy, cause):
    report = Federation(tmp_path, per_class=1, policy=policy).run().report
    assert report.untested == Untested(owners={"north": cause})
    assert any(text.startswith("no test image, and so no score, at north: ") for text in verdicts(report))


def test_a_run_whose_sites_keep_their_scores_says_so(tmp_path):
    privacy = {"epsilon": 8, "unit": "image"}
    report = (
        Federation(tmp_path)
        .run(privacy=privacy, method={"name": "clipped_logistic"}, evaluate={"noisy_scores": False})
        .report
    )
    assert next(_result.result(report)).endswith("but privacy keeps its scores at the sites.")


def test_a_site_is_warned_of_a_class_of_one_image_and_of_too_few_images_for_privacy(tmp_path):
    site_in(tmp_path)
    assert "test" not in said("check", "site.yaml").partition("Watch out")[2]
    draw("images/flat/star", 0, 1)
    assert f"unless other sites make up for it, the class {ONE_FOLD}" in said("check", "site.yaml")
    site_in(tmp_path / "small", per_class=4, policy={"epsilon": 8})
    assert "may leave no test image at site" in said("check", "small/site.yaml")


def test_a_site_without_test_images_is_not_advised_to_change_the_experiment(tmp_path):
    site_in(tmp_path, per_class=1)
    assert "to set one aside (add images of other patients or groups)" in said("check", "site.yaml")


@pytest.mark.parametrize(
    ("other", "one_fold"),
    [
        (SiteTest(classes=("a",)), ("b",)),
        (SiteTest(classes=("a", "B")), ()),  # it withholds its gaps, and may have the class in any fold
        (SiteTest(classes=("a", "b"), gaps=Gaps(one_fold={"b": 2})), ("b",)),
        (SiteTest(classes=("a", "b"), gaps=Gaps(one_fold={"b": 3})), ()),
        (SiteTest(classes=("a", "b"), gaps=Gaps(without_training=("b",))), ("b",)),
    ],
)
def test_another_site_can_make_up_for_a_class_in_one_fold(other, one_fold):
    own = SiteTest(classes=("a", "b"), gaps=Gaps(one_fold={"b": 2}))
    assert Untested.of([own, other], ("a", "b"), {}) == Untested(one_fold=one_fold)
