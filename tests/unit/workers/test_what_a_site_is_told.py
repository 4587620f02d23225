"""Before anything leaves, a site's owner learns what the sums of `logistic` show, with the site's own count."""

import re
from pathlib import Path
from types import SimpleNamespace

import pytest
from PIL import Image

from quorate.cli import join
from quorate.cli.site_choices import SiteChoices
from quorate.schemas.disclosure import MATRICES, TRAINING, Kind
from quorate.workers.governance import _exposure
from quorate.workers.governance.approvals import experiment_hash
from tests.support.product import Approvals
from tests.support.site_federation import command, site_in
from tests.support.sources import ROOT
from tests.support.toys import experiment

PAGE = ROOT / "docs/privacy.md"
TRUTHS = ("its label", "this site has 18 training images", "masks do not prevent", "privacy per image or patient")


@pytest.fixture(autouse=True)
def _at_the_site(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("quorate.infra.logs.setup", lambda *_, **__: None)  # it would outlast the test
    site_in(tmp_path)  # 3 classes of 10 images, of which 6 train


def words(*typed):
    said = command(*typed)
    assert said.exit_code == 0, said.exception
    return " ".join(said.stdout.split())


def approval(**changes):
    asked = experiment(sites=("north",), **changes)
    Approvals(Path("private")).request("r", asked)
    return words("approve", experiment_hash(asked), "--yes")


def no_choices():
    return SiteChoices(Path("site.yaml"), None, is_sure=False)


def first_screen(capsys):
    join._check_data(None, None, no_choices(), verbose=False)
    return " ".join(capsys.readouterr().out.split())


def write_table(policy="{protection: none}", **columns):
    """A site that reads the images from a table. columns: by role, the cell of each row's number."""
    paths = enumerate(sorted(Path("images").rglob("*.png")))
    rows = [["path", *columns], *([str(path), *(cell(n) for cell in columns.values())] for n, path in paths)]
    Path("table.csv").write_text("".join(",".join(row) + "\n" for row in rows))
    data = {"name": "csv", "params": {"file": "table.csv", "columns": {role: role for role in columns}}}
    Path("site.yaml").write_text(f"data: {data}\npolicy: {policy}\n")


def test_check_and_approve_say_it():
    for told in (words("check", "site.yaml"), approval(method={"name": "logistic"}, use_all_labels=False)):
        assert [truth for truth in TRUTHS if truth not in told] == []
        assert re.search(r"whether (an image|it) was trained on", told)


@pytest.mark.parametrize("allows", [True, False])
def test_approve_lists_only_what_the_policy_allows(tmp_path, allows):
    site_in(tmp_path, policy={"per_class": allows, "share_own_model": allows})
    told = approval()
    assert "With your policy, this can leave the site:" in told and TRAINING.what in told
    assert (MATRICES.what in told, "two linear models" in told) == (allows, allows)


@pytest.mark.parametrize("allows", [True, False])
def test_join_says_that_more_than_the_training_images_can_be_trained_on(tmp_path, capsys, allows):
    site_in(tmp_path, policy={"cross_validation": allows})
    assert ("train on the validation and test images" in first_screen(capsys)) == allows


def test_join_says_it_before_the_invitation_is_used(monkeypatch, capsys):
    monkeypatch.setattr(join.joining, "own_credentials", lambda _: None)
    monkeypatch.setattr(join.joining, "check_connection", lambda _: None)
    monkeypatch.setattr(join.joining, "accept", lambda _: capsys.readouterr().out)
    told = join._accept(SimpleNamespace(site="north", role="site"), None, no_choices(), verbose=False)
    assert [truth for truth in TRUTHS if truth not in " ".join(told.lower().split())] == []


def test_a_full_screen_keeps_each_warning_about_the_budget(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "50")
    first, *_, last = sorted(Path("images").rglob("*.png"))
    Image.open(first).point(lambda level: max(level - 1, 0)).save(last)
    write_table(
        "{epsilon: 3, min_count: 50}\nlook_alikes: distinct", label=lambda n: str(n % 2), group=lambda n: f"p{n // 3}"
    )
    told = first_screen(capsys)
    assert "look alike in 1 set" in told and "epsilon 3 holds for single images" in told
    assert re.search(r"and \d+ more", told)


def test_a_full_screen_keeps_the_warning_that_classes_are_patients(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "50")
    patients = ("Smith", "Jones", "nan")
    write_table("{epsilon: 3}", label=lambda n: patients[n % 3], group=lambda n: patients[n % 3])
    told = first_screen(capsys)
    assert "each class is one patient" in told and "epsilon 3 holds" in told and re.search(r"and \d+ more", told)


@pytest.mark.parametrize(
    ("policy", "when"), [({}, "before any run"), ({"approve": True}, "in a run"), ({"per_class": False}, "in a run")]
)
def test_the_first_screen_says_when_class_names_leave(tmp_path, capsys, policy, when):
    site_in(tmp_path, policy=policy)
    assert f"Class names leave {when}" in first_screen(capsys)


def test_a_site_with_a_budget_is_told_of_no_histogram(tmp_path, capsys):
    site_in(tmp_path, policy={"epsilon": 3})
    told = first_screen(capsys)
    assert [kind for kind in (Kind.HISTOGRAMS, Kind.PER_CLASS, Kind.NOISY) if kind in told] == [Kind.NOISY]
    assert "# - histograms" not in words("check", "site.yaml")


def test_the_first_screen_for_captions_says_what_to_remove_and_names_no_class(capsys):
    write_table(caption=lambda n: f"a photo of thing number {n}")
    told = first_screen(capsys)
    assert "remove names and other secrets" in told and Kind.SCORES in told and "class" not in told.lower()


def test_a_site_learns_what_folds_show_and_how_to_refuse_them(tmp_path):
    logistic, page = {"method": {"name": "logistic"}}, " ".join(PAGE.read_text().split())
    for told in (words("check", "site.yaml"), approval(**logistic)):
        assert "the test images enter the sums too" in told and "cross_validation: false" in told
    assert "this site has 30 training images" in told
    assert "a model chose for labelling" in words("check", "site.yaml", "--verbose")
    assert "test images enter" not in approval(**logistic, use_all_labels=False)
    assert f"from {_exposure.LABELS_READ[5000]} % to {_exposure.LABELS_READ_FROM_FOLDS} % at 5,000 images" in page
    site_in(tmp_path, policy={"cross_validation": False})
    told = words("check", "site.yaml")
    assert "keeps its validation and test images out of the sums" in told and "sums for each fifth" not in told


def test_a_site_is_not_warned_of_what_cannot_happen(tmp_path):
    private = approval(method={"name": "clipped_logistic"}, privacy={"epsilon": 3, "unit": "image"})
    assert "a clipped sum" in private and "epsilon 3 limits" in private and "gave away" not in private
    assert "can reveal something" in approval(method={"name": "fedavg"})
    for policy, reason in (({"epsilon": 3}, "requires privacy per image"), ({"methods": ["gda"]}, "not allow")):
        site_in(tmp_path, policy=policy)
        assert reason in (told := words("check", "site.yaml")) and "gave away" not in told


@pytest.mark.parametrize(
    ("policy", "expected"),
    [
        ({"share_own_model": True}, "loss accuracies rare matrices histograms calibration validation own"),
        ({}, "loss accuracies rare matrices histograms calibration validation"),
        ({"masks": True}, "accuracies rare matrices"),
        ({"min_count": 2}, "loss accuracies rare matrices"),
        ({"per_class": False}, "loss accuracies"),
        ({"epsilon": 3}, ""),
        ({"epsilon": 3, "per_class": False}, ""),
    ],
)
def test_check_lists_only_what_the_policy_lets_leave(tmp_path, policy, expected):
    beginnings = {
        "loss": "the loss",
        "accuracies": "each owner's exact accuracies",
        "rare": "how many test images its rare classes",
        "matrices": "confusion matrices, scores",
        "histograms": "balanced accuracies",
        "calibration": "for calibration",
        "validation": "confusion matrices and histograms",
        "own": "two linear models",
    }
    site_in(tmp_path, policy=policy)
    told = words("check", "site.yaml")
    assert [name for name, text in beginnings.items() if f"# - {text}" in told] == expected.split()
    is_exact = "epsilon" not in policy
    assert ("# - updates," in told, "# - how many images are new" in told) == (is_exact, is_exact)
    assert ("# - updates with noise" in told) != is_exact


def test_approval_does_not_need_the_images(tmp_path):
    (tmp_path / "images").rename(tmp_path / "unmounted")
    assert "masks do not prevent" in approval(method={"name": "logistic"})


@pytest.mark.parametrize(
    ("counts", "told"),
    [
        ([1000], "nearly every image"),
        ([1001], "sum of 2,000"),
        ([2001], "sum of 5,000"),
        ([90_000], "sum of 5,000"),
        ([9000, 40], "smallest owner at this site has 40 "),
    ],
)
def test_the_figure_fits_the_count(counts, told):
    assert told in next(_exposure.of_sums(counts))


def test_the_figures_are_the_measured_ones():
    rows = re.findall(r"(?m)^\| ([\d,]+) \| [\d.]+ \| [\d.]+ \| (\d+) % \| (\d+) % \|$", PAGE.read_text())
    read = {int(images.replace(",", "")): sorted(map(int, shares)) for images, *shares in rows}
    assert {n: shares[-1] for n, shares in read.items() if n > _exposure.CERTAIN_UP_TO} == _exposure.LABELS_READ
    assert read[_exposure.CERTAIN_UP_TO][0] >= 95
