"""`evaluate` and `adapt` take over what was chosen for the model's run, or name the option that would."""

import shutil
from contextlib import nullcontext
from pathlib import Path

import pytest

import quorate
from quorate import ConfigError, DataError
from quorate.data.reading.data_params import recipe_of
from quorate.discovery.options import Question
from quorate.reports.evaluation_document import Typed, next_step, result
from quorate.use.adapting.adaptation import adapt
from quorate.use.labelled.for_model import labelled_for
from quorate.use.labelled.source import model_names
from quorate.use.labelled.trained_reading import Trained, TrainedReading
from quorate.use.open_model import open_model
from tests.support import toys
from tests.support.api_experiments import TOY
from tests.support.layouts import expand, photos, table
from tests.support.product import Choices, Data, Wanted, run_folder
from tests.support.site_federation import Federation, command
from tests.support.toys import paint

HEADER = "file,label,final,unit"
CODES = {"amber": 0, "blue": 1, "green": 2}
NAMES = {str(code): name for name, code in CODES.items()}


def listed(folder, domain, *, is_unseen=False):
    """`final` has the colour's number, and `label` is right for every second image.

    is_unseen: the pixels and the units differ from those of other tables.
    """
    domains, first_unit = (("unused", domain), 14) if is_unseen else ((domain,), 0)
    paths = sorted((paint(Path(folder), domains=domains, per_class=14) / domain).rglob("*.png"))
    codes = [CODES[path.parent.name] for path in paths]
    rows = (f"{p},{(codes[i] + i % 2) % 3},{codes[i]},{first_unit + i % 14}" for i, p in enumerate(paths))
    table(f"{folder}.csv", HEADER, *rows)
    return Path(f"{folder}.csv").absolute()


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("trained"))
        params = {"file": listed("old", "flat"), "columns": {"path": "file", "label": "final", "group": "unit"}}
        params["classes"] = NAMES
        rounds = {"versions": 1, "in_flight": 1, "quorum": 1, "floor": 1}
        experiment = {"name": "old", "model": TOY, "method": "logistic", "rounds": rounds}
        yield quorate.run(experiment | {"data": {"name": "csv", "params": params}}, verbose=False)


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def read(source, params, known=("cat", "dog"), objective="single_label", **choices):
    """params: those of the run, apart from its paths."""
    has_table = params.keys() & {"file", "key", "columns", "label_columns"}
    data = (
        Data(name="csv", params={"file": "old.csv", **params}) if has_table else Data(params={"root": "old", **params})
    )
    trained, cache = Trained(recipe_of(data, opens_tables=False)), Path("cache").absolute()
    reading = TrainedReading(Path(source), Choices(**choices), cache, trained=trained, known=known, objective=objective)
    found = reading.read()
    return found.images, "\n".join(found.notes)


def counts(images):
    return dict(zip(images.classes, images.class_counts(), strict=True))


def test_the_column_and_the_names_of_the_run_are_scored(model):
    found = quorate.evaluate(model, listed("new", "noisy"), by="unit")
    assert found.accuracy == 1 and len(found.by["unit"]) == 14
    assert found.options_of_run.endswith("--rename 2=green --role class=final --role group=unit")
    arguments = "rename={'0': 'amber', '1': 'blue', '2': 'green'}, roles={'class': 'final', 'group': 'unit'}"
    assert f"read as for training, with {arguments}" in found.notes


def test_the_users_column_wins_and_the_next_step_reads_the_same(model):
    found = quorate.evaluate(model, listed("new", "noisy", is_unseen=True), columns={"label": "label"}, rename=NAMES)
    assert found.accuracy == 0.5
    assert next_step(found, Typed())[1] == "quorate review IMAGES --role group=unit"


def test_adapt_learns_the_column_of_the_run(model):
    with open_model(Wanted(str(model.folder), plugins=[TOY])) as opened:
        adapted = adapt(opened, listed("new", "noisy"), Choices())
    assert "classes from the column 'final'" in " ".join(adapted.notes) and not adapted.step.new_classes


def test_an_adapter_without_its_run_says_what_it_does_not_know(model):
    shutil.copy(model.folder / "adapter.safetensors", ".")
    words = [f"--rename={code}={name}" for name, code in CODES.items()]
    done = command("evaluate", "adapter.safetensors", str(listed("new", "noisy")), *words, "--plugin", TOY)
    said = " ".join(done.output.split())
    assert "column of labels is not on record here" in said and "It may have learned from some of these." in said
    assert "may have learned" not in result(quorate.evaluate(model, "new.csv"))


