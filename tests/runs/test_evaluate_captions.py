"""`evaluate` scores a model that has learned from captions on pairs of image and caption."""

import csv
import json
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner
from PIL import Image

import quorate
from quorate import RetrievalEvaluation
from tests.support.formats import assert_written_by
from tests.support.objectives import command
from tests.support.product import quorate as cli
from tests.support.scenes import draw_scenes


def write(name, rows, columns):
    with Path(name).open("w", newline="", encoding="utf-8") as file:
        writer = csv.DictWriter(file, columns, extrasaction="ignore")
        writer.writeheader()
        writer.writerows(rows)
    return name


@pytest.fixture(scope="module")
def rows(tmp_path_factory):
    """Some images have two captions, and two test images of an owner show one scene."""
    folder = tmp_path_factory.mktemp("scenes")
    found = list(csv.DictReader(draw_scenes(folder, 144).read_text(encoding="utf-8").splitlines()))
    found = [row | {"scene": f"{n % 12}-{n // 24}"} for n, row in enumerate(found)]
    (folder / "images.csv").unlink()
    with Image.open(folder / "103.png") as image:  # another owner has this picture too, which only `evaluate` can see
        image.rotate(180).save(folder / "103.png")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("QUORATE_CACHE", str(folder / "cache"))
        yield found + [row | {"caption": f"{row['caption']} on white"} for row in found[::5]]


@pytest.fixture(scope="module")
def result(rows):
    table = write("pairs.csv", rows, ["path", "caption", "client", "split", "scene"])
    experiment = quorate.init(table, roles={"group": "scene"}, backbone="tiny", method="fedavg", verbose=False)
    changes = {"rounds": {"versions": 2}, "method": {"params": {"lr": 0.01}}, "evaluate": {"every": 0}}
    return quorate.run(experiment, name="pairs", verbose=False, **changes)


@pytest.fixture(scope="module")
def tested(rows):
    return [row for row in rows if row["split"] == "test"]


def figures(recalls):
    return [*(end for own in recalls.final.values() for _, end in own), *recalls.zero_shot.values()]


def test_the_recalls_on_the_test_pairs_are_those_of_the_report(result, tested):
    found = quorate.evaluate(result, write("new.csv", tested, ["path", "caption", "client", "scene"]), by="owner")
    reported = result.details.retrieval
    assert not reported.is_zero_shot
    assert (found.images, found.captions, found.unseen, found.seen.images) == (36, len(tested), None, ())
    assert figures(found.recalls) == pytest.approx(figures(reported.pooled), abs=1e-6)
    for owner, own in reported.owners.items():
        assert figures(found.by["owner"][owner]) == pytest.approx(figures(own), abs=1e-6)
    assert found.over_zero_shot.mean.value == pytest.approx(result.recall - reported.pooled.zero_shot["mean"], abs=1e-5)


def test_the_result_leaves_out_the_pairs_that_the_model_has_learned(result):
    found = quorate.evaluate(result, "pairs.csv")
    assert (found.recalls.images, found.unseen.images, len(found.seen.images)) == (144, 36, 108)
    assert found.recall == pytest.approx(result.recall)


def test_a_comparison_has_the_difference_of_the_two_mean_recalls(result, tested):
    table = write("new.csv", tested, ["path", "caption"])
    untrained = quorate.run(
        quorate.init("pairs.csv", backbone="tiny", verbose=False), method="zero_shot", verbose=False
    )
    printed = json.loads(command("evaluate", "pairs", table, "--against", untrained.name, "--json"))
    assert_written_by(RetrievalEvaluation, printed)
    found = RetrievalEvaluation.model_validate(printed)
    assert found.other.recall == pytest.approx(found.recalls.zero_shot["mean"])
    assert found.gain.mean.value == pytest.approx(found.recall - found.other.recall, abs=1e-5)
    assert found.gain.mean.low < found.gain.mean.value < found.gain.mean.high
    assert quorate.evaluate(result, table, against=result).gain.p == 1


def test_the_folders_of_owners_are_not_taken_for_classes(result, tested):
    for row in tested:
        file = Path("june", row["client"], row["path"])
        file.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(row["path"], file)
        with file.with_suffix(".txt").open("a", encoding="utf-8") as captions:
            print(row["caption"], file=captions)
    assert quorate.evaluate(result, "june").recall == pytest.approx(result.recall)
    assert len(quorate.evaluate(result, "june", roles={"class": "folder1"}).scores.classes) == 3


def test_a_file_that_several_owners_have_counts_once(result, tested):
    Path("again").mkdir()
    copies = [row | {"path": shutil.copy(row["path"], "again"), "client": "east"} for row in tested]
    found = quorate.evaluate(result, write("twice.csv", tested + copies, ["path", "caption", "client"]))
    assert (found.images, found.recall) == (36, pytest.approx(result.recall))


def test_a_column_of_labels_is_still_scored_and_the_captions_are_offered(result, tested):
    labelled = {row["path"]: row | {"label": row["labels"].split("|")[0]} for row in tested}
    table = write("both.csv", labelled.values(), ["path", "label", "caption"])
    found = quorate.evaluate(result, table)
    assert found.objective == "single_label"
    assert any("caption=caption" in note for note in found.notes)
    assert quorate.evaluate(result, table, roles={"caption": "caption"}).objective == "captions"


def test_the_terminal_and_the_page_show_the_recall_without_an_unreadable_file(result, tested):
    Path("broken.png").write_bytes(Path("0.png").read_bytes()[:90])
    others = [row | {"client": "<b>"} for row in (*tested, {"path": "broken.png", "caption": "a boat"})]
    table = write("broken.csv", others, ["path", "caption", "client"])
    done = CliRunner().invoke(cli, ["evaluate", "pairs", table, "--by", "owner", "--html", "page.html"])
    page = Path("page.html").read_text(encoding="utf-8")
    assert done.exit_code == 1
    assert "broken.png" in done.stderr
    assert all(f"{100 * result.recall:.1f} %" in text for text in (done.stdout, page))
    assert "&lt;b&gt;" in page


def test_the_path_of_an_image_is_searched_by_that_image(result, tested):
    Path("few").mkdir()
    files = [shutil.copy(row["path"], "few") for row in tested[:8]]
    by_path = json.loads(command("search", "pairs", "few", files[3], "--json"))
    assert by_path == json.loads(command("search", "pairs", "few", "--like", files[3], "--json"))
    assert by_path["images"][0]["image"] == files[3]
    archive = result.archive("few")
    assert archive.search(files[3]) == archive.search(Path(files[3])) == archive.like(files[3])
    assert "--like" in CliRunner().invoke(cli, ["search", "pairs", "few", "gone.png"]).stderr
    assert "--like" not in CliRunner().invoke(cli, ["search", "pairs", "few", "few"]).stderr


def test_captions_that_look_alike_to_the_backbone_are_warned_of(result, rows, capsys):
    foreign = [row | {"caption": f"一只{'猫狗鸟鱼马牛'[n % 6]}"} for n, row in enumerate(rows[:48])]
    table = write("foreign.csv", foreign, ["path", "caption", "client"])
    experiment = quorate.init(table, backbone="tiny", verbose=False)
    (warning,) = [text for text in quorate.check(experiment).warnings if "一只" in text]
    assert any(warning in note for note in quorate.evaluate(result, table).notes)
    quorate.run(experiment)
    assert "一只" in capsys.readouterr().err
    assert not any("captions" in note for note in quorate.evaluate(result, "pairs.csv").notes if "warning" in note)
