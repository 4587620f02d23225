"""What the commands say about tables of other images, unused tables, and unused corrections."""

import subprocess
import sys
from pathlib import Path

import pytest

from quorate import DataError
from tests.support.api_experiments import TOY
from tests.support.layouts import found, photos, table
from tests.support.product import Choices, read_labelled
from tests.support.site_federation import command


@pytest.fixture(autouse=True)
def _january(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    photos("jan/{i}.png", i=range(40))
    rows = (f"jan/{i}.png,{'cat' if i % 2 else 'dog'},{'train' if i < 30 else 'test'}" for i in range(40))
    table("jan.csv", "path,label,split", *rows)


def notes(source, **choices):
    return "\n".join(read_labelled(Path(source), Choices(**choices), Path("cache").absolute()).notes)


def february():
    return photos("feb/cat/{i}.png", i=range(20)) + photos("feb/dog/{i}.png", i=range(20, 40))


def test_a_table_of_other_files_gives_labels_only_on_request():
    february()
    assert found("feb").experiment.data.name == "folder"
    with pytest.raises(DataError, match=r"jan/0\.png.*--match name"):
        notes("feb", roles={"class": ("label",)})
    assert "column 'label'" in notes("feb", roles={"class": ("label",)}, match="name")


def test_an_experiment_names_its_split_and_the_unused_tables_beside_its_own():
    table("notes.csv", "day,remark", "1,rain")
    found("jan.csv")
    said = notes("e.yaml").splitlines()
    assert "tables that were not used: notes.csv" in said
    assert "split from the column 'split'; the images of all parts are used" in said


def test_the_files_that_macos_and_excel_add_are_no_unused_tables():
    february()
    for name in ("._jan.csv", "~$jan.xlsx"):
        Path(name).write_bytes(b"\0\5")
    assert "tables that were not used: jan.csv" in found("feb").said.splitlines()


def test_init_can_look_for_corrections_without_loading_torch():
    code = "import sys, quorate.use.review.checked; sys.exit('torch' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


def test_init_and_another_review_warn_of_corrections():
    first, *others = february()
    rows = [f"{first},dog,,9,yes", *(f"{path},{path.parent.name},,0," for path in others)]
    table("first.csv", "path,label,suggestion,suspicion,checked", *rows)
    Path("first.html").touch()
    warning = "the review first.csv corrects 1 of these images"
    assert warning in found("feb").said and warning not in found("first.csv").said
    for name in ("second", "first"):
        done = command("review", "feb", "--to", name, "--force", "--backbone", TOY)
        assert done.exit_code == 0, done.exception
        assert (warning in done.output) == (name == "second")


def test_a_second_review_can_correct_a_checked_image_unless_it_has_other_classes():
    first, *others = february()
    rest = [f"{path},{path.parent.name},,0," for path in others]
    reviews = {"old": [f"{first},cat,,9,yes", *rest], "new": [f"{first},dog,,9,yes", *rest]}
    reviews["size"] = [f"{path},big,,0,yes" for path in others]
    for name, rows in reviews.items():
        table(f"{name}.csv", "path,label,suggestion,suspicion,checked", *rows)
        Path(f"{name}.html").touch()
    said = found("old.csv").said
    assert "new.csv corrects 1 of these images; if its labels are newer" in said and "size.csv corrects" not in said


@pytest.mark.parametrize("more", ["", ", tables: {'gone_{split}.csv': {key: file}}"])
def test_links_side_files_and_needless_joins_are_no_unused_tables(more):
    Path("link.csv").symlink_to("jan.csv")
    for i in range(40):
        table(f"jan/{i}.csv", "x,y", "1,2")
    Path("site.yaml").write_text(f"data: {{name: csv, params: {{file: link.csv, root: jan{more}}}}}")
    assert "tables that were not used" not in notes("site.yaml")
