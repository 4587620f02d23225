"""Any table or list that can be joined to the images has fields, and any mix of fields can have the roles."""

import json
import shlex
from pathlib import Path

import pytest
from pydantic import ValidationError

from quorate import ConfigError, DataError
from quorate.data.datasets.folder import Folder
from quorate.use.scoring.columns import _texts
from tests.support.layouts import Found, answered, answers, expand, few_pictures, found, photos, table, texts
from tests.support.product import Choices, read_labelled

__all__ = ["few_pictures"]

PETS = ("cat", "dog")
TRUTH = {f"x{n}.png": PETS[n % 3 == 0] for n in range(12)}


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def _with(options: str) -> Found:
    return found("data", *shlex.split(options))


def _labels(result: Found) -> dict[str, str]:
    return {path.relative_to(Path("data").absolute()).as_posix(): name for path, name in result.labels().items()}


def _tested(result: Found) -> set[str]:
    return {path.stem for path in result.files("test")}


def _lines(template: str) -> str:
    return "".join(template.format(name=name, pet=pet, n=n) + "\n" for n, (name, pet) in enumerate(TRUTH.items()))


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("l.json", json.dumps(TRUTH)),
        ("l.json", json.dumps({name: {"is": pet} for name, pet in TRUTH.items()})),
        ("l.json", json.dumps({pet: [name for name in TRUTH if TRUTH[name] == pet] for pet in PETS})),
        ("l.json", json.dumps({"v": 1, "files": [{"f": name, "is": {"a": [pet]}} for name, pet in TRUTH.items()]})),
        ("l.json", json.dumps({"labels": list(TRUTH.items())})),
        ("l.jsonl", _lines('{{"f": "{name}", "is": "{pet}"}}')),
        ("l.txt", _lines("{pet} {name}")),
        ("l.txt", _lines("{name}|{pet}")),
        ("l.txt", _lines("{pet}")),
        ("l.csv", "kind\n" + _lines("{pet}")),
        ("l.csv", "Exported,2024\nid,kind,age\n" + _lines("{n},{pet},7")),
        ("l.csv", "Our pets;\n\nid;kind\n" + _lines("00{n};{pet}")),
    ],
    ids=lambda text: text[:20],
)
def test_labels_in_other_forms_are_offered_and_read(file: str, text: str) -> None:
    photos("data/{name}", name=TRUTH)
    texts(f"data/{file}", text)
    assert _labels(answers()[0]) == TRUTH


def test_rows_may_name_their_images_with_another_extension() -> None:
    photos("data/{name}", name=TRUTH)
    texts("data/l.csv", "scan,kind\n" + _lines("x{n}.dcm,{pet}"))
    assert _labels(found("data")) == TRUTH


def test_a_table_of_patients_gives_each_of_their_images_its_roles() -> None:
    photos("data/patient_0{p}/{i}.png", i="ab", p=range(1, 8))
    table("data/p.csv", "who,grade,clinic,age", *(f"Patient-{p},{PETS[p % 2]},c{p // 4},{p}0" for p in range(1, 7)))
    result = _with("--role class=grade --role owner=clinic --role group=folder1")
    assert _labels(result) == {f"patient_0{p}/{i}.png": PETS[p % 2] for p in range(1, 7) for i in "ab"}
    assert {path.parent.name[-1] for path in result.owners.clients["c1"].images.paths} == set("456")
    assert "in p.csv, who is folder1" in result.said and result.paths("no class") == expand(
        "patient_07/{i}.png", i="ab"
    )
    labelled = read_labelled(Path("e.yaml"), Choices(), Path("cache"))
    assert _texts("age", labelled) == [f"{path.parent.name[-1]}0" for path in labelled.images.paths]


def test_lists_may_refer_to_the_ids_in_other_lists() -> None:
    photos("data/{name}", name=TRUTH)
    texts("data/images.txt", _lines("10{n} {name}"))
    table("data/labels.txt", "", *(f"10{n} {PETS.index(pet)}" for n, pet in enumerate(TRUTH.values())))
    table("data/names.txt", "", *PETS)
    table("data/use.txt", "", *(f"10{n} {'yes' if n < 8 else 'no'}" for n in range(12)))
    result = _with("--role class=names.txt:column1 --role train=use.txt:column2=yes")
    assert (_labels(result), _tested(result)) == (TRUTH, {"x8", "x9", "x10", "x11"})


