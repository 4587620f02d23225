"""The first `quorate init` shows enough for a second one to settle all roles."""

import re
import shlex
import shutil
import uuid
from collections import Counter
from pathlib import Path

import pytest
from click.testing import CliRunner
from PIL import Image, ImageOps

import quorate
from quorate import ConfigError, DataError
from quorate.cli.init import init
from quorate.data.reading.image_index import ImageIndex
from tests.support.layouts import Found, answered, answers, found, photos, table, texts
from tests.support.product import Choices, read_labelled


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def _with(options: str = "") -> Found:
    return found("data", *shlex.split(options))


def _counts(result: Found) -> Counter:
    return Counter(result.labels().values())


def _stopped() -> tuple[str, str]:
    """What `init` prints when it writes no experiment, and its page."""
    result = CliRunner().invoke(init, ["data"])
    assert isinstance(result.exception, DataError) and not Path("data.yaml").exists()
    assert "look at data.preview.html" in result.stderr
    return result.stderr, Path("data.preview.html").read_text()


def _pictures_of(page: str, field: str) -> dict[str, list[str]]:
    section = page.split(f"<h3><code>{field}</code>")[1].partition("<h3>")[0]
    return {
        name: re.findall('alt="([^"]*)"', rest) for name, rest in re.findall(r"<figcaption>(.*?) <small>(.*)", section)
    }


def test_a_question_shows_what_its_first_answer_would_read() -> None:
    photos("data/{s}/{p}_{c}_{i}.png")
    said, page = _stopped()
    assert "if you add --role class=name:2, init reads:\n120 images" in said
    assert "2 classes: cat (60), dog (60)" in said and "split from folder1" in said
    assert "No YAML file was written" in page and "<code>--role class=name:2</code> (cat, dog)" in page
    assert "<h2>Classes</h2>" in page and "<h2>Closest pairs</h2>" in page


def test_a_doubtful_reading_has_a_page() -> None:
    photos("data/{c}_{s}/{i}.png")
    _, page = _stopped()
    assert "--rename cat_train=cat" in page and "<figcaption>cat_train" in page


def test_without_any_reading_the_page_has_pictures_of_the_fields() -> None:
    photos("data/x_{p}_{i}.png")
    _, page = _stopped()
    shown = {value: [name.split("_")[1] for name in names] for value, names in _pictures_of(page, "name:2").items()}
    assert shown == {str(p): [str(p)] * 3 for p in range(1, 7)}
    assert "6 values with 5 images each" in page and "<h2>Classes</h2>" not in page


def test_names_stay_text_on_the_page_of_a_question() -> None:
    photos("data/<i>{c}{i}.png")
    table("data/t.csv", "file,<u>,<s>", "<i>{c}{i}.png,<q>{c},<q>{i}")
    _, page = _stopped()
    assert "&lt;q&gt;4" in page and not re.search("<[iusq]>", page)


def test_python_writes_the_page_of_a_question_if_it_is_wanted() -> None:
    photos("data/{p}_{c}_{i}.png")
    with pytest.raises(DataError, match="which field has the classes"):
        quorate.init("data", html="page.html")
    assert "How should Quorate read data?" in Path("page.html").read_text()


def test_enter_keeps_the_classes_that_were_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    photos("data/{p}_{c}_{i}.png")
    monkeypatch.setattr("quorate.cli.choosing.is_terminal", lambda: True)
    result = CliRunner().invoke(init, ["data"], input="3\n\n\nname:1\n\n", catch_exceptions=False)
    assert "in a script: --role class=name:2 --role group=name:1" in result.stderr
    assert "60 images in 6 groups" in result.stdout


def test_the_question_stays_if_its_page_cannot_be_written() -> None:
    photos("data/{p}_{c}_{i}.png")
    Path("e.preview.html").mkdir()
    with pytest.raises(DataError, match="which field has the classes"):
        _with()


def test_each_way_to_name_the_files_is_shown_and_the_first_number_is_a_field() -> None:
    photos("data/{n} back {i} a.png", n=(10, 50))
    photos("data/note_{n}_{i}.png", n=(10, 50))
    result = _with("--role class=name:number1 --role owner=name:word1")
    assert _counts(result) == {"10": 10, "50": 10} and set(result.images.clients) == {"back", "note"}
    assert re.search(r"such as \d+ back \d a.png\n +or note_", result.said)
    assert re.search("name:number1 +class", result.said)


