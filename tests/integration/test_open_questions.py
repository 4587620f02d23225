"""What `init` decides alone about the names in a table, what it asks, and which answers it offers."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

import quorate
from quorate import DataError
from quorate.cli.init import init
from quorate.data.reading.unsure import Unsure, foreign_paths
from quorate.discovery.options import Option, Question
from quorate.schemas.collected_errors import skipping_errors
from tests.support import labelling
from tests.support.layouts import answered, found_unasked, photos, run_init, table, texts
from tests.support.product import Choices, read_labelled
from tests.support.reading import read_data, read_table
from tests.support.site_federation import command

PETS = ("cat", "dog")
NUMBERS = range(20)
TRUTH = {f"x{i}.png": PETS[i % 2] for i in NUMBERS}


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def labels(result):
    return {path.name: name for path, name in result.labels().items()}


def write(cell="x{}.png", numbers=NUMBERS, file="data/train.csv"):
    table(file, "image_id,label", *(f"{cell.format(i)},{PETS[i % 2]}" for i in numbers))


def offered(*words):
    with pytest.raises(Question) as asked:
        found_unasked(*words)
    return [option for option, _ in asked.value.answers]


@pytest.mark.parametrize(("cell", "source"), [("x{}.png", "data"), ("x{}", "data/train.csv"), ("X{}.PNG", "data")])
def test_plain_names_are_matched_by_init_but_never_by_a_run(cell, source):
    photos("data/train_images/x{i}.png", i=NUMBERS)
    write(cell)
    result = found_unasked(source)
    assert (labels(result), result.params["match"]) == (TRUTH, "name")
    with pytest.raises(Unsure, match="match: name"):
        read_table("data/train.csv", root="data", key="image_id", roles={"class": "label"})


def unasked_params():
    photos("data/scans/x{i}.png", i=NUMBERS)
    write()
    return found_unasked("data").params


@pytest.mark.parametrize("cell", ["old/x{}.png", "D:\\2019\\x{}.png", "x{}.dcm"])
def test_a_later_table_needs_plain_names_too_unless_the_user_has_answered(cell):
    params = unasked_params()
    write(cell)
    with pytest.raises(Unsure, match=r"row 2: .*scans/x0\.png.*only_bare_names"):
        read_data("csv", **params)
    del params["only_bare_names"]
    assert len(read_data("csv", **params)) == 20
    assert "only_bare_names" not in found_unasked("data", "--match", "name").params


def test_a_later_table_may_have_whole_paths_and_missing_files():
    params = unasked_params()
    table("data/train.csv", "image_id,label", "scans/x0.png,cat", "x1.png,dog", "gone.png,cat", "old/gone.png,dog")
    assert [path.name for path in read_data("csv", **params | {"on_unreadable": "skip"}).paths] == ["x0.png", "x1.png"]


def test_a_later_path_into_another_folder_loses_only_its_image_where_errors_are_skipped():
    params = unasked_params()
    Path("data/train.csv").write_text(Path("data/train.csv").read_text().replace("x3.png", "old/x3.png"))
    with skipping_errors():
        assert TRUTH.keys() - {path.name for path in read_data("csv", **params).paths} == {"x3.png"}


@pytest.mark.parametrize("words", [[], ["--role", "class=kinds.json:value"]], ids=["main", "further"])
def test_a_plain_name_that_later_fits_two_images_stops_the_reading(words):
    photos("data/scans/x{i}.png", i=NUMBERS)
    texts("data/kinds.json", json.dumps(TRUTH)) if words else write()
    data = found_unasked("data", *words).experiment.data
    photos("data/new/x1.png")
    with pytest.raises(DataError, match=r"may mean .*new/x1\.png"):
        read_data(data.name, **data.params)


def test_the_unlabelled_test_of_a_competition_need_not_be_covered():
    photos("data/train/x{i}.png", i=NUMBERS)
    photos("data/test/y{i}.png", i=range(30))
    write(file="data/labels.csv")
    assert labels(found_unasked("data")) == TRUTH


def test_plain_names_in_a_further_table_of_labels_are_matched_too():
    photos("data/scans/x{i}.png", i=NUMBERS)
    texts("data/kinds.json", json.dumps(TRUTH))
    assert labels(found_unasked("data", "--role", "class=kinds.json:value")) == TRUTH


@pytest.mark.parametrize(
    ("images", "others", "numbers"),
    [
        ("data/scans/x{i}.png", (), range(10)),
        ("data/scans/x{i}.png", (), range(22)),
        ("data/scans/x{i}.png", ("data/x20.png",), range(21)),
        ("data/scans/x{i}.png", ("data/older/x3.png",), NUMBERS),
    ],
    ids=["half are covered", "a row fits none", "a row is a path", "a row fits two"],
)
def test_names_that_are_not_plain_are_asked_about(images, others, numbers):
    photos(images, i=NUMBERS)
    for path in others:
        photos(path, (9, 9))
    write(numbers=numbers)
    options = offered("data")
    assert options[0].match == "name"
    assert (Option(match="path") in options) == ("data/x20.png" in others)


def test_the_question_names_a_later_row_that_keeps_the_names_from_being_plain():
    photos("data/scans/x{i}.png", i=NUMBERS)
    table("data/train.csv", "image_id,label", *map(",".join, TRUTH.items()), "Total,20")
    with pytest.raises(Question, match=r"x0\.png.*'Total'"):
        found_unasked("data")


def test_the_captions_of_coco_need_no_option():
    photos("data/train2017/t{i}.png", i=range(30))
    photos("data/val2017/x{i}.png", i=NUMBERS)
    images = [{"id": i, "file_name": f"x{i}.png"} for i in NUMBERS]
    notes = [{"id": i, "image_id": i, "caption": f"a pet on sofa number {i}"} for i in NUMBERS]
    texts("data/annotations/captions_val2017.json", json.dumps({"images": images, "annotations": notes}))
    images = found_unasked("data").images
    assert {path.name: own for path, own in zip(images.paths, images.texts, strict=True)} == {
        f"x{i}.png": (f"a pet on sofa number {i}",) for i in NUMBERS
    }


def test_label_studio_knows_the_prefix_of_its_uploads():
    photos("data/scans/x{i}.png", i=NUMBERS)
    rows = [f"{i + 1},/data/upload/3/{i:08x}-x{i}.png,{PETS[i % 2]}" for i in NUMBERS]
    table("data/export.csv", "annotation_id,image,choice", *rows)
    assert labels(found_unasked("data")) == TRUTH
    table("data/export.csv", "annotation_id,image,choice", *rows, "21,/data/upload/3/ffffffff-x0.png,cat")
    assert offered("data") == [Option(match="name")]


def test_match_path_says_that_it_leaves_nothing():
    photos("data/train_images/x{i}.png", i=NUMBERS)
    photos("data/test_images/77.png")
    write()
    with pytest.raises(DataError, match=r"train\.csv: no row .*--match name"):
        found_unasked("data", "--match", "path")


def write_patients(cell):
    table("data/patients.csv", "file,patient", *(f"{cell(i)},P{i // 2}" for i in NUMBERS))


def draw_classes():
    for i in NUMBERS:
        photos(f"data/images/{PETS[i // 10]}/x{i}.png")


def test_patients_of_other_folders_are_asked_about():
    draw_classes()
    write_patients(lambda i: f"other_study/2019/x{i}.png")
    assert offered("data") == [Option(match="name"), Option(roles={"group": ()})]
    result = found_unasked("data", "--match", "name")
    assert len(set(result.images.groups)) == 10
    assert not foreign_paths(result.images.findings)
    assert not found_unasked("data", "--role", "group=").images.groups


def test_a_run_that_began_with_such_patients_keeps_them_but_no_new_one_may():
    draw_classes()
    write_patients(lambda i: f"other_study/x{i}.png")
    tables = {"patients.csv": {"key": "file"}}
    params = {"root": "data", "layout": ["images/{class}/*"], "roles": {"group": "patients.csv:patient"}}
    for match in (None, "path"):
        images = read_data("folder", match=match, tables=tables, **params)
        assert len(set(images.groups)) == 10
        (error,) = foreign_paths(images.findings)
        assert "other_study/x0.png" in str(error)
        assert "match: name" in str(error)


def without_the_answer(*words):
    """Return the file that `init` writes for the patients of other folders, without its key `match`."""
    draw_classes()
    write_patients(lambda i: f"other_study/x{i}.png")
    run_init("data", "--match", "name", "--to", "e.yaml", *words)
    lines = Path("e.yaml").read_text().splitlines(keepends=True)
    Path("e.yaml").write_text("".join(line for line in lines if not line.strip().startswith("match:")))
    return "e.yaml"


def test_a_new_run_stops_at_such_patients():
    with pytest.raises(DataError, match=r"other_study/x0\.png.*match: name"):
        quorate.run(without_the_answer("--backbone", "tiny"))


@pytest.mark.parametrize("words", [["--backbone", "tiny"], ["--site"]], ids=["experiment", "site"])
def test_check_stops_at_such_patients(words):
    done = command("check", without_the_answer(*words))
    assert done.exit_code == 2
    assert "other_study/x0.png" in done.output


def test_match_path_leaves_out_only_the_patients_of_other_folders():
    draw_classes()
    write_patients(lambda i: f"images/{PETS[i // 10]}/x{i}.png" if i > 1 else f"D:/old/x{i}.png")
    images = found_unasked("data", "--match", "path").images
    assert {path.name for path, group in zip(images.paths, images.groups, strict=True) if not group} == {
        "x0.png",
        "x1.png",
    }


def test_plain_names_of_the_labels_do_not_answer_for_the_patients():
    photos("data/scans/x{i}.png", i=NUMBERS)
    write()
    write_patients(lambda i: f"other_study/x{i}.png")
    with pytest.raises(Question, match=r"patients\.csv.*other_study/x0\.png"):
        found_unasked("data", "--role", "group=patients.csv:patient")


@pytest.mark.parametrize("cell", ["x{i}.png", "{pet}/x{i}.png", "../data/images/{pet}/x{i}.png"])
def test_patients_with_names_or_the_ends_of_their_paths_need_no_option(cell):
    draw_classes()
    write_patients(lambda i: cell.format(i=i, pet=PETS[i // 10]))
    assert len(set(found_unasked("data").images.groups)) == 10


def write_lists(cell):
    draw_classes()
    for part, numbers in {"train": range(2, 18), "test": (0, 1, 18, 19)}.items():
        table(f"data/{part}.txt", "", *(cell.format(i=i, pet=PETS[i // 10]) for i in numbers))


@pytest.mark.parametrize("cell", ["x{i}.png", "{pet}/x{i}", "images/{pet}/x{i}.png"])
def test_split_lists_with_names_or_the_ends_of_their_paths_need_no_option(cell):
    write_lists(cell)
    assert len(found_unasked("data").files("test")) == 4


def test_split_lists_of_other_folders_are_asked_about_and_stop_a_new_run():
    write_lists("other_study/x{i}.png")
    assert offered("data") == offered("data", "--match", "path") == [Option(match="name"), Option(roles={"split": ()})]
    assert not found_unasked("data", "--role", "split=").images.parts
    result = found_unasked("data", "--match", "name")
    assert (len(result.files("test")), foreign_paths(result.images.findings)) == (4, [])
    (error,) = foreign_paths(read_data("folder", **result.params | {"match": None}).findings)
    assert "other_study/x0.png" in str(error)


def test_a_begun_run_at_noise_keeps_the_parts_of_such_lists():
    write_lists("other_study/x{i}.png")
    named = found_unasked("data", "--match", "name")
    with skipping_errors():
        assert read_data("folder", **named.params | {"match": None}).parts == named.images.parts


def three_questions():
    photos("data/scans/x{i}.png", i=NUMBERS)
    rows = (f"old/x{i}.png,{PETS[i % 2] if i > 1 else 'unknown'},{'done' if i < 18 else 'rejected'}" for i in NUMBERS)
    table("data/labels.csv", "path,label,status", *rows)


def test_all_open_questions_are_shown_at_once():
    three_questions()
    said = CliRunner().invoke(init, ["data"]).stderr.partition("3 questions")[2]
    for option in ("--match name", "--drop status=rejected", "--keep status=rejected", "--keep unknown"):
        assert option in said
    assert len(found_unasked("data", "--match", "name", "--drop", "status=rejected", "--keep", "unknown").images) == 18
    with pytest.raises(Question, match=r"match='name'.*drop=\[?'status=rejected'.*keep=\[?'unknown'"):
        quorate.init("data")


def test_no_answer_drops_all_rows():
    photos("data/x{i}.png", i=NUMBERS)
    table("data/labels.csv", "path,label,status", *(f"{name},{pet},pending" for name, pet in TRUTH.items()))
    assert offered("data") == [Option(keep=("status=pending",))]
    rows = (f"x{i}.png,{PETS[i % 2]},{'pending' if i > 1 else 'rejected'}" for i in NUMBERS)
    table("data/labels.csv", "path,label,status", *rows)
    assert len(answered("data").images) == 18


def with_remarks(title, usual, odd, other=None):
    photos("data/x{i}.png", i=NUMBERS)
    cells = {3: odd, 4: odd} | ({7: other, 8: other} if other else {})
    table("data/labels.csv", f"path,label,{title}", *(f"x{i}.png,{PETS[i % 2]},{cells.get(i, usual)}" for i in NUMBERS))


@pytest.mark.parametrize(
    ("title", "usual", "odd", "other"),
    [
        ("qc", "", "3 Wrongly labelled", "1 Diagnostic"),
        ("comment", "", "possibly mislabeled", "ruler"),
        ("note", "", "Excluded (duplicate)", None),
        ("remark", "fine", "label unclear", "label confirmed"),
        ("Prüfung", "", "2 Diagnose falsch", None),
        ("review", "", "mauvais", "ok"),
        ("second look", "correct", "mismatch", None),
        ("is_mislabeled", "False", "True", None),
        ("Bemerkung", "", "2 falsch beschriftet", "linkes Auge"),
        ("nota", "", "2 no es la especie indicada", None),
        ("qc", "", "Poor Quality", "Dr. Smith"),
        ("review", "", "No. Dog", "Prof. Smith"),
    ],
)
def test_a_remark_that_may_take_a_label_back_is_asked_about(title, usual, odd, other):
    with_remarks(title, usual, odd, other)
    assert offered("data") == [Option(drop=(f"{title}={odd}",)), Option(keep=(f"{title}={odd}",))]
    assert TRUTH.keys() - labels(answered("data")) == {"x3.png", "x4.png"}
    kept = answered("data", answer=1)
    assert (labels(kept), kept.kinds & {"remarks"}) == (TRUTH, set())


def test_a_dropped_remark_stays_out_when_most_rows_get_it():
    with_remarks("qc", "3 Wrongly labelled", "")
    assert {path.name for path in read_table("data/labels.csv", drop=["qc=3 Wrongly labelled"]).paths} == {
        "x3.png",
        "x4.png",
    }


def test_an_experiment_without_an_answer_reads_such_rows_and_warns():
    with_remarks("qc", "", "3 Wrongly labelled")
    images = read_table("data/labels.csv")
    assert len(images) == 20
    assert "qc=3 Wrongly labelled" in images.warnings[0]


@pytest.mark.parametrize(
    ("title", "usual", "odd"),
    [
        ("artifact", "", "ruler"),
        ("status", "alive", "dead"),
        ("dx_type", "histo", "single image expert consensus"),
        ("label_source", "expert", "crowd"),
        ("mask", "", "labels/7.txt"),
        ("stage", "1 early", "2 late"),
        ("qc", "", "ok"),
        ("stage", "", "1 early"),
        ("size", "", "12 mm wide"),
        ("review", "", "Dr. Smith"),
        ("review", "", "J. R. Müller"),
        ("Befunder", "", "Anna de Vries"),
        ("note", "", "left eye"),
    ],
)
def test_columns_that_describe_the_images_are_not_asked_about(title, usual, odd):
    with_remarks(title, usual, odd)
    assert labels(found_unasked("data", "--column", "label=label")) == TRUTH


def test_a_phrase_with_the_title_of_the_labels_is_asked_about_among_other_phrases():
    photos("data/x{i}.png", i=NUMBERS)
    rows = (f"x{i}.png,{PETS[i % 2]},{'in Ordnung' if i > 1 else 'Falsche Diagnose'}" for i in NUMBERS)
    table("data/labels.csv", "path,Diagnose,Prüfung", *rows)
    assert offered("data", "--column", "label=Diagnose")[0] == Option(drop=("Prüfung=Falsche Diagnose",))


def test_phrases_that_all_rows_of_one_class_have_are_no_remarks():
    photos("data/x{i}.png", i=NUMBERS)
    rows = (f"x{i}.png,dog," if i > 5 else f"x{i}.png,cat,{('long', 'short')[i % 2]} haired" for i in NUMBERS)
    table("data/labels.csv", "path,label,coat", *rows)
    assert len(found_unasked("data").images) == 20


def draw_studies():
    """Return the finding of each study. It does not follow from the body part."""
    studies = {f"{('WRIST', 'ELBOW')[i % 2]}/patient{i}/study{1 + i % 3}": str(i // 2 % 2) for i in NUMBERS}
    photos("data/{study}/view{i}.png", study=studies, i=range(2))
    return studies


@pytest.mark.parametrize(
    ("header", "key"),
    [
        ("", lambda study: f"MURA-v1/{study}/"),
        ("study,abnormal", lambda study: study.replace("/", "\\")),
        ("id,fracture", lambda study: study.split("/")[1]),
    ],
    ids=["paths from above", "backslashes", "patients"],
)
def test_folders_give_the_classes_only_on_request_if_a_table_says_something_about_each_study(header, key):
    studies = draw_studies()
    table("data/studies.csv", header, *(f"{key(study)},{finding}" for study, finding in studies.items()))
    root = Path("data").absolute()
    by_table = {path.parent.relative_to(root).as_posix(): name for path, name in answered("data").labels().items()}
    assert by_table == studies
    assert answered("data", answer=-1).images.classes == ("ELBOW", "WRIST")


def test_a_column_for_the_body_part_does_not_hide_the_label():
    rows = (f"{study},{study.split('/')[0]},{finding}" for study, finding in draw_studies().items())
    table("data/studies.csv", "study,region,label", *rows)
    assert answered("data").images.classes == ("0", "1")


@pytest.mark.parametrize(
    ("header", "row"),
    [
        ("patient,sex", "{patient},{mark}"),
        ("patient,age,smoker", "{patient},4{i},{mark}"),
        ("patient,region,smoker", "{patient},{part},{mark}"),
        ("folder,size", "{part},{part}s"),
    ],
)
def test_a_table_that_only_describes_the_patients_or_the_classes_is_not_asked_about(header, row):
    photos("data/HAND/patient20/study1/view{i}.png", i=range(2))
    cells = enumerate(study.split("/") for study in [*draw_studies(), "HAND/patient20/study1"])
    rows = (row.format(part=part, patient=patient, i=i // 2, mark="ab"[i // 2 % 2]) for i, (part, patient, _) in cells)
    table("data/about.csv", header, *dict.fromkeys(own.replace("HANDs", "WRISTs") for own in rows))
    assert found_unasked("data").images.classes == ("ELBOW", "HAND", "WRIST")


@pytest.mark.parametrize("lines", [0, 1])
def test_folders_do_not_replace_a_table_that_has_lost_the_answers_of_its_log(lines):
    folder = labelling.draw(Path("data"), *labelling.names(12, "mon/{kind}{number}.png"))
    labelling.draw(folder, *labelling.names(12, "tue/{kind}{number}.png", start=12))
    with labelling.opened(folder) as session:
        labelling.answer(session, 12)
    file = folder / "labels.csv"
    labelling.save(file, "".join(file.read_text().splitlines(keepends=True)[:lines]))
    with pytest.raises(DataError, match=r"labels\.csv lacks rows that its log has.*quorate label"):
        found_unasked("data")
    with pytest.raises(DataError, match=r"labels\.csv lacks rows that its log has"):
        for_scores()
    with labelling.opened(folder):
        pass
    assert found_unasked("data").images.classes == labelling.CLASSES


@pytest.mark.parametrize(
    ("header", "row", "classes"),
    [
        ("image,fracture", "x{i}.png,{mark}", ("0", "1")),
        ("filename,abnormal", "{part}/patient{i}/study1/x{i}.png,{mark}", ("0", "1")),
        ("filename,pathology,age", "x{i}.png,{pet},{age}", PETS),
        ("study,abnormal,age", "{part}/patient{i}/study1/,{mark},{age}", ("0", "1")),
        ("image,sex", "x{i}.png,{mark}", None),
        ("image,region", "x{i}.png,{part}", None),
    ],
)
def test_an_unread_column_with_few_values_is_asked_about_unless_it_is_no_label(header, row, classes):
    cells = [
        {"i": i, "part": ("elbow", "wrist")[i % 2], "mark": i // 2 % 2, "pet": PETS[i // 2 % 2], "age": 20 + i}
        for i in NUMBERS
    ]
    photos("data/{path}.png", path=["{part}/patient{i}/study1/x{i}".format(**own) for own in cells])
    table("data/about.csv", header, *(row.format(**own) for own in cells))
    result = answered("data") if classes else found_unasked("data")
    assert result.images.classes == (classes or ("elbow", "wrist"))


@pytest.mark.parametrize(("folder", "file"), [("test", "train.csv"), ("test_images", "train_labels.csv")])
def test_plain_names_in_the_folder_of_another_part_are_asked_about(folder, file):
    photos(f"data/{folder}/x{{i}}.png", i=NUMBERS)
    write(file=f"data/{file}")
    assert offered("data") == [Option(match="name")]


@pytest.mark.parametrize("status", ["done", "rejected"])
def test_the_question_about_names_lists_each_table_that_its_answer_counts_for(status):
    photos("data/scans/x{i}.png", i=NUMBERS)
    rows = (f"old/x{i}.png,{PETS[i % 2]},{status if i < 2 else 'done'}" for i in NUMBERS)
    table("data/labels.csv", "image,label,status", *rows)
    write_patients(lambda i: f"other_study/x{i}.png")
    with pytest.raises(Question, match=r"labels\.csv.*old/x0\.png.*patients\.csv.*other_study/x0\.png"):
        found_unasked("data")


def for_scores(known=(), **choices):
    """Return the classes that `evaluate` and `review` find. known: those of the model."""
    return read_labelled(Path("data"), Choices(**choices), Path("cache").absolute(), known).images.classes


def draw_body_parts(count=20):
    for i in range(count):
        photos(f"data/{('elbow', 'wrist')[i % 2]}/patient{i}/x{i}.png")


@pytest.mark.parametrize(("title", "count"), [("fracture", 20), ("label", 4)], ids=["many", "too few to train"])
def test_scores_take_no_classes_from_folders_beside_an_unread_table(title, count):
    draw_body_parts(count)
    table("data/about.csv", f"patient,{title}", *(f"patient{i},{i // 2 % 2}" for i in range(count)))
    with pytest.raises(Question, match=r"about\.csv") as asked:
        for_scores()
    (first, _), (last, _) = asked.value.answers
    assert for_scores(roles=first.roles) == ("0", "1")
    assert for_scores(layout=last.layout) == ("elbow", "wrist")


def test_a_model_of_the_folders_classes_is_only_asked_about_a_column_that_may_correct_them():
    draw_body_parts()
    table("data/about.csv", "patient,fracture", *(f"patient{i},{i // 2 % 2}" for i in NUMBERS))
    assert for_scores(["elbow", "wrist"]) == ("elbow", "wrist")
    table("data/about.csv", "patient,seen", *(f"patient{i},{('elbow', 'wrist')[i // 2 % 2]}" for i in NUMBERS))
    with pytest.raises(Question, match=r"about\.csv"):
        for_scores(["elbow", "wrist"])


@pytest.mark.parametrize(
    ("header", "row"),
    [
        ("image,label", "old/x{i}.png,{pet}"),
        ("image,label,status", "cat/p{i}/x{i}.png,{pet},pending"),
        ("patient,label", "p{i},{pet}"),
    ],
)
def test_a_folder_with_the_name_of_a_class_does_not_overrule_a_table(header, row):
    for i in NUMBERS:
        photos(f"data/cat/p{i}/x{i}.png")
    assert for_scores(PETS) == ("cat",)
    table("data/labels.csv", header, *(row.format(i=i, pet=PETS[i % 2]) for i in NUMBERS))
    with pytest.raises(DataError, match="label"):
        for_scores(PETS)


@pytest.mark.parametrize(("key", "cell"), [("image", "old/x{}.png"), ("patient", "p{}")])
def test_a_folder_of_one_class_does_not_overrule_a_table_of_another(key, cell):
    for i in NUMBERS:
        photos(f"data/cat/p{i}/x{i}.png")
    table("data/labels.csv", f"{key},label", *(f"{cell.format(i)},dog" for i in NUMBERS))
    with pytest.raises(Question, match=r"labels\.csv") as asked:
        for_scores(PETS)
    (first, _), (last, _) = asked.value.answers
    assert for_scores(PETS, roles=first.roles, match="name") == ("dog",)
    assert for_scores(PETS, exclude=last.exclude) == ("cat",)


def test_a_folder_of_one_class_does_not_answer_for_rejected_rows():
    photos("data/cat/x{i}.png", i=NUMBERS)
    rows = (f"cat/x{i}.png,cat,{'rejected' if i < 3 else 'done'}" for i in NUMBERS)
    table("data/labels.csv", "image,label,status", *rows)
    with pytest.raises(Question, match="status=rejected"):
        for_scores(PETS)
    choices = Choices(drop=("status=rejected",))
    assert len(read_labelled(Path("data"), choices, Path("cache").absolute(), PETS).images) == 17


def test_a_table_in_another_encoding_is_only_asked_about_if_it_may_have_labels():
    draw_classes()
    rows = "".join(f"x{i}.png,P{i // 2},Müller {i}\n" for i in NUMBERS)
    Path("data/about.csv").write_text(f"file,patient,author\n{rows}", encoding="cp1252")
    assert len(set(found_unasked("data").images.groups)) == 10
    Path("data/about.csv").write_text("file,label\nx0.png,bär\nx1.png,dog\nx2.png,dog\n", encoding="cp1252")
    with pytest.raises(Question, match=r"about\.csv"):
        found_unasked("data")


@pytest.mark.parametrize("end", ['"do', "\0" * 99], ids=["cut", "zeros"])
@pytest.mark.parametrize("key", ["x{}.png", "patient{}"])
def test_folders_do_not_replace_a_broken_table_about_their_images(key, end):
    draw_body_parts()
    rows = "".join(f"{key.format(i)},{PETS[i // 2 % 2]}\n" for i in range(19))
    texts("data/about.csv", f"id,label\n{rows}{key.format(19)},{end}")
    with pytest.raises(Question, match=r"about\.csv: row 21"):
        for_scores()
    assert answered("data").images.classes == ("elbow", "wrist")


def test_a_broken_table_about_other_things_is_only_named():
    draw_body_parts()
    texts("data/costs.csv", 'item,price\nfilm,3\n"ink')
    assert "broken table" in found_unasked("data").kinds