def test_numbered_rows_mean_only_the_images_beside_them() -> None:
    photos("data/{s}/{i}.png", s=["train", "val", "test"], i=range(6))
    table("data/train/labels.txt", "", *PETS * 3)
    table("data/val/labels.txt", "", *PETS[::-1] * 3)
    parts = {"train": 0, "val": 1}
    truth = {f"{part}/{i}.png": PETS[(i + shift) % 2] for part, shift in parts.items() for i in range(6)}
    assert _labels(_with("--role class=column1")) == truth


@pytest.mark.parametrize(("ending", "header", "row"), [("txt", "", "{c}{i}"), ("csv", "n,file", "{c},{c}{i}.png")])
def test_a_split_beside_the_table_of_labels_is_offered(ending: str, header: str, row: str) -> None:
    photos("data/img/{c}{i}.png")
    table("data/all.csv", "file,label", "{c}{i}.png,my {c}")
    table(f"data/train.{ending}", header, row, i=range(4))
    table(f"data/test.{ending}", header, row, i=[4])
    result = found("data").following("unused split")
    assert (result.images.classes, _tested(result)) == (("my cat", "my dog"), {"cat4", "dog4"})


@pytest.mark.parametrize("row", ["z{i}.png", "z{i}.png 0"])
def test_a_test_list_without_labels_does_not_drop_the_other_lists(row: str) -> None:
    photos("data/{a}{i}.png", a="vwxyz")
    table("data/train.txt", "", "v{i}.png 0", "w{i}.png 1")
    table("data/val.txt", "", "x{i}.png 0", "y{i}.png 1")
    table("data/test.txt", "", row)
    result = _with("--role class=column2")
    assert (len(result.images), _tested(result)) == (20, set(expand("{a}{i}", a="xy")))


def test_an_image_in_two_lists_is_not_trained_on() -> None:
    photos("data/{c}/{c}{i}.png")
    table("data/train.txt", "", "{c}/{c}{i}.png")
    table("data/test.txt", "", "{c}/{c}4.png", "bird/cat0.png")
    result = _with("--role split={split}.txt")
    assert _tested(result) == {"cat4", "dog4"} and len(result.paths("several parts")) == 2


@pytest.mark.parametrize("role", ["test=folder1=*Probe", "train=folder1=catA,dogA", "test=held.txt", "test=fold=2"])
def test_any_values_can_be_the_test(role: str) -> None:
    photos("data/{c}{k}/{c}_{k}{i}.png", k=["A", "Probe"])
    table("data/held.txt", "", "{c}_Probe{i}")
    table("data/folds.csv", "file,fold,x", "{c}_A{i},1,{i}", "{c}_Probe{i},2.0,{i}")
    result = _with(f"--role class=name:1 --role {role}")
    assert (len(result.images), _tested(result)) == (20, set(expand("{c}_Probe{i}")))


def test_the_first_field_that_an_image_has_gives_its_class() -> None:
    photos("data/train/{c}/{c}{i}.png")
    photos("data/test/{name}", name=TRUTH)
    texts("data/answers.csv", "file,kind\n" + _lines("{name},{pet}"))
    result = _with("--role class=kind --role class=folder2 --role split=folder1")
    assert (result.images.class_counts().tolist(), len(result.files("test"))) == ([5 + 8, 5 + 4], 12)


def test_marks_in_columns_and_characters_of_names_are_fields() -> None:
    photos("data/V0{p}H{k}01.png", k="EO")
    table("data/l.csv", "file,sick,well", "V0{p}HE01,X,", "V0{p}HO01,,x")
    result = _with("--role class=sick+well --role group=name:chars1..3")
    assert {(path[4], name) for path, name in _labels(result).items()} == {("E", "sick"), ("O", "well")}
    assert len(set(result.images.groups)) == 6


def test_owners_that_only_repeat_the_chosen_classes_are_dropped() -> None:
    for number, pet in enumerate(PETS):
        photos(f"data/{number}/{{p}}/{pet}-{{i}}.png")
    assert not found("data").has_simulated_owners and _with("--role class=name:1").has_simulated_owners
    assert _with("--role class=0/name:2").has_simulated_owners  # a single one is left


