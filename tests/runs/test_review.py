"""`quorate review` finds wrong labels, and its corrected table trains."""

import csv
import re
import shutil
import socket
from pathlib import Path

import numpy as np
import pytest
import torch
import yaml
from sklearn.linear_model import Ridge
from sklearn.model_selection import LeaveOneGroupOut, cross_val_predict

import quorate
from quorate import ConfigError, DataError
from quorate.learning.linear import left_out_scores as ridge
from quorate.use.review import suspects
from tests.support.api_experiments import TOY, asked
from tests.support.product import Choices, read_labelled
from tests.support.reading import read_table
from tests.support.site_federation import command, site_in
from tests.support.toys import paint

MOVED = {"flat/amber/001.png": "flat/blue/x.png", "noisy/green/002.png": "noisy/amber/y.png"}
AS_DATA_SET = {"name": "csv", "params": {"file": "found.csv", "columns": {"group": "group"}, "complete_split": True}}


@pytest.fixture(autouse=True)
def images(tmp_path, monkeypatch):
    """Two domains with 60 images, of which two are in the wrong folder."""
    monkeypatch.chdir(tmp_path)
    root = paint(tmp_path / "images", domains=("flat", "noisy"))
    for old, new in MOVED.items():
        (root / old).rename(root / new)
    return root


def review(source, *words):
    done = command("review", source, "--to", "found", *(() if source == "mine.yaml" else ("--backbone", TOY)), *words)
    assert done.exit_code == 0, done.output or done.exception
    with open("found.csv", encoding="utf-8-sig", newline="") as file:
        return list(csv.DictReader(file)), done


def save(rows, delimiter=","):
    with open("found.csv", "w", encoding="utf-8-sig", newline="") as file:
        writer = csv.DictWriter(file, rows[0], delimiter=delimiter)
        writer.writeheader()
        writer.writerows(rows)


def advised(done):
    """The section `data` that the command has printed."""
    return yaml.safe_load(done.stdout[done.stdout.index("  data:") :])["data"]


def described(source):
    found = read_labelled(Path(source), Choices(), Path("cache"))
    images = found.images
    columns = [own for own in (images.domains, images.clients, images.groups, images.parts) if own]
    return {path: (found.labels[i], *(own[i] for own in columns)) for i, path in enumerate(images.paths)}


@pytest.mark.parametrize(("images_", "features"), [(30, 50), (60, 4)])
def test_left_out_scores_are_those_of_models_without_each_group(images_, features, monkeypatch):
    monkeypatch.setattr(ridge, "ROWS", 7)
    random = np.random.default_rng(0)
    x, y = random.normal(size=(images_, features)), np.eye(3)[random.integers(3, size=images_)]
    units = np.r_[np.zeros(9, int), random.integers(1, 15, images_ - 9)]  # one is larger than four features
    basis, spectrum = ridge.principal_parts(torch.tensor(x).float())
    found = y - ridge.left_out_residuals(basis, spectrum + 2, torch.tensor(y), torch.tensor(units)).numpy()
    expected = cross_val_predict(Ridge(2, fit_intercept=False), x, y, groups=units, cv=LeaveOneGroupOut())
    assert found == pytest.approx(expected, abs=1e-4)


def test_a_label_is_learned_and_judged_only_where_it_is_known():
    x, units = torch.randn(200, 5, generator=torch.Generator().manual_seed(0)), torch.arange(200) // 2
    y = (x[:, :3] > 0).to(torch.int8)
    y[60:, 1], y[1:, 2], y[199] = -1, -1, -1
    scores = ridge.left_out_scores(x, y, units)
    assert torch.allclose(scores[:60, 1:2], ridge.left_out_scores(x[:60], y[:60, 1:2], units[:60]))
    found = [suspects.judged(scores.masked_fill(y < 0, value), y, has_several_labels=True) for value in (-5, 5)]
    assert all(map(torch.equal, *found, strict=True)) and not found[0][1][y < 0].any()


