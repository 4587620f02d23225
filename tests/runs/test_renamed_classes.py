"""A run with `start_from` carries renamed and merged classes over, and compares only what both models know."""

import json
import shutil
from pathlib import Path

import numpy as np
import pytest
import torch
from PIL import Image

import quorate
from quorate.orchestrator.experiment import starting_model
from quorate.schemas.splits import SplitRecord
from tests.support.api_experiments import TOY, asked
from tests.support.crashes import assert_survives_crashes
from tests.support.findings import FINDINGS, LOGISTIC, write_table
from tests.support.prepared import prepared
from tests.support.product import model_card, read_experiment, read_journal, run_folder
from tests.support.site_federation import Federation, command, ledger_of
from tests.support.small_runs import JOINT_ONLY
from tests.support.toys import experiment, paint, table

__all__ = ["prepared"]

ROUNDS = {"versions": 3, "in_flight": 2, "quorum": 2, "floor": 2}
CARRIED = "carried over from the earlier model: blue is now navy"
UNKNOWN = "start_from: blue may have been renamed or merged"


def images():
    """Two owners with amber, blue and green, and `unseen` images of each."""
    paint(Path("images"))
    shutil.move("images/striped", "unseen")


def planned(**changes):
    return asked(**{"method": "logistic", "rounds": ROUNDS, "evaluate": JOINT_ONLY} | changes)


def run(name, **changes):
    return quorate.run(planned(**changes), name=name, verbose=False)


def first_run():
    return run("first")


def sibling_run():
    return run("sibling", start_from="first")


def run_with_navy():
    move("blue", "navy")
    return run("second", start_from="first")


@pytest.fixture
def untrained(prepared):
    prepared.after(images)


@pytest.fixture
def first(prepared):
    return prepared.after(images, first_run)


@pytest.fixture
def second(prepared, first):
    """It has started from `first`, after blue became navy."""
    return prepared.after(images, first_run, run_with_navy)


def move(old, new, files="*", owners="images/*", prefix=""):
    for path in sorted(Path().glob(f"{owners}/{old}/{files}")):
        (folder := path.parent.with_name(new)).mkdir(exist_ok=True)
        path.rename(folder / f"{prefix}{path.name}")
        if not any(path.parent.iterdir()):
            path.parent.rmdir()


def add(name, colour, count=10):
    random = np.random.default_rng(colour)
    for owner in Path("images").iterdir():
        (owner / name).mkdir(exist_ok=True)
        for number in range(count):
            pixels = np.clip(np.array(colour) + random.normal(0, 60, (8, 8, 3)), 0, 255)
            Image.fromarray(pixels.astype(np.uint8)).save(owner / name / f"new-{number}.png")


def answers(result, colour):
    return set(result.predict(sorted(Path("unseen", colour).iterdir())))


def on_classes(warnings):
    return [text for text in warnings if text.startswith("start_from") and "have changed (new" not in text]


def forget_labels(file):
    """Make the record one of release 0.20."""
    Path(file).write_text(SplitRecord.model_validate_json(Path(file).read_text()).without_labels().model_dump_json())


def test_a_renamed_class_goes_on_as_if_it_had_kept_its_name(untrained):
    run("first", use_all_labels=True)
    same = run("same", start_from="first", use_all_labels=True)
    move("blue", "navy")
    checked = quorate.check(planned(start_from="first", use_all_labels=True))
    second = run("second", start_from="first", use_all_labels=True)
    assert second.classes == ("amber", "navy", "green") and answers(second, "blue") == {"navy"}
    assert second.accuracy == same.accuracy and second.details.change.mean == same.details.change.mean
    assert CARRIED in checked.facts and CARRIED in second.verdicts
    assert not on_classes([*checked.warnings, *second.details.warnings])
    assert json.loads(Path("runs/second/report.json").read_text())["change"]["renamed"] == {"blue": "navy"}
    assert "blue is now navy" in model_card.earlier_runs(read_journal(second.folder))[-1]