def test_the_list_of_folders_shows_what_is_not_read() -> None:
    photos("data/more/{c}/{p}{i}.png")
    photos("data/{c}/{i}.png")
    said = found("data").said
    assert "  more/: 60 images, all read" in said and "  cat/: 5 images, none read, such as 2.png" in said
    assert "folders;" not in _with("--exclude more").said


def test_a_name_without_its_number_is_listed_and_rows_of_measurements_are_not() -> None:
    photos("data/{o}/{k}_{o}_{i}.png", k=["red_fox", "grey_sea_gull"], o=["a"])
    table("data/l.csv", "file,label,m1,m2,m3,m4", "{k}_a_{i},{k}" + ",0.{i}1" * 4, k=["red_fox", "grey_sea_gull"])
    fields = found("data").said.partition("fields;")[2]
    assert "name:1..-2" in fields and "m1" not in fields


def test_a_column_of_words_beside_columns_with_0_and_1_is_offered() -> None:
    photos("data/{name}", name=TRUTH)
    table("data/l.csv", "file,kind,dark,wet", *(f"{k},{TRUTH[k]},{n % 2},{n // 6}" for n, k in enumerate(TRUTH)))
    assert _labels(found("data").following("other classes")) == TRUTH


@pytest.mark.parametrize(
    ("options", "error", "says"),
    [
        ("--role test=folder1", ConfigError, "needs some values of that field .write --role test=folder1=paris"),
        ("--role test=folder1=rome", DataError, "folder1 has no value 'rome' .it has berlin, paris"),
        ("--role test=folder1=paris --role split=folder1", ConfigError, "replaces the role split"),
        ("--role split={split}.txt", DataError, "no file matches"),
        ("--role class=cut.json:value", DataError, "cannot read .*cut.json as JSON"),
        ("--role class=deep.json:value", DataError, "cannot read .*deep.json as JSON"),
        ("--role class=wide.json:value", DataError, "more than 200 columns"),
    ],
)
def test_a_wrong_choice_is_one_line(options: str, error: type, says: str) -> None:
    photos("data/{o}/{c}/{i}.png")
    texts("data/cut.json", json.dumps(TRUTH)[:-9])
    texts("data/deep.json", "[" * 100_000)
    texts("data/wide.json", json.dumps([{n: 1} for n in range(201)]))
    with pytest.raises(error, match=says):
        _with(options)


@pytest.mark.parametrize(
    ("tables", "says"),
    [
        ({}, "is no field"),
        ({"a.csv": {}}, "either `key` or `rows_from`"),
        ({"a.csv": {"rows_from": 0}}, "`matches` must name"),
        ({"a.csv": {"key": "id", "matches": "a.csv:x"}}, "joined to itself"),
    ],
)
def test_wrong_tables_in_an_experiment_are_refused(tables: dict, says: str) -> None:
    with pytest.raises(ValidationError, match=says):
        Folder.Params(root="data", roles={"class": "a.csv:x"}, tables=tables)


def test_a_run_leaves_out_rows_that_disagree_and_refuses_shifted_cells() -> None:
    photos("data/{name}", name=TRUTH)
    data = Folder(Folder.Params(root="data", roles={"class": "l.csv:kind"}, tables={"l.csv": {"key": "file"}}))
    texts("data/l.csv", "file,kind\nx1.png,dog\n" + _lines("{name},{pet}"))
    assert "left out (its rows differ in the class): x1.png" in data.images(Path()).notes
    texts("data/l.csv", "file,kind\nx1.png,big,dog\n")
    with pytest.raises(DataError, match="row 2: 3 cells for 2 columns"):
        data.images(Path())


@pytest.mark.parametrize("options", ["", "--role class=ant+cat+dog"])
def test_all_tables_of_a_split_decide_on_the_classes_and_on_several_labels(options: str) -> None:
    photos("data/{s}/{k}{i}.png", k="ab")
    table("data/test/_classes.csv", "filename,cat,dog", "a{i}.png,1,0", "b{i}.png,0,1")
    table("data/train/_classes.csv", "filename,ant,cat,dog", "a{i}.png,1,1,0", "b{i}.png,0,0,1")
    result = _with(options)
    assert (result.images.class_counts().tolist(), len(result.files("test"))) == ([5, 10, 10], 10)
    assert result.images.unknown.count(("ant",)) == 10