def test_no_matrix_grows_with_the_square_of_the_images(monkeypatch):
    sides, eigh, solve = [], torch.linalg.eigh, torch.linalg.solve
    monkeypatch.setattr(torch.linalg, "eigh", lambda a: sides.append(a.shape[-1]) or eigh(a))
    monkeypatch.setattr(torch.linalg, "solve", lambda a, b: sides.append(a.shape[-1]) or solve(a, b))
    x = torch.randn(20_000, 8, generator=torch.Generator().manual_seed(0))
    y = torch.stack([x[:, 0] > 0, x[:, 0] <= 0], dim=1).float()
    scores = ridge.left_out_scores(x, y, torch.arange(20_000).clamp(max=10_000))
    assert max(sides) == 9 and (scores.argmax(dim=1) == y.argmax(dim=1)).float().mean() > 0.98


@pytest.mark.parametrize("source", ["images", "mine.yaml", "site.yaml"])
def test_wrong_labels_come_first_in_the_table_and_on_the_page_and_nothing_leaves(source, tmp_path, monkeypatch):
    Path("mine.yaml").write_text(yaml.safe_dump(asked()))
    site_in(tmp_path)
    monkeypatch.setattr(socket.socket, "connect", lambda *_: pytest.fail("a connection was opened"))
    before = set(tmp_path.iterdir())
    rows, done = review(source, "--pictures", "5")
    first = {(row["path"], row["label"], row["suggestion"]) for row in rows[:2]}
    assert first == {("images/flat/blue/x.png", "blue", "amber"), ("images/noisy/amber/y.png", "amber", "green")}
    assert len(rows) == 60 and "doubts 2 of 60 labels" in done.stdout and not any(r["suggestion"] for r in rows[2:])
    page = Path("found.html").read_text(encoding="utf-8")
    assert re.findall(r">([\w.]+png)</small>", page) == [Path(row["path"]).name for row in rows[:5]]
    assert page.count("data:image/jpeg") == 5 and "http" not in page.replace("http-equiv", "")
    assert {path.name for path in set(tmp_path.iterdir()) - before} == {"found.html", "found.csv", "found.csv.source"}


def test_a_patient_cannot_vouch_for_its_own_wrong_label():
    random = np.random.default_rng(0)
    units, truth = np.repeat(np.arange(40), 6), np.repeat(np.arange(40) % 2, 6)
    x = random.normal(size=(40, 60))[units] + 0.1 * random.normal(size=(240, 60)) + 1.5 * truth[:, None]
    y = torch.eye(2)[np.where(units == 0, 1, truth)]
    by_patient, by_image = (
        ridge.left_out_scores(torch.tensor(x).float(), y, torch.tensor(own))[:6].argmax(dim=1).tolist()
        for own in (units, np.arange(240))
    )
    assert (by_patient, by_image) == (6 * [0], 6 * [1])


@pytest.mark.parametrize("has_several_labels", [False, True])
@pytest.mark.parametrize("deviation", [1, 2])
def test_a_rare_class_is_doubted_no_more_than_a_common_one(deviation, has_several_labels):
    """The means are 3 apart: a fair border errs on 7 % of both, or on 16 % if the rare class varies twice as much."""
    random, is_rare = np.random.default_rng(0), np.arange(10_000) < 500
    x = random.normal(size=(10_000, 5)) * np.where(is_rare, deviation, 1)[:, None] + 3 * np.outer(is_rare, np.eye(5)[0])
    y = torch.tensor(np.c_[is_rare, ~is_rare])
    scores = ridge.left_out_scores(torch.tensor(x).float(), y.float(), torch.arange(10_000))
    doubted = (suspects.judged(scores, y, has_several_labels=has_several_labels)[1] != y).any(dim=1).numpy()
    fair = {1: 0.07, 2: 0.16}[deviation]
    assert doubted[is_rare].mean() == pytest.approx(fair, abs=0.04) and doubted[~is_rare].mean() < fair + 0.04
    assert (scores[:500, 0] < 0.5).float().mean() > 0.5