@pytest.mark.parametrize("order", [1, -1])
def test_patterns_rename_classes_and_the_longest_wins(order: int) -> None:
    photos("data/{p}{kind}/{i}.png", p=("01", "02", "03"), kind=("", "_forg"))
    renames = ["--rename *=genuine", "--rename *_FORG=forged", "--rename 03=odd"][::order]
    result = _with(" ".join([*renames, "--role class=folder1"]))
    assert _counts(result) == {"forged": 15, "genuine": 10, "odd": 5}
    assert all(("_forg" in path.parent.name) == (name == "forged") for path, name in result.labels().items())


def test_a_class_with_a_star_is_no_pattern_and_a_pattern_must_fit() -> None:
    photos("data/{i}{n}.png", n=range(3))
    table("data/t.csv", "path,label", "{i}0.png,A*", "{i}1.png,A", "{i}2.png,B")
    assert _counts(_with("--rename A*=top")) == {"top": 5, "A": 5, "B": 5}
    assert "unused pattern" in _with("--rename C*=low").warnings
    with pytest.raises(ConfigError, match="'B' is one of the new names, and also fits"):
        _with("--rename *A=B --rename B*=C")


def test_evaluate_renames_by_patterns_too() -> None:
    photos("data/{c}/{i}.png", c=("big cat", "small cat", "dog"))
    choices = Choices(classes={"*cat": "cat", "*": "other"})
    images = read_labelled(Path("data").absolute(), choices, Path("cache"), ("cat", "other")).images
    assert dict(zip(images.classes, images.class_counts(), strict=True)) == {"cat": 10, "other": 5}


def test_copies_across_the_split_and_in_two_classes_are_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    photos("data/{s}/{c}/{i}.bmp")
    assert not _with().warnings
    shutil.copy("data/train/cat/0.bmp", "data/test/cat/a.bmp")
    shutil.copy("data/train/cat/1.bmp", "data/test/cat/b.bmp")
    shutil.copy("data/train/cat/2.bmp", "data/train/dog/c.bmp")
    Path("data/test/cat/d.bmp").write_bytes(Path("data/train/cat/3.bmp").read_bytes()[:-3] + b"new")
    result = _with()
    assert result.paths("tested copies") == ["test/cat/a.bmp", "test/cat/b.bmp"]
    assert "tested copies" not in result.following("tested copies").kinds
    assert result.paths("two classes") == ["train/cat/2.bmp", "train/dog/c.bmp"]
    monkeypatch.setattr("quorate.discovery.twins.MOST_READ", 7000)  # two files
    assert "at least 1 " in _with().finding("tested copies").text


def test_a_second_copy_is_asked_about_or_named() -> None:
    photos("data/first/{c}/{i}.png", i=range(10))
    shutil.copytree("data/first", "data/second")
    assert len(answered("data").images) == 20
    assert "copies" in _with("--role class=folder2").warnings
    assert len(_with("--role class=folder2 --role owner=folder1").images) == 40
    shutil.move("data/second/cat/0.png", "data/second/dog/moved.png")
    assert len(_with("--role class=folder2").images) == 40


def test_owners_with_the_same_uneven_counts_may_be_copies() -> None:
    photos("data/{o}/{c}/{i}.png", i=range(20))
    assert not _with().warnings
    photos("data/{o}/cat/x{i}.png")
    assert _with().warnings == {"same counts"}


def test_parts_with_longer_names_are_no_classes() -> None:
    photos("data/train_34x94/{c}-{i}.png")
    photos("data/test/test-{i}.png")
    assert "part as class" in answers()[0].warnings


def test_a_pattern_spares_the_new_names_and_missing_values() -> None:
    photos("data/{c}/{i}.png", c=("a_bad", "a_ok", "Defect", "NA"))
    result = _with("--rename *_bad=defect --rename *=good --keep NA")
    assert _counts(result) == {"defect": 10, "good": 5, "NA": 5}
    assert "renamed to defect: Defect, a_bad\nrenamed to good: a_ok\n" in result.said