@pytest.mark.parametrize("method", ["fedclip", "fedavg", "ridge"])
def test_the_earlier_model_is_scored_with_its_own_names_and_rows(untrained, method):
    first = run("first", method=method)
    move("blue", "navy")
    move("amber", "green", prefix="amber-")
    second = run("second", method=method, start_from="first")
    merged = {"amber": "green", "blue": "navy", "green": "green"}
    names = [merged[name] for name in first.classes]
    right = sum(count for true, given, count in first.details.confusion if names[true] == names[given])
    assert second.classes == ("green", "navy") and second.details.change.mean.before == pytest.approx(right / 12)


@pytest.mark.parametrize(("new", "classes"), [("amber", ("amber", "green")), ("both", ("both", "green"))])
def test_two_classes_are_merged(first, new, classes):
    move("blue", new, prefix="blue-")
    move("amber", new)
    second = run("second", start_from="first")
    assert second.classes == classes and answers(second, "blue") == answers(second, "amber") == {new}
    assert not on_classes(second.details.warnings) and second.details.change.mean.sign == 0


def test_a_rename_is_noticed_among_other_changes_and_again_by_a_third_run(first):
    for path in Path("images").glob("*/blue/00[0-3].png"):
        path.unlink()
    move("blue", "navy", prefix="other-")
    add("navy", (30, 60, 220))
    move("amber", "green", "000.png", prefix="corrected-")
    second = run("second", start_from="first")
    assert second.details.change.renamed == {"blue": "navy"} and not on_classes(second.details.warnings)
    move("navy", "sea")
    third = run("third", start_from="second")
    assert third.classes == ("amber", "sea", "green") and third.details.change.renamed == {"navy": "sea"}


def test_exchanged_names_exchange_their_rows(first):
    for old, new in (("blue", "spare"), ("amber", "blue"), ("spare", "amber")):
        move(old, new)
    start = run("start", start_from="first", rounds=ROUNDS | {"versions": 0})
    before, after = (starting_model.read(result.adapter_file).tensors["weight"] for result in (first, start))
    assert start.classes == first.classes and torch.equal(after, before[[1, 0, 2]])
    assert answers(run("second", start_from="first"), "blue") == {"amber"}


def test_a_split_class_stays_with_a_warning_until_the_experiment_leaves_it_out(first):
    move("blue", "navy", "00[0-4].png")
    move("blue", "sky")
    kept = run("kept", start_from="first")
    (warning,) = on_classes(kept.details.warnings)
    assert "images of blue are now labelled navy and sky" in warning and "model.classes" in warning
    assert "to drop them, list" in on_classes(quorate.check(planned(start_from="kept")).warnings)[0]
    assert "blue" in kept.classes and on_classes(quorate.check(planned(start_from="first")).warnings) == [warning]
    cured = run("cured", start_from="first", model={"backbone": TOY, "classes": ["amber", "green", "navy", "sky"]})
    change = cured.details.change
    assert (change.dropped, change.added, change.mean.sign) == (("blue",), ("navy", "sky"), 0)
    assert not on_classes(cured.details.warnings) and answers(cured, "green") == {"green"}


@pytest.mark.parametrize("new", ["navy", "green"])
def test_a_class_that_only_one_owner_has_renamed_gets_a_warning(first, new):
    move("blue", new, owners="images/flat", prefix="blue-")
    (warning,) = on_classes(quorate.check(planned(start_from="first")).warnings)
    assert f"images of blue are now labelled blue and {new}" in warning and "at every owner" in warning


def test_one_corrected_image_of_a_removed_class_does_not_merge_it(first):
    move("blue", "green", "000.png", "images/flat", "corrected-")
    for folder in Path("images").glob("*/blue"):
        shutil.rmtree(folder)
    (warning,) = on_classes(quorate.check(planned(start_from="first")).warnings)
    assert "what is left of blue is now labelled green" in warning and "model.classes" in warning