def test_corrections_that_are_not_used_are_warned_of(model):
    paths = sorted(paint(Path("new"), domains=("noisy",), per_class=4).rglob("*.png"))
    rows = [f"{paths[0]},green,,9,yes", *(f"{path},{path.parent.name},,0," for path in paths[1:])]
    table("new-review.csv", "path,label,suggestion,suspicion,checked", *rows)
    Path("new-review.html").touch()
    assert "the review new-review.csv corrects 1 of these images" in quorate.evaluate(model, "new").notes[-1]
    assert "corrects" not in str(quorate.evaluate(model, "new-review.csv").notes)


def test_the_owners_of_the_run_are_taken_over():
    photos("new/{c}{i}.png", i=range(20))
    table("new/t.csv", "file,label,unit", "{c}{i}.png,{c},{i}", i=range(20))
    assert len(set(read("new", {"columns": {"client": "unit"}})[0].clients)) == 20


def test_labels_do_not_give_way_to_a_models_answers_that_the_run_had():
    photos("new/{c}{i}.png", i=range(10))
    rows = [f"{{c}}{i}.png,{{c}},{'{c}' if i else 'cat'}" for i in range(10)]
    table("new/t.csv", "file,label,prediction", *rows)
    images, said = read("new", {"columns": {"label": "prediction"}})
    assert counts(images) == {"cat": 10, "dog": 10} and "warning: the run had --role class=" in said


def test_the_table_of_the_run_beside_a_new_folder_does_not_label_it():
    photos("new/{c}/{c}{i}.png", i=range(10))
    table("old.csv", "file,final", "cat{i}.png,dog", "dog{i}.png,cat", i=range(10))
    images, said = read("new", {"columns": {"label": "final"}})
    assert [images.classes[label] for label in images.labels] == [path.parent.name for path in images.paths]
    assert "warning: the run had --role class=final" in said


@pytest.mark.parametrize(
    ("params", "field"),
    [
        ({"groups": ["{group:2}"]}, "name:2"),
        ({"groups": "{group}/{group:2}"}, "folder-1+name:2"),
        ({"layout": ["{class}/{group:2}"]}, "name:2"),
        ({"roles": {"group": "name:1..2"}}, "name:1..2"),
        ({"groups": [{"neighbours": 2}]}, "neighbours:2"),
        ({"groups": ["{group}_frame*"]}, "FIELD"),
    ],
)
def test_groups_by_place_are_only_offered(params, field):
    photos("new/{c}/x_{p}_{i}.png")
    images, said = read("new", params)
    assert not images.groups and f"--role group={field}" in said and "does not fit" not in said
    assert "the run had" not in read("new", params, roles={"group": ()})[1]


@pytest.mark.parametrize(
    ("folders", "expected"),
    [("cat dog puppy", {"cat": 5, "dog": 10}), ("Puppy", {"dog": 5}), ("cat dog", {"cat": 5, "dog": 5})],
)
def test_only_the_old_names_that_occur_are_renamed(folders, expected):
    photos("new/{c}/{i}.png", c=folders.split())
    assert counts(read("new", {"classes": {"puppy": "dog", "kitten": "cat"}})[0]) == expected


def test_names_that_may_be_old_or_new_are_only_warned_of():
    params = {"classes": {"1": "0", "2": "1"}}
    photos("new/{c}/{i}.png", c="01")
    images, said = read("new", params, known="01")
    assert counts(images) == {"0": 5, "1": 5} and "warning: the run had --rename 1=0" in said
    photos("new/2/{i}.png")
    images, said = read("new", params, known="01")
    assert counts(images) == {"0": 5, "1": 5, "2": 5} and "the run had --rename 1=0 --rename 2=1" in said


def test_a_question_names_the_field_of_the_run():
    photos("new/{p}_{c}_{i}.png")
    with pytest.raises(DataError, match="the run had --role class=name:2"):
        read("new", {"roles": {"class": ["name:2"]}})