def test_a_table_that_fits_two_folders_says_so_before_it_is_chosen() -> None:
    photos("data/{folder}/x{i}.png", folder=("large", "small"), i=range(12))
    photos("data/new/y{i}.png", i=range(24))
    texts("data/t.csv", "file,kind\n" + "".join(f"x{i}.png,{'ab'[i % 2]}\n" for i in range(12)))
    result = _with()
    assert "--role class=kind" in result.finding("other classes").option
    assert "--layout 'large/*' --match name or --layout 'small/*' --match name" in result.said
    assert _counts(_with("--role class=kind --layout large/*")) == {"a": 6, "b": 6}


def test_a_row_that_labels_a_namesake_outside_its_folder_warns() -> None:
    photos("data/berlin/p{p}/x{i}.png", p=range(1, 7))
    photos("data/paris/p{p}/y{i}.png", p=(1, 7, 8))
    texts("data/berlin/t.csv", "patient,grade\n" + "".join(f"p{p},{'ab'[p % 2]}\n" for p in range(1, 8)))
    assert "rows for two folders" in _with("--role class=grade").warnings


def test_advice_names_options_instead_of_keys() -> None:
    photos("data/p{p}/x{i}.png")
    assert "--rename OLD=NEW names them" in _with("--role class=folder1").said
    rows = "".join(f"p{p},{('bénin', 'malin')[p % 2]}\n" for p in range(1, 7))
    Path("data/t.csv").write_text("patient,grade\n" + rows, encoding="cp1252")
    with pytest.raises((ConfigError, DataError), match="--encoding cp1252"):
        _with("--role class=grade")


def test_the_cells_of_a_table_of_features_are_not_looked_up(monkeypatch: pytest.MonkeyPatch) -> None:
    photos("data/{c}/{i}.png")
    rows = (",".join(f"0.{row:04}{column:03}1" for column in range(30)) for row in range(1000))
    texts("data/features.csv", "\n".join([",".join(f"X{column}" for column in range(30)), *rows]))
    asked, candidates = [], ImageIndex.candidates
    monkeypatch.setattr(ImageIndex, "candidates", lambda *given: asked.append(given) or candidates(*given))
    assert len(_with().images) == 10 and len(asked) < 10_000


def test_the_columns_of_all_owners_are_read_together() -> None:
    photos("data/{o}/{o}{n}{i}.png", n="ab")
    table("data/berlin/t.csv", "file,brick,wood", "berlina{i}.png,1,0", "berlinb{i}.png,0,1")
    table("data/paris/t.csv", "file,metal,brick", "parisa{i}.png,1,0", "parisb{i}.png,0,1")
    assert _counts(_with()) == {"brick": 10, "wood": 5, "metal": 5}
    assert _counts(_with("--role class=metal")) == {"0": 5, "1": 5}
    assert Counter(_with("--role class=wood+metal").images.texts) == {(): 10, ("wood",): 5, ("metal",): 5}


def test_pieces_of_random_ids_are_no_fields() -> None:
    photos("data/{c}/{id}.png", id=[uuid.uuid5(uuid.NAMESPACE_OID, str(n)) for n in range(20)])
    assert not re.search(r"(?m)^    name:([2-4]|number1|word1) ", _with().said)


def test_an_owner_that_is_named_like_a_test_is_offered_as_one() -> None:
    photos("data/{o}/{c}/{i}.png", o=("cells", "test_second_lab"))
    assert {path.parts[-3] for path in _with().following("test folder").files("test")} == {"test_second_lab"}


def test_owners_are_not_dropped_in_silence() -> None:
    photos("data/{o}/train/{c}/{i}.png", i=range(10))
    photos("data/{o}/test/{c}_{i}.png")
    options = "--role class=folder3 --role class=name:1 --role split=folder2"
    assert _with(options).finding("lost role").role == "owner"
    assert Counter(_with(f"{options} --role owner=folder1").images.clients) == {"berlin": 30, "paris": 30}


def test_a_chosen_class_may_lie_outside_the_preselected_folder() -> None:
    photos("data/sick/{s}/{kind}/{i}.png", kind=("rust", "miner"))
    photos("data/healthy/{i}.png")
    assert _counts(_with("--role class=folder1")) == {"sick": 20, "healthy": 5}