def test_several_labels_in_one_table_of_a_split_count_for_all() -> None:
    photos("data/{k}{i}.png", k="abcd")
    table("data/test.csv", "file,finding", "a{i}.png,cat", "b{i}.png,dog")
    table("data/train.csv", "file,finding", "c{i}.png,cat|dog", "d{i}.png,dog")
    assert found("data").images.class_counts().tolist() == [10, 15]


def test_an_image_in_the_tables_of_two_parts_is_not_trained_on() -> None:
    photos("data/{c}/{i}.png")
    table("data/train.csv", "file,label", "{c}/{i}.png,{c}")
    table("data/val.csv", "file,label", "{c}/4.png,{c}")
    result = found("data")
    assert (len(result.images), _tested(result)) == (10, {"4"}) and len(result.paths("several parts")) == 2


def test_a_rare_value_of_a_field_is_shown() -> None:
    photos("data/{o}/{c}_{i}.png")
    photos("data/paris/cta_1.png")
    assert "      rare: cta (1)" in found("data").said


def test_the_index_of_pandas_is_not_the_id() -> None:
    photos("data/{name}", name=TRUTH)
    table("data/l.csv", ",id,kind", *(f"{row},{11 - row},{TRUTH[f'x{11 - row}.png']}" for row in range(12)))
    assert _labels(_with("--role class=kind")) == TRUTH