def test_a_column_that_one_owner_lacks_is_not_taken_by_its_place():
    photos("new/{o}/{o}{c}{i}.png")
    table("new/berlin/t.csv", "file,label,final", "berlin{c}{i}.png,{c},{c}")
    table("new/paris/t.csv", "file,label,nearby", "paris{c}{i}.png,{c},cat")
    assert counts(read("new", {"columns": {"label": "final"}})[0]) == {"cat": 10, "dog": 10}
    assert "column 'final' (in other tables 'nearby')" in read("new", {}, roles={"class": ("final",)})[1]


def test_a_table_with_a_column_for_each_class_may_have_a_new_one():
    photos("new/{c}{i}.png", c="xyz")
    table("new/t.csv", "file,cat,dog,fox", "x{i}.png,1,0,0", "y{i}.png,0,1,0", "z{i}.png,0,0,1")
    images, said = read("new", {"label_columns": ["cat", "dog"], "one_hot": True})
    assert counts(images) == {"cat": 5, "dog": 5, "fox": 5} and "the run had" not in said


@pytest.mark.parametrize(
    ("params", "line"),
    [
        ({"columns": {"label": "name"}}, "the run had --column label=name"),
        ({"columns": {"label": "3"}}, "--column label=name"),
        ({"layout": ["*/{class}_*"]}, "the run had --layout '**/{class}_*'"),
    ],
)
def test_no_choice_of_classes_is_dropped_in_silence(params, line):
    photos("new/{c}_{i}.png", i=range(10))
    table("new/t.csv", "file,label,name", "cat_{i}.png,dog,cat", "dog_{i}.png,cat,dog", i=range(10))
    with pytest.raises(Question) as asked:
        read("new", params)
    assert line in asked.value.hint


def test_numbered_patients_of_one_class_are_not_renamed():
    photos("new/cat/{p}/{i}.png", p="01")
    assert counts(read("new", {"classes": {"0": "cat", "1": "dog"}})[0]) == {"cat": 10}


def test_the_users_names_come_on_top_of_those_of_the_run():
    photos("new/{c}/{i}.png", c=["kitten", "puppy", "hound"])
    params = {"classes": {"kitten": "cat", "puppy": "dog"}}
    images, _ = read("new", params, classes={"hound": "dog", "kitten": "kitten"})
    assert counts(images) == {"dog": 10, "kitten": 5}


def test_an_adapted_model_may_have_other_choices_than_its_run(model):
    source = listed("new", "noisy")
    with open_model(Wanted(str(model.folder), plugins=[TOY])) as opened:
        adapted = adapt(opened, source, Choices(classes={"2": "2"}))
        compared, _ = labelled_for([opened, adapted.model], source, Choices(), None)
        alone, added = labelled_for([adapted.model], source, Choices(), None)
    assert set(compared.images.classes) == {"amber", "blue", "2"}
    assert not str(added) and "warning: the run had --role class=final" in str(alone.notes)
    assert adapted.options == "--rename 0=amber --rename 1=blue --rename 2=2 --role class=final --role group=unit"


def test_a_kept_label_with_its_old_name_is_no_correction(model):
    path, *_ = listed("new", "noisy").read_text().splitlines()[1].split(",")
    table("new-review.csv", "path,label,suggestion,suspicion,checked", f"{path},0,,9,yes")
    Path("new-review.html").touch()
    assert "corrects" not in str(quorate.evaluate(model, "new.csv").notes)


@pytest.mark.parametrize(
    ("column", "codes", "classes"),
    [
        ("dx", "01", "cat dog"),
        ("dx", "12", "1 2"),
        ("label", "01", "0 1"),
        ("dx", ["0.0", "1.0"], "cat dog"),
        ("dx", ["1.0", "2.0"], "1.0 2.0"),
    ],
)
def test_numbers_are_renamed_only_if_the_column_and_its_codes_are_the_same(column, codes, classes):
    photos("new/{c}_{i}.png", c=codes)
    table("new/t.csv", f"file,{column}", "{c}_{i}.png,{c}", c=codes)
    images, _ = read("new", {"file": "old.csv", "columns": {"label": "dx"}, "classes": {"0": "cat", "1": "dog"}})
    assert images.classes == tuple(classes.split())


def test_the_runs_column_is_warned_of_if_it_has_unknown_values():
    photos("new/{c}{i}.png")
    table("new/t.csv", "file,label,final", "{c}{i}.png,{c},{i}.0")
    assert "warning: the run had --role class=final" in read("new", {"columns": {"label": "final"}})[1]


