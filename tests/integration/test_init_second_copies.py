"""Downloads that hold their images or tables twice, or tables that only repeat others."""

import shutil
from collections import Counter
from pathlib import Path

import pytest

from quorate import DataError
from quorate.data.reading.join import Join
from quorate.discovery import twins
from quorate.discovery.show.new_experiment import propose
from tests.support.layouts import answered, found, photos, table


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


@pytest.mark.parametrize("copy", ["balanced", "synthetic"])
def test_an_original_is_offered_beside_its_oversampled_copy(copy):
    photos("data/original/{c}/{i}.png", i=range(20))
    shutil.copytree("data/original", f"data/{copy}")
    for i in range(10):
        shutil.copy(f"data/{copy}/cat/{i}.png", f"data/{copy}/cat/{i} - Copy.png")
    result = answered("data")
    assert Counter(result.labels().values()) == {"cat": 20, "dog": 20}
    assert result.paths("excluded folders") == [copy]


def test_a_table_in_a_second_copy_means_the_images_beside_it():
    for owner, count in {"berlin": 20, "paris": 40}.items():
        photos(f"data/{owner}/{{i}}.png", i=range(count))
        table(f"data/{owner}/labels.csv", "id,kind", *(f"{i},{('cat', 'dog')[i % 2]}" for i in range(count)))
        shutil.copytree(f"data/{owner}", f"data/v2/{owner}")
    paths = found("data", "--role", "class=v2/{owner}/labels.csv:kind").images.paths
    assert Counter(path.parts[-3:-1] for path in paths) == {("v2", "berlin"): 20, ("v2", "paris"): 40}


def _lists(folder, tested):
    table(f"data/{folder}/train.csv", "file", "{c}{i}.png", i=sorted(set(range(20)) - set(tested)))
    table(f"data/{folder}/test.csv", "file", "{c}{i}.png", i=tested)


@pytest.mark.parametrize("pattern", ["**/{split}.csv", "new/{split}.csv"])
def test_an_excluded_list_does_not_change_the_split(pattern):
    photos("data/images/{c}/{c}{i}.png", i=range(20))
    _lists("new", [0, 1])
    _lists("old", [5, 6, 7])
    result = found("data", "--exclude", "old", "--role", f"split={pattern}")
    assert sorted(path.stem for path in result.files("test")) == ["cat0", "cat1", "dog0", "dog1"]
    assert ("skip_tables" in Path("e.yaml").read_text()) == ("*" in pattern)


def test_lists_that_are_named_are_read_from_an_excluded_folder():
    photos("data/images/{c}/{c}{i}.png", i=range(20))
    _lists("docs", [0])
    result = found("data", "--exclude", "docs", "--role", "split=docs/{split}.csv")
    assert sorted(path.stem for path in result.files("test")) == ["cat0", "dog0"]


def test_a_join_must_keep_a_table():
    _lists("new", [0])
    with pytest.raises(DataError, match="skip_tables leaves no table"):
        Join(key="file", skip_tables=["new/train.csv", "new/test.csv"]).files(Path("data"), "new/{split}.csv")


def test_only_a_few_tables_of_predictions_are_listed_but_all_can_be_chosen():
    photos("data/images/{c}/{c}{i}.png", i=range(20))
    for model in "abcde":
        table(f"data/{model}.csv", "file,prediction", "{c}{i}.png,{c}_" + model, i=range(20))
    result = found("data")
    assert [model for model in "abcde" if f"\n  in {model}.csv" in result.said] == ["a", "b", "c"]
    assert "e.csv" in result.paths("unused tables")
    assert found("data", "--role", "class=e.csv:prediction").images.classes == ("cat_e", "dog_e")


@pytest.mark.parametrize(("rows", "is_listed"), [(2, False), (5, True)])
def test_a_table_about_hardly_any_image_is_named_but_not_listed(rows, is_listed):
    photos("data/images/{c}/{c}{i}.png", i=range(50))
    table("data/notes.csv", "file,light", "{c}{i}.png,{c}light", i=range(rows))
    result = found("data")
    assert result.paths("unused tables") == ["notes.csv"] and ("\n  in notes.csv" in result.said) == is_listed


@pytest.mark.parametrize("are_copies", [True, False])
def test_a_table_with_the_paths_of_other_pictures_gives_no_groups(are_copies):
    photos("january/{c}/{i}.png", i=range(30))
    if are_copies:
        shutil.copytree("january", "data")
    else:
        photos("data/{c}/{i}.png", i=range(30))
    table("visits.csv", "path,patient", *(f"january/{{c}}/{i}.png,{{c}}{i // 3}" for i in range(30)))
    result = found("data")
    assert len(set(result.images.groups)) == 20 * are_copies
    chosen = found("data", "--role", "group=../visits.csv:patient")
    assert len(set(chosen.images.groups)) == 20


def test_files_with_a_blank_middle_are_no_twins_and_many_twins_are_not_all_read(monkeypatch):
    contents = [*(bytes([n // 2]) * 2000 for n in range(2, 202)), *(bytes([n]) + bytes(1999) for n in range(3))]
    paths = [Path(f"{n}.bmp") for n in range(len(contents))]
    for path, content in zip(paths, contents, strict=True):
        path.write_bytes(content)
    monkeypatch.setattr(twins, "MOST_READ", 100 * 2000)
    same = twins.Twins(paths)
    assert (same.sets, same.unknown) == ([[n, n + 1] for n in range(0, 200, 2)], 0)


def test_a_proposal_has_findings_and_a_line_for_each():
    photos("data/{c}/{i}.png")
    shutil.copy("data/cat/0.png", "data/dog/copy.png")
    proposal = propose(Path("data"), "data", "mine", Path("cache").absolute())
    (finding,) = proposal.findings
    assert finding.kind == "two classes" and finding.line() in proposal.found