def test_a_name_that_passes_to_other_images_is_a_new_class(first):
    move("blue", "navy")
    add("blue", (250, 250, 250))
    second = run("second", start_from="first")
    change = second.details.change
    assert (change.renamed, change.added, change.mean.before) == ({"blue": "navy"}, ("blue",), first.accuracy)
    assert answers(second, "blue") == {"navy"} and not on_classes(second.details.warnings)


def test_data_whose_classes_are_all_merged_are_refused(first):
    for name in ("amber", "blue"):
        move(name, "green", prefix=name)
    with pytest.raises(quorate.QuorateError, match="the data have 1 class"):
        run("second", start_from="first")


def compared(model, other, *options):
    done = command("evaluate", model, "images", "--against", other, "--plugin", TOY, *options)
    assert done.exit_code == 0, done.output
    return " ".join(done.output.split())


def test_evaluate_translates_the_answers_of_the_earlier_model(second):
    move("navy", "sea")
    move("amber", "green", prefix="amber-")
    run("third", start_from="second")
    for pair in (("third", "first"), ("first", "third")):
        said = compared(*pair)
        assert "blue counts as sea" in said and "amber counts as green" in said and "lacks" not in said
        assert "On all images, the difference may be chance: +0.0" in said


def test_evaluate_follows_a_rename_for_images_that_have_the_old_name(first):
    move("blue", "navy")
    move("amber", "gold")
    run("second", start_from="first")
    move("navy", "blue", files="000.png")
    said = compared("second", "first")
    assert "blue counts as navy" in said and "amber counts as gold" in said and "may be chance: +0.0" in said
    move("navy", "blue")
    said = compared("second", "first")
    assert "navy counts as blue" in said and "amber counts as gold" in said and "lacks" not in said


def test_evaluate_refuses_a_rename_that_an_experiment_would_keep_from_its_images(first):
    run("second")
    options = ("--against", "first", "--plugin", TOY, "--rename", "blue=navy")
    refused = command("evaluate", "second", str(first.folder / "experiment.yaml"), *options)
    assert "says how its images are read" in str(refused.exception)


def test_evaluate_compares_unrelated_models_on_what_both_know_or_as_renamed(first):
    move("blue", "navy")
    run("second")
    assert "classes that both know, the difference may be chance: +0.0" in compared("second", "first")
    for rename in ("blue=navy", "navy=blue"):
        said = compared("second", "first", "--rename", rename)
        assert "On all images, the difference may be chance: +0.0" in said and "lacks" not in said


def merge():
    move("amber", "green", prefix="amber-")


def shift():
    move("blue", "navy")
    move("amber", "blue")


def exchange():
    shift()
    move("navy", "amber")


def assert_both_right(model, other, images, **options):
    """Return the notes. The toy models are right on every image, so a mistake comes from the names."""
    found = quorate.evaluate(model, images, against=other, **options)
    assert (found.accuracy, found.other.accuracy, found.gain.accuracy.value) == (1, 1, 0), found.notes
    assert not found.lacking and not found.other.lacking
    return " ".join(found.notes)


@pytest.mark.parametrize("change", [merge, shift, exchange])
def test_evaluate_follows_a_change_from_the_common_ancestor_and_for_images_of_either_time(prepared, first, change):
    sibling = prepared.after(images, first_run, sibling_run)
    shutil.copytree("images", "old")
    change()
    changed = run("changed", start_from="first")
    for earlier in (first, sibling):
        notes = assert_both_right(changed, earlier, "images") + assert_both_right(earlier, changed, "old")
        assert notes.count("the models mean different classes by") == 2 * (change is not merge)
        if change is merge:
            assert_both_right(earlier, changed, "images")
            assert_both_right(changed, earlier, "old")


def test_evaluate_takes_names_from_between_two_runs_and_both_names_of_a_class(first, second):
    shutil.copytree("images", "between")
    move("navy", "sea")
    third = run("third", start_from="second")
    assert "in the answers of first@3, blue counts as navy" in assert_both_right(third, first, "between")
    move("sea", "blue", files="00[0-4].png")
    assert "in the images, sea counts as blue" in assert_both_right(first, third, "images")