def test_a_further_column_of_marks_does_not_give_a_model_with_one_class_several():
    photos("new/{c}{i}.png", c="xyz")
    table("new/t.csv", "file,cat,dog,blurry", "x{i}.png,1,0,0", "y{i}.png,0,1,0", "z{i}.png,0,1,1")
    assert counts(read("new", {"label_columns": ["cat", "dog"], "one_hot": True})[0]) == {"cat": 5, "dog": 10}


def test_no_advice_undoes_the_corrections_of_a_review():
    photos("new/{c}{i}.png")
    table("new/t.csv", "file,final", "cat{i}.png,dog", "dog{i}.png,cat")
    table("new-review.csv", "path,label,suggestion,suspicion,checked", "new/{c}{i}.png,{c},,0,yes")
    assert "the run had" not in read("new-review.csv", {"columns": {"label": "final"}})[1]


def test_at_a_site_the_choices_are_those_of_its_file(tmp_path):
    data = {"params": {"root": "images", "classes": {"green": "blue"}}}
    outcome = Federation(tmp_path, {"data": data}).run("joint", method={"name": "logistic"})
    folder = run_folder.save(outcome, toys.experiment(sites=("north", "south"), method={"name": "logistic"}))
    paint(Path("new"), domains=("noisy",), per_class=4)
    done = command("evaluate", str(folder), "new", "--data", "north/site.yaml", "--plugin", TOY)
    assert "read as in north/site.yaml, with --rename green=blue" in done.output and "lacks" not in done.output


def test_the_numbers_of_folders_are_not_those_of_a_table():
    photos("new/{c}_{i}.png", c="01")
    table("new/t.csv", "file,label", "{c}_{i}.png,{c}", c="01")
    assert read("new", {"classes": {"0": "cat", "1": "dog"}})[0].classes == ("0", "1")


@pytest.mark.parametrize("gap", ["", "NA", "?"])
def test_a_column_that_is_hardly_filled_in_does_not_replace_a_full_one(gap):
    photos("new/{c}{i}.png", i=range(10))
    table("new/t.csv", "file,label,final", *(f"{{c}}{i}.png,{{c}},{'{c}' if i < 3 else gap}" for i in range(10)))
    images, said = read("new", {"columns": {"label": "final"}})
    assert counts(images) == {"cat": 10, "dog": 10}
    assert "warning: the run had --role class=final" in said


@pytest.mark.parametrize("known", [("cat", "dog"), ("cat", "dog", "none")])
def test_a_word_for_a_missing_value_is_doubted_unless_the_model_has_that_class(known):
    photos("new/{c}{i}.png", i=range(10))
    table("new/t.csv", "file,label", *(f"{{c}}{i}.png,{'{c}' if i < 7 else 'None'}" for i in range(10)))
    with nullcontext() if "none" in known else pytest.raises(Question, match="--drop None"):
        assert counts(read("new", {}, known)[0])["None"] == 6


@pytest.mark.parametrize(("word", "is_taken"), [("None", True), ("none", True), ("NA", False)])
def test_with_several_labels_none_is_an_answer_and_no_gap(word, is_taken):
    photos("new/{c}{i}.png", i=range(10))
    table("new/t.csv", "file,labels", *(f"{{c}}{i}.png,{'{c}' if i < 3 else word}" for i in range(10)))
    with nullcontext() if is_taken else pytest.raises(Question, match="--drop NA"):
        assert word in read("new", {"columns": {"labels": "labels"}}, objective="multi_label")[0].classes


@pytest.mark.parametrize("begun", [["{c}"], ["{c}", "{c}", "None"], ["{c}", "{c}", "NA"]])
def test_a_column_of_findings_that_was_only_begun_is_not_taken(begun):
    photos("new/{c}{i}.png", i=range(10))
    rows = (f"{{c}}{i}.png,{'{c}' if i < 2 else 'None'},{''.join(begun[i : i + 1])}" for i in range(10))
    table("new/t.csv", "file,labels,final", *rows)
    _, said = read("new/t.csv", {"columns": {"labels": "final"}}, objective="multi_label")
    assert "from the column 'labels'" in said and "warning: the run had --role class=final" in said