def doubts_with_a_rare_class(exchanged):
    """Doubts (draws, images). The first 20 images are a class, and the first few exchange labels with the last."""
    random, truth, doubts = np.random.default_rng(0), np.r_[np.zeros(20, int), 1 + np.arange(400) % 4], []
    labels = truth.copy()
    labels[:exchanged], labels[::-1][:exchanged] = truth[::-1][:exchanged], 0
    y = torch.eye(5)[labels]
    for _ in range(20):
        x = torch.tensor(random.normal(size=(420, 100)) + 3.5 * np.eye(100)[truth]).float()
        scores = ridge.left_out_scores(x, y, torch.arange(420))
        doubts.append((suspects.judged(scores, y.bool(), has_several_labels=False)[1] != y).any(dim=1).numpy())
    return np.array(doubts)


def test_a_class_that_is_learned_from_few_images_is_doubted_no_more_than_the_others():
    doubts = doubts_with_a_rare_class(exchanged=0)
    assert doubts[:, :20].mean() <= doubts[:, 20:].mean() < 0.1


@pytest.mark.parametrize("exchanged", [2, 8])
def test_wrong_labels_in_and_out_of_a_rare_class_are_doubted(exchanged):
    doubts = doubts_with_a_rare_class(exchanged)
    assert doubts[:, :exchanged].mean() > 0.75 and doubts[:, -exchanged:].mean() > 0.75


def test_the_largest_classes_a_stray_label_and_an_empty_class_get_no_allowance():
    y = torch.eye(5).bool().repeat_interleave(torch.tensor([100, 100, 25, 1, 0]), dim=0)
    assert suspects.allowances(y).tolist() == pytest.approx([0, 0, 0.2, 0, 0])


def test_the_corrected_table_trains_in_the_way_that_the_command_advises():
    rows, done = review("images")
    save([row | {"label": row["suggestion"] or row["label"]} for row in rows], delimiter=";")
    data = advised(done) | {"params": {"root": "images"}, "partition": {"name": "iid", "params": {"clients": 3}}}
    result = quorate.run(asked(data=data, method="logistic"), verbose=False)
    assert quorate.evaluate(result, "found.csv").accuracy == 1
    assert {Path(mistake.image).name for mistake in quorate.evaluate(result, "images").mistakes} == {"x.png", "y.png"}
    assert quorate.init("found.csv", verbose=False)["data"]["name"] == "csv"


@pytest.mark.parametrize("column", ["label", "labels"])
def test_the_table_is_safe_in_a_spreadsheet_and_keeps_all_that_the_data_say(images, column):
    names = {"amber": "=1+1", "blue": "-ve", "green": "@home" + "|=both" * (column == "labels")}
    shutil.move(images, "=images")
    paths = sorted(Path("=images").rglob("*.png"))
    rows = [
        f"{path},{names[path.parent.name]},+{path.parts[1]},00{i // 2},{('train', 'train', 'test')[i // 2 % 3]}\n"
        for i, path in enumerate(paths)
    ]
    Path("given.csv").write_text(f"path,{column},client,patient,split\n" + "".join(rows))
    found, _ = review("given.csv")
    assert not [cell for row in found for cell in row.values() if re.match(r"\s*[=+\-@]|00", cell)]
    assert {Path(row["path"]).name for row in found[:2]} == {"x.png", "y.png"}
    Path("site.yaml").write_text(yaml.safe_dump({"data": AS_DATA_SET}))
    assert described("site.yaml") == described("given.csv")
    assert "<small" in (page := Path("found.html").read_text(encoding="utf-8")) and "=1+1" in page