def test_evaluate_merges_the_answers_of_an_unrelated_model_as_asked(first):
    shutil.copytree("images", "old")
    merge()
    fresh = run("fresh")
    for images in ("images", "old"):
        notes = assert_both_right(fresh, first, images, rename={"amber": "green"})
        assert "in the answers of first@3, amber counts as green" in notes
    found = quorate.evaluate(first, "old", against=first, rename={"amber": "blue", "blue": "amber"})
    assert "both models have amber, blue, so --rename changes only the images' labels, and no answers" in found.notes


def test_evaluate_follows_an_asked_rename_of_a_class_that_a_run_has_renamed(first, second):
    paint(Path("old"), domains=("flat", "noisy"))
    assert_both_right(first, second, "old", rename={"blue": "sea"})


def test_evaluate_merges_no_answers_for_renames_that_shift_the_labels(first):
    for folder in Path().glob("images/*/green"):
        shutil.move(folder, f"green-{folder.parent.name}")
    fewer = run("fewer")
    for folder in Path().glob("green-*"):
        shutil.move(folder, f"images/{folder.name.removeprefix('green-')}/grey")
    move("blue", "green")
    found = quorate.evaluate(first, "images", against=fewer, rename={"green": "blue", "grey": "green"})
    assert found.accuracy == 1 and not found.lacking


def test_evaluate_keeps_a_new_class_apart_from_the_one_that_had_its_name(first):
    move("blue", "navy")
    add("blue", (250, 0, 250))
    found = quorate.evaluate(run("second", start_from="first"), "images", against=first)
    assert found.other.lacking == ("blue",) and found.gain.accuracy.value == 0


def test_evaluate_gives_no_gain_if_the_models_share_no_class(first):
    for old, new in (("amber", "gold"), ("blue", "navy"), ("green", "lime")):
        move(old, new)
    second = run("second")
    move("navy", "blue")
    found = quorate.evaluate(second, "images", against=first)
    assert found.other and found.gain is None and found.unseen_gain is None
    assert "No image has a class that both models know" in compared("second", "first")


def test_listed_classes_decide_the_order_and_whether_the_old_name_stays(first):
    move("blue", "navy")
    model = {"backbone": TOY, "classes": ["amber", "green", "navy"]}
    start = run("start", start_from="first", model=model, rounds=ROUNDS | {"versions": 0})
    before, after = (starting_model.read(result.adapter_file).tensors["weight"] for result in (first, start))
    assert torch.equal(after, before[[0, 2, 1]])
    model["classes"].append("blue")
    (warning,) = on_classes(quorate.check(planned(start_from="first", model=model)).warnings)
    assert "model.classes still lists blue" in warning


def test_a_class_is_renamed_in_a_table_with_groups(untrained):
    file = table(Path("images"), group=lambda number: f"patient-{number // 2}")
    data = {"name": "csv", "params": {"file": str(file)}, "partition": "by_domain"}
    run("first", data=data)
    file.write_text(file.read_text().replace(",blue,", ",navy,"))
    assert run("second", data=data, start_from="first").classes == ("amber", "navy", "green")


def test_a_new_name_may_have_the_same_text_as_the_old_one(untrained):
    move("blue", "dark_blue")
    run("first")
    move("dark_blue", "dark blue")
    assert run("second", start_from="first").classes == ("amber", "dark blue", "green")


def test_one_of_several_labels_is_renamed_with_its_threshold(untrained):
    write_table("data/north", FINDINGS, seed=0)
    file, (*others, old) = Path("data/north/labels.csv"), FINDINGS

    def with_labels(name, columns, **more):
        data = {"name": "csv", "params": {"file": str(file), "label_columns": columns}}
        changes = {"data": data, "rounds": {"versions": 3}, "evaluate": JOINT_ONLY}
        return quorate.run(LOGISTIC | changes, name=name, verbose=False, **more)

    first = with_labels("first", list(FINDINGS))
    file.write_text(file.read_text().replace(old, "comet", 1))
    second = with_labels("second", [*others, "comet"], start_from="first")
    assert second.classes == (*others, "comet") and second.details.change.renamed == {old: "comet"}
    assert second.details.ranking.earlier.mean.sign == 0
    (event,) = (e for e in read_journal(second.folder) if e.event == "continued")
    assert event.facts["thresholds"]["comet"] == starting_model.read(first.adapter_file).facts.thresholds[-1]
    found = quorate.evaluate(first, file, against=second)
    assert {c.name for c in found.scores.classes} == {*others, "comet"} and not found.lacking
    with_labels("fewer", others)
    more = with_labels("more", [*others, "comet"], start_from="fewer").details
    assert more.change.added == ("comet",) and more.ranking.earlier.mean.sign == 0