def test_a_column_that_is_switched_off_does_not_make_the_next_step_need_a_table(model):
    with open_model(Wanted(str(model.folder), plugins=[TOY])) as opened:
        options = adapt(opened, listed("new", "noisy"), Choices(columns={"client": None})).options
    assert "--role owner=" in options and "--column" not in options


def test_a_refusal_names_the_options_that_were_not_taken_over(model):
    with pytest.raises(ConfigError, match=r"knows none of the classes.*roles=.*the run had rename=.'0': 'amber'"):
        quorate.evaluate(model, listed("new", "noisy"), columns={"label": "label"})


def test_the_next_step_of_adapt_keeps_what_decides_the_scores(model):
    paint(Path("new"), domains=("flat", "noisy"), per_class=4)
    choices = Choices(layout=("*/{class}/*",), exclude=("*_heat.png",), roles={"owner": ("folder1",)})
    with open_model(Wanted(str(model.folder), plugins=[TOY])) as opened:
        assert adapt(opened, Path("new"), choices).options == "--layout '*/{class}/*' --exclude '*_heat.png'"
        assert adapt(opened, Path("new"), Choices(roles={"owner": ()})).options == "--role owner="


def test_a_number_matches_with_and_without_its_decimal():
    assert model_names(["0.0", "1", "2.5"], ["0", "1.0", "2"]) == {"0.0": "0", "1": "1.0"}


@pytest.mark.parametrize(
    "params",
    [
        {"columns": {"label": "final", "group": "unit"}},
        {"key": "path", "roles": {"class": "final", "group": "unit"}},
        {"columns": {"label": "final"}, "groups": {"table": "units.csv", "image": "file", "column": "unit"}},
    ],
)
def test_older_and_newer_runs_give_the_same_reading(params):
    photos("new/{c}{i}.png", c="01")
    table("new/t.csv", "file,label,final,unit", "0{i}.png,1,0,{i}", "1{i}.png,0,1,{i}")
    images, _ = read("new", params | {"classes": {"0": "cat", "1": "dog"}})
    assert images.classes == ("cat", "dog") and len(set(images.groups)) == 5
    assert images.labels.tolist() == [int(path.name[0]) for path in images.paths]


BOTH = '{"choices":["cat","dog"]}'


@pytest.mark.parametrize(
    ("objective", "params", "expected"),
    [
        ("multi_label", {"key": "image", "roles": {"labels": "choice"}}, {"cat": 9, "dog": 10}),
        ("multi_label", {"columns": {"labels": "choice"}}, {"cat": 9, "dog": 10}),
        ("single_label", {"key": "image", "roles": {"class": "choice"}}, {"cat": 4, "dog": 5}),
        ("single_label", {"columns": {"label": "choice"}}, {"cat": 4, "dog": 5, BOTH: 5}),
    ],
)
def test_label_studio_has_several_choices_and_annotators(objective, params, expected):
    photos("new/{c}{i}.png", c=["cat", "dog", "both"])
    rows = ["{c}{i}.png,1,{c}", "cat0.png,2,dog", "dog{i}.png,2,dog", 'both{i}.png,1,"{both}"']
    lines = [line for row in rows for line in expand(f"/data/upload/1/0a1b2c3d-{row}", both=[BOTH.replace('"', '""')])]
    Path("new/t.csv").write_text("\n".join(["image,annotator,choice", *lines, ""]))
    images, _ = read("new/t.csv", params, known=list(expected), objective=objective, match="name")
    assert (images.objective, counts(images)) == (objective, expected)
    assert "annotators disagree" in {finding.kind for finding in images.findings}


def test_images_without_a_finding_keep_their_patients():
    photos("new/x{p}_{i}.png")
    rows = (f"x{p}_0.png,{('cat', 'dog')[p % 2]},{p}" for p in range(1, 7))
    table("new/t.csv", "file,finding,patient", *rows, "x{p}_{i}.png,,{p}", i=range(1, 5))
    images, _ = read("new", {}, objective="multi_label")
    assert (len(images), len(set(images.groups))) == (30, 6)


def test_a_single_class_has_the_patients_of_a_table():
    photos("new/cat/x{p}_{i}.png", p=range(10))
    table("new/t.csv", "file,patient", "x{p}_{i}.png,{p}", p=range(10))
    images, _ = read("new", {})
    assert (counts(images), len(set(images.groups))) == ({"cat": 50}, 10)