@pytest.mark.parametrize("name", ["dog;=1+1", "a; @b;-c", "＝1", 'a;"+b', "1e5;=1"])
def test_no_part_of_a_name_is_a_formula_and_the_table_gives_the_name_back(images, name):
    for domain in ("flat", "noisy"):
        (images / domain / "blue").rename(images / domain / name)
    (images / "flat").rename(images / f"{name}-ward")
    for path in list(images.rglob("*.png")):
        path.rename(path.with_name(f"{name}{path.stem}_{path.parent.name}.png"))
    params = {"root": "images", "layout": ["{owner}/{class}/{group}_*"]}
    Path("given.yaml").write_text(yaml.safe_dump({"data": {"params": params}}))
    _, done = review("given.yaml")
    for separator in ",;":
        rows = csv.reader(Path("found.csv").read_text(encoding="utf-8-sig").splitlines(), delimiter=separator)
        assert not [cell for row in rows for cell in row if re.match(r'[\s"]*[=+\-@＝]', cell)]
    Path("site.yaml").write_text(yaml.safe_dump({"data": AS_DATA_SET}))
    assert described("site.yaml") == described("given.yaml")
    Path("site.yaml").write_text(yaml.safe_dump({"data": advised(done) | {"params": params}}))
    assert described("site.yaml") == described("given.yaml")


@pytest.mark.parametrize("to", ["found", "linked/found"])
def test_the_table_finds_linked_images_also_from_a_linked_folder(images, to):
    (images / "flat").rename("far")
    (images / "flat").symlink_to("../far")
    Path("deep/below").mkdir(parents=True)
    Path("linked").symlink_to("deep/below")
    assert command("review", "images", "--to", to, "--backbone", TOY).exit_code == 0
    listed = read_table(Path(f"{to}.csv").absolute()).paths
    assert {path.resolve() for path in listed} == {path.resolve() for path in described("images")}


def test_a_table_of_release_0_9_reads_the_same():
    """It has a mark only at the start of a name, so a mark in a path belongs to the file."""
    marked = Path("images/flat/amber/a;\u2060=1.png").absolute()
    plain = Path("images/flat/amber/a;=1.png").absolute()
    Path("images/flat/amber/000.png").rename(marked)
    Path("images/flat/blue/000.png").rename(plain)
    rows = ["path,label", f"{marked},\u2060-ve", f"{plain},dog;=1"]
    Path("old.csv").write_text("\r\n".join([*rows, ""]), encoding="utf-8-sig")
    read = read_table(Path("old.csv"))
    assert (tuple(read.paths), read.classes) == ((marked, plain), ("-ve", "dog;=1"))


def test_a_truncated_image_is_left_out_and_a_rare_class_is_named(images):
    (images / "flat" / "<i>").mkdir()
    (images / "flat/green/000.png").rename(images / "flat/<i>/0.png")
    (path := images / "flat/blue/003.png").write_bytes(path.read_bytes()[:100])
    rows, done = review("images")
    assert len(rows) == 59 and "003.png" in done.stderr and "have the label <i>" in done.stderr
    assert "<i>" not in Path("found.html").read_text(encoding="utf-8")


def test_corrections_are_not_overwritten():
    Path("images-review.csv").write_text("mine")
    assert "may hold corrections" in str(command("review", "images", "--backbone", TOY).exception)
    assert Path("images-review.csv").read_text() == "mine"
    assert command("review", "images", "--backbone", TOY, "--force").exit_code == 0
    assert Path("images-review.csv.old").read_text() == "mine"


def test_what_cannot_be_reviewed_is_refused(tmp_path):
    rows = "".join(f"{path},{path.parent.name},p1\n" for path in Path("images").rglob("*.png"))
    Path("one.csv").write_text(f"path,label,patient\n{rows}")
    error = command("review", "one.csv", "--column", "group=patient").exception
    assert isinstance(error, DataError) and "one patient" in str(error)
    site_in(tmp_path, policy={"backbones": ["tiny"]})
    error = command("review", "site.yaml").exception
    assert isinstance(error, ConfigError) and "it allows tiny; name one with --backbone" in str(error)


def test_without_doubts_nobody_is_told_to_change_labels(images):
    assert "next: open the page" in review("images")[1].stdout
    for old, new in MOVED.items():
        (images / new).rename(images / old)
    said = review("images", "--force")[1].stdout
    assert "doubts 0 of" in said and "no label needs a change" in said and "next: open the page" not in said