def test_a_record_without_labels_shows_a_renamed_folder_but_not_renamed_files(first):
    forget_labels("runs/first/split.json")
    move("blue", "navy")
    assert run("second", start_from="first").classes == ("amber", "navy", "green")
    move("navy", "navy", prefix="other-")
    assert any(text.startswith(UNKNOWN) for text in run("third", start_from="first").details.warnings)


def test_a_model_without_its_record_gets_a_warning(first):
    shutil.copy(first.adapter_file, "copy.safetensors")
    for folder in ("runs", "cache"):
        shutil.rmtree(folder)
    move("blue", "navy")
    second = run("second", start_from="copy.safetensors")
    assert any(text.startswith(UNKNOWN) for text in second.details.warnings) and second.details.change.mean.sign == 0


def test_a_new_class_has_its_own_figure_and_does_not_make_the_model_better(first):
    add("white", (250, 250, 250), count=50)
    second = run("second", start_from="first")
    change = second.details.change
    assert (change.mean.before, change.mean.sign, change.added) == (first.accuracy, 0, ("white",))
    said = " ".join(command("report", "second").stdout.split())
    assert "on the classes that both know: no clear" in said and "New in this model: white (recall 100.0 %)" in said


def test_a_run_with_a_renamed_class_resumes_to_the_same_result(first, tmp_path, sweep):
    move("blue", "navy")
    Path("next.yaml").write_text(json.dumps(planned(start_from="first")))
    assert_survives_crashes(read_experiment(Path("next.yaml")), tmp_path, sweep, 8, lambda done, _: done.report.change)


def at_sites(prepared, between, **keys_of_north):
    """The report of the second of two runs on sites. The first keeps the models of its folds for the comparison."""
    prepared.after()
    sites, method = Federation(prepared.folder, **keys_of_north), {"name": "logistic"}
    first = sites.run("first", method=method, rounds={"keep_sums": True}, evaluate=JOINT_ONLY)
    folder = run_folder.save(first, experiment(sites=("north", "south"), method=method))
    between()
    return sites.run("second", method=method, start_from=str(folder), evaluate=JOINT_ONLY).report


def rename_at_sites():
    move("blue", "navy", owners="*/images/*")


@pytest.mark.parametrize("has_labels", [True, False])
def test_sites_tell_the_new_name(prepared, has_labels):
    def between():
        rename_at_sites()
        for file in () if has_labels else Path().glob("*/private/.splits/first.json"):
            forget_labels(file)

    report = at_sites(prepared, between)
    assert report.change.renamed == {"blue": "navy"} and len(report.change.owners) == 2
    sent = [line.content for line in ledger_of(prepared.folder / "north") if line.what == "description"]
    assert sent[-1]["split_changes"]["relabelled"] == {"blue": ["navy"]}


def test_a_site_that_keeps_the_old_name_keeps_the_class(prepared):
    report = at_sites(prepared, lambda: move("blue", "navy", owners="north/images/*"))
    assert not report.change.renamed and "at every owner" in on_classes(report.warnings)[0]


def test_a_policy_withholds_the_names_and_a_comparison_without_the_new_class(prepared):
    report = at_sites(prepared, rename_at_sites, shared={"policy": {"per_class": False}})
    assert any(text.startswith(UNKNOWN) for text in report.warnings) and "both know" in report.change.not_asked
    assert "relabelled" not in str(ledger_of(prepared.folder / "north"))