def test_a_table_without_a_role_no_longer_limits_the_images() -> None:
    photos("data/{c}/{s}{i}.png", s=("train", "test", "new"), i=range(2))
    photos("data/{c}/{s}{i}.png", i=range(12))
    table("data/t.csv", "path,label,split", "{c}/{s}{i}.png,{c},{s}", i=range(12))
    kept = _with("--role class=folder1")
    assert (len(kept.images), len(kept.following("no row").images)) == (48, 52)


def test_the_name_of_an_original_is_a_field_behind_any_prefix() -> None:
    photos("data/{c}/{prefix}{c}_{p}_{i}.png", prefix=("", "flip_", "turn_90_"))
    assert re.search(r"name:-3\.\.-1 +60 values", _with().said)
    assert len(set(_with("--role group=name:-3..-1").images.groups)) == 60


def test_a_few_mirrored_copies_across_the_split_are_pointed_out() -> None:
    photos("data/{s}/{c}/{s}{i}.png")
    for i in range(3):
        ImageOps.mirror(Image.open(f"data/train/cat/train{i}.png")).save(f"data/test/cat/x{i}.png")
    assert "same shapes" in _with().warnings


def test_a_chosen_class_at_another_depth_is_read_but_illustrations_are_not() -> None:
    photos("data/kind{n}/images/{i}.png", n="abcdefghijklmnopqrstuvwxyzäöü")
    photos("data/flat/{i}.png")
    photos("data/docs/plot.png")
    counts = _counts(_with("--role class=folder1"))
    assert len(counts) == 30 and counts["flat"] == 5


def test_a_chosen_class_outside_the_split_is_named() -> None:
    photos("data/{s}/{c}/{i}.png")
    photos("data/bird/{i}.png")
    assert _counts(_with("--role class=folder-1").following("lost classes"))["bird"] == 5


def test_the_only_folder_beside_train_is_offered_as_the_test() -> None:
    photos("data/{s}/{c}/{i}.png", s=("train", "validate"))
    assert {path.parts[-3] for path in _with().following("test folder").files("test")} == {"validate"}


def test_folders_that_are_added_for_a_chosen_class_are_warned_of() -> None:
    photos("data/kind{c}/images/{i}.png", c="abcdefghijklmnopqrstuvwxyz", i=range(6))
    photos("data/docs/v1/img/{i}.png")
    assert "other depth" in _with("--role class=folder1").warnings
    assert "docs" not in _counts(_with("--role class=folder1 --exclude docs"))


def test_a_rare_class_that_is_not_read_is_warned_of_and_the_cure_keeps_the_owners() -> None:
    photos("data/{o}/{s}/{c}/{i}.png", i=range(20))
    photos("data/berlin/bird/{i}.png")
    result = _with("--role class=folder-1").following("lost classes")
    assert _counts(result)["bird"] == 5 and set(result.owners.clients) == {"berlin", "paris"}


def test_no_test_is_advised_on_a_further_folder_for_training() -> None:
    photos("data/{s}/{c}/{i}.png", s=["train", "train_aug"], i=range(20))
    assert "test folder" not in _with("--role class=folder2").kinds


def test_an_exact_name_is_an_exception_from_a_pattern() -> None:
    photos("data/{c}_tumor/{i}.png", c=["no", "glioma", "pituitary"], i=range(20))
    assert _counts(_with("--rename no_tumor=no_tumor --rename *_tumor=tumor")) == {"no_tumor": 20, "tumor": 40}


@pytest.mark.parametrize("options", ["", "--role owner=folder1"])
def test_owners_in_another_script_are_shown_with_both_names(options: str) -> None:
    photos("data/{o}/{c}/{i}.png", o=["北京", "上海"])
    result = _with(options)
    for name, owner in result.owners.for_display(result.experiment.data).clients.items():
        assert f"{name} is {owner.images.paths[0].parts[-3]}" in result.said


def test_without_any_reading_the_unused_tables_are_named() -> None:
    photos("data/x_{p}_{i}.png")
    table("data/patients.csv", "name,label", "smith,cat")
    assert "data/patients.csv" in _stopped()[0]