@pytest.mark.parametrize("options", ["", "--role test=split=test"])
def test_a_column_tells_images_with_one_name_apart(options: str) -> None:
    photos("data/{s}/{i}.png", s=["Training", "Test"], i=range(6))
    table(
        "data/l.csv",
        "file,label,split",
        *(f"{i}.png,{PETS[i % 2]},train\n{i}.png,{PETS[i // 3]},test" for i in range(6)),
    )
    result = _with(options)
    truth = {f"Training/{i}.png": PETS[i % 2] for i in range(6)} | {f"Test/{i}.png": PETS[i // 3] for i in range(6)}
    assert _labels(result) == truth and {path.parent.name for path in result.files("test")} == {"Test"}


def test_a_sign_counts_and_a_value_can_be_left_out() -> None:
    photos("data/{k}{i}.png", k="abc")
    table("data/l.csv", "file,label", "a{i}.png,-1", "b{i}.png,1", "c{i}.png,N/A")
    result = _with("--role skip=label=N/A")
    assert result.images.classes == ("-1", "1") and result.paths("label=N/A") == expand("c{i}.png")


def test_a_label_in_a_list_may_have_spaces() -> None:
    photos("data/{k}{i}.png", k="ab")
    table("data/l.txt", "", "a{i} Spitfire", "b{i} Cessna 172")
    assert _with("--role class=column2").images.classes == ("Cessna 172", "Spitfire")


def test_tables_that_were_taken_for_owners_can_be_the_split() -> None:
    photos("data/{k}/{p}.png", k=["treino", "teste"])
    for name in ("treino", "teste"):
        table(f"data/{name}.csv", "file,label", "{a}.png,cat", "{b}.png,dog", a=[1, 2, 3], b=[4, 5, 6])
    result = _with("--role test=folder1=teste")
    assert result.has_simulated_owners and [path.parent.name for path in result.files("test")] == ["teste"] * 6


def test_an_empty_line_does_not_shift_labels_that_count_by_their_order() -> None:
    photos("data/{name}", name=TRUTH)
    texts("data/l.txt", _lines("{pet}").replace("\n", "\n\n", 1))
    with pytest.raises(DataError, match="row 2 is empty"):
        found("data")


def test_a_short_list_of_patients_counts_in_every_folder_whatever_its_name() -> None:
    photos("data/{s}/{c}/{s}{c}{p}/{i}.png", i="ab")
    table("data/new_test.txt", "", "{s}{c}1")
    tested = _with("--role class=folder2 --role test=new_test.txt").files("test")
    assert {path.parent.name for path in tested} == set(expand("{s}{c}1"))


@pytest.mark.parametrize("options", ["class=all.csv:grade", "class=berlin.csv:grade --role class=paris.csv:grade"])
def test_ids_may_begin_anew_at_each_owner(options: str) -> None:
    photos("data/{o}/P{p}/{i}.png", i="ab")
    table("data/all.csv", "site,id,grade", "{o},P{p},{o}{p}")
    for city in ("berlin", "paris"):
        table(f"data/{city}.csv", "id,grade", f"P{{p}},{city}{{p}}")
    truth = dict(zip(expand("{o}/P{p}/{i}.png", i="ab"), expand("{o}{p}{i}", i=["", ""]), strict=True))
    assert _labels(_with(f"--role {options}")) == truth


def test_the_grades_of_patients_do_not_name_their_numbered_images() -> None:
    photos("data/P{p}/{i}.png")
    table("data/p.csv", "id,grade", *(f"P{p},{p % 3}" for p in range(1, 7)))
    assert _labels(_with("--role class=grade")) == {path: str(int(path[1]) % 3) for path in expand("P{p}/{i}.png")}


def test_lists_may_begin_with_a_remark_and_ambiguous_rows_are_warned_of() -> None:
    photos("data/{c}/{i}.png")
    table("data/train.txt", "", "{c}/{i}.png", i=range(3))
    table("data/test.txt", "# held", "{c}/3.png", "4.png")
    result = _with("--role split={split}.txt")
    assert _tested(result) == {"3"} and "ambiguous rows" in result.warnings


def test_folders_of_groups_count_as_they_are_spelled() -> None:
    photos("data/{c}/{g}/{i}.png", g=["1.1", "1.01", "A+", "A-"], i="a")
    assert len(set(_with("--role class=folder1 --role group=folder2").images.groups)) == 4


def test_a_large_file_is_joined_only_if_it_is_named() -> None:
    photos("data/{name}", name=TRUTH)
    texts("data/l.json", json.dumps(TRUTH) + " " * 600_000)
    with pytest.raises(ConfigError, match="there is no field"):
        _with("--role class=value")
    assert _labels(_with("--role class=l.json:value")) == TRUTH


def test_test_images_with_their_classes_in_their_names_have_their_own_fields() -> None:
    photos("data/train/{c}/{p}_{i}.png", i=range(3))
    photos("data/test/{c}_{p}_{i}.png", p=[6, 7], i=range(3))
    words = ("data", "--role", "class=train/folder2", "--role", "class=test/name:1", "--role", "split=folder1")
    result = found(*words, "--role", "group=train/name:1", "--role", "group=test/name:2")
    assert (result.images.class_counts().tolist(), set(result.images.groups)) == ([24, 24], set("1234567"))
    assert f"val ({len(result.files('val'))}), test (12)" in result.said


def test_a_folder_test_beside_the_classes_is_warned_of() -> None:
    photos("data/set/{c}/{p}{i}.png")
    photos("data/set/test/{c}/{i}.png")
    assert [path.parts[-3] for path in found("data").following("test folder").files("test")] == ["test"] * 10


def test_a_class_in_the_name_of_a_table_does_not_limit_it() -> None:
    photos("data/{c}/P{p}_{i}.png", i="ab")
    table("data/cat_study.csv", "id,fold", *(f"P{p},{p % 3}" for p in range(1, 7)))
    assert len(_with("--role class=folder1 --role test=fold=1").files("test")) == 2 * 2 * 2


@pytest.mark.parametrize("key", ["P{p}", "P{p}_a.png"])
def test_the_rows_of_missing_images_do_not_label_those_of_another_owner(key: str) -> None:
    photos("data/berlin/P{p}_a.png", p=[1, 2])
    photos("data/paris/P{p}_a.png")
    for city in ("berlin", "paris"):
        texts(f"data/{city}/l.json", json.dumps(dict.fromkeys(expand(key), city)))
    labels = _labels(_with("--role class=berlin/l.json:value --role class=paris/l.json:value"))
    assert len(labels) == 8 and all(path.startswith(city) for path, city in labels.items())


def test_one_short_line_does_not_join_the_columns_of_a_list() -> None:
    photos("data/{name}", name=TRUTH)
    texts("data/l.txt", _lines("{name} {pet} s{n}").replace(" s7", ""))
    assert _labels(_with("--role class=column2")) == TRUTH


def test_class_folders_that_a_table_corrects_are_no_owners() -> None:
    photos("data/{c}/{c}{i}.png")
    table("data/l.csv", "file,label", "{c}{i}.png,{c}", "{c}4.png,dog", i=range(4))
    result = answered("data")
    assert (result.images.class_counts().tolist(), result.images.clients) == ([4, 6], ())
    assert answered("data", answer=1).images.class_counts().tolist() == [5, 5]


def test_classes_in_another_folder_than_the_preselected_one_keep_their_split() -> None:
    photos("data/{o}/{k}/{p}{i}.png", k="xy")
    photos("data/set/{s}/{c}/{i}.png")
    result = _with("--role class=set/folder3")
    assert (result.images.classes, len(result.images), len(result.files("test"))) == (PETS, 20, 10)


def test_a_fold_is_offered_with_its_test_table_and_unlabelled_images_stay_no_doubt() -> None:
    photos("data/set/{c}/{c}{i}.png")
    photos("data/unlabeled/{p}{i}.png")
    for name, numbers in {"fold0_train": range(3), "fold0_val": [3], "test": [4]}.items():
        table(f"data/{name}.txt", "", "{c}{i}.png", i=numbers)
    assert _tested(found("data").following("unused split")) == {"cat4", "dog4"}


def test_a_download_with_only_a_folder_test_is_split_as_usual() -> None:
    photos("data/test/{c}/{p}{i}.png")
    result = found("data")
    assert (len(result.images), result.images.parts, result.experiment.data.hold_out) == (60, (), ())


def test_stray_pictures_are_excluded_without_the_class_of_their_name() -> None:
    photos("data/set/{c}/{p}{i}.png", (8, 8), i=range(9))
    photos("data/cat/logo/a.png")  # the class of that name stays
    assert answered("data").images.classes == PETS


@pytest.mark.parametrize("file", ["1/held.txt", "fold_1.txt", "test_1.txt"])
def test_a_list_of_unique_names_counts_for_all_folders(file: str) -> None:
    photos("data/{k}/x{k}{i}.png", k="01")
    table(f"data/{file}", "", "x{k}4.png", k="01")
    table("data/fold_0.txt", "", "x{k}3.png", k="01")
    assert _tested(_with(f"--role test={file}")) == {"x04", "x14"}


def test_a_table_with_the_name_of_an_owner_labels_no_other() -> None:
    photos("data/{o}/P{p}/{i}.png", o=["Berlin", "Paris"], i="ab")
    table("data/berlin.csv", "id,grade", *(f"P{p},{PETS[p % 2]}" for p in range(1, 7)))
    result = _with("--role class=grade")
    assert set(_labels(result)) == set(expand("Berlin/P{p}/{i}.png", i="ab"))
    assert "rows for one folder" in result.warnings


def test_owners_with_the_same_names_of_files_are_warned_of_unless_these_only_count() -> None:
    photos("data/{o}/{c}/{c}{p}_{i}.png", (8, 8), i=range(4))
    assert len(set(found("data").following("same names").images.groups)) == 48
    photos("plain/{o}/{c}/{c}{p}{i}.png", (8, 8), i=range(4))
    assert "same names" not in found("plain").kinds


def test_images_that_a_table_of_exact_paths_lacks_are_counted() -> None:
    photos("data/img/{name}", name=[*TRUTH, "new.png"])
    texts("data/l.csv", "path,label\n" + _lines("img/{name},{pet}"))
    assert found("data").paths("not in the table") == ["img/new.png"]


def test_a_table_in_the_folder_of_each_owner_means_only_that_owner() -> None:
    for city, patients in {"berlin": range(1, 7), "paris": range(7, 13)}.items():
        photos(f"data/{city}/P{{p}}/{{i}}.png", p=patients, i="ab")
        table(f"data/{city}/p.csv", "id,grade", *(f"P{p},{PETS[p % 2]}" for p in sorted({*patients, 7})))
    assert set(_labels(_with("--role class=grade"))) == set(expand("berlin/P{p}/{i}.png", i="ab"))


def test_a_deeper_image_stays_in_the_group_of_its_folders() -> None:
    photos("data/{c}/P{p}/{i}.png")
    photos("data/cat/P1/more/9.png")
    images = _with("--layout {class}/** --role group=folder1+folder2").images
    assert (len(images), len(set(images.groups))) == (61, 12)


def test_a_table_may_lack_its_last_line_end_but_not_a_part_of_a_label() -> None:
    photos("data/{name}", name=TRUTH)
    texts("data/l.csv", "id,kind\n" + _lines("{n},{pet}")[:-1])
    assert _labels(_with("--role class=kind")) == TRUTH
    texts("data/l.csv", "id,kind\n" + _lines("{n},{pet}")[:-2])
    with pytest.raises(DataError, match="ends in 'ca', which no other row has"):
        found("data")
