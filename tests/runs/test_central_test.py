"""One test set for all owners: as `data.test`, or given to each of them."""

import csv
import shutil
from collections import Counter
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner
from PIL import Image

import quorate
from quorate.data.label_matrix import label_matrix
from quorate.data.splitting.run_split import Splitter
from quorate.schemas.objective import UNKNOWN
from quorate.workers.execution.site import read_site
from tests.support.layouts import photos
from tests.support.objectives import command
from tests.support.product import Data, read_experiment, read_images
from tests.support.product import quorate as cli
from tests.support.scenes import draw_scenes
from tests.support.small_runs import JOINT_ONLY

OWNERS = ("owner-0", "owner-1", "owner-2")
QUICK = {"rounds": {"versions": 2}, "evaluate": {"every": 0}}
UNCOMPARED = QUICK | {"evaluate": JOINT_ONLY}


@pytest.fixture(scope="module")
def rows(tmp_path_factory):
    folder = tmp_path_factory.mktemp("scenes")
    found = list(csv.DictReader(draw_scenes(folder, 96).read_text(encoding="utf-8").splitlines()))
    (folder / "images.csv").unlink()
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("QUORATE_CACHE", str(folder / "cache"))
        distinct = {Image.open(row["path"]).tobytes(): row for row in found}.values()
        yield [row | {"label": row["labels"].split("|")[0]} for row in distinct]


def write(name, rows, *columns):
    with Path(name).open("w", newline="", encoding="utf-8") as file:
        writer = csv.DictWriter(file, ["path", *columns], extrasaction="ignore")
        writer.writeheader()
        writer.writerows(rows)
    return name


def parted(rows):
    return [row for row in rows if row["split"] != "test"], [row for row in rows if row["split"] == "test"]


@pytest.mark.parametrize(("column", "measure"), [("label", "accuracy"), ("labels", "AUC"), ("caption", "recall")])
def test_the_central_score_is_that_of_evaluate_and_changes_no_other(rows, column, measure):
    own, test = parted(rows)
    write("own.csv", own, column, "client")
    write("central.csv", [*test, own[0]], column)
    said = command("init", "own.csv", "--backbone", "tiny", "--test", "central.csv", "--force")
    result = quorate.run("own.yaml", verbose=False, **QUICK)
    without = quorate.run("own.yaml", verbose=False, data={"test": None}, **QUICK).details
    report = result.details
    assert (report.adapter_sha256, report.accuracy.final) == (without.adapter_sha256, without.accuracy.final)
    assert (report.benefit, report.classes, without.central_test) == (without.benefit, without.classes, None)
    found = quorate.evaluate(result, write("unseen.csv", test, column))
    central = report.central_test
    score = found.recalls.final["mean"] if column == "caption" else found.scores.mean_auc or found.scores.accuracy
    assert (central.measure, central.images) == (measure, len(test))
    assert central.value == pytest.approx(score.value, abs=1e-6)
    assert central.low < central.value < central.high
    assert own[0]["path"] in said
    assert any("leaves out 1 " in warning for warning in report.warnings)
    assert f"{100 * central.value:.1f} %" in command("report", result.name)


@pytest.mark.parametrize("column", ["label", "labels", "caption"])
def test_a_test_set_that_every_owner_gets_counts_once(rows, column):
    own, test = parted(rows)

    def trained(tests):
        def items(some):
            return [
                {"image": row["path"], column: row[column].split("|") if column == "labels" else row[column]}
                for row in some
            ]

        owners = {name: {"train": items(own[n:36:3]), "test": items(tests[n])} for n, name in enumerate(OWNERS)}
        return quorate.train(owners, backbone="tiny", verbose=False, **UNCOMPARED).details

    shared, divided = trained([test] * 3), trained([test[n::3] for n in range(3)])
    assert [own.images for own in shared.classes] == [own.images for own in divided.classes]
    if column == "label":
        assert shared.confusion == divided.confusion
    if column == "caption":
        assert shared.retrieval.pooled.images == len(test)
        assert shared.retrieval.pooled.final["mean"].value == pytest.approx(
            divided.retrieval.pooled.final["mean"].value
        )
    assert [f"({len(test)})" in text for text in set(shared.warnings) - set(divided.warnings)].count(True) == 1


def test_train_and_init_take_a_central_test(rows, capsys):
    own, test = parted(rows)

    def items(some):
        return [(row["path"], row["label"]) for row in some]

    owners = {name: items(own[n::3]) for n, name in enumerate(OWNERS)}
    result = quorate.train(owners, test=items([*test, own[0]]), backbone="tiny", name="central", **UNCOMPARED)
    right = np.array(result.predict([row["path"] for row in test])) == [row["label"] for row in test]
    assert (result.test.images, result.test.value) == (len(test), pytest.approx(right.mean()))
    assert str(Path("cache", "python")) not in capsys.readouterr().err
    with pytest.raises(quorate.ConfigError, match="other data"):
        quorate.train(owners, test=items([*test, *own[:2]]), backbone="tiny", name="central", **UNCOMPARED)
    with pytest.raises(quorate.ConfigError, match="dict"):
        quorate.train(owners, test={"test": items(test)}, backbone="tiny")
    tables = write("own.csv", own, "label", "client"), write("central.csv", test, "label")
    assert Path(quorate.init(tables[0], test=tables[1])["data"]["test"]["params"]["file"]).samefile(tables[1])


@pytest.fixture
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def draw(*folders, count=6):
    return photos("{path}", path=[f"{folder}/{n}.png" for folder in folders for n in range(count)])


def owned():
    return draw(*(f"data/{owner}/{name}" for owner in ("north", "south") for name in ("cat", "oak tree")))


@pytest.mark.usefixtures("here")
@pytest.mark.parametrize("independent", [False, True])
def test_owners_get_whole_groups_of_a_shared_test_that_is_larger_than_their_training(independent):
    draw(*(f"data/{owner}/train/{name}/{owner}" for owner in OWNERS for name in ("cat", "dog")), count=2)
    test = draw(*(f"test/{name}/{name}{n}" for name in ("cat", "dog") for n in range(3)), count=3)
    for owner in OWNERS:
        shutil.copytree("test", f"data/{owner}/test")
    assert f"({len(test)})" in command("init", "data", "--layout", "{owner}/{split}/{class}/{group}/*")
    data = Data(params={"root": "data", "layout": ("{owner}/{split}/{class}/{group}/*",)})
    splitter = Splitter(data, 0, independent=independent)
    images = read_images(data, Path("cache"))
    clients = splitter.owners(images, splitter.decide(images)[0]).clients.values()
    tested = [owner.images.take(owner.parts.test) for owner in clients]
    assert sorted(Counter(content for own in tested for content in own.contents).values()) == [1] * len(test)
    assert independent or [sorted(Counter(own.groups).values()) for own in tested] == [[3, 3]] * 3


@pytest.mark.usefixtures("here")
@pytest.mark.parametrize(
    "folders", [("data/held/Cat", "data/held/Oak_Tree"), ("held/test/cat",), ("held/x/cat", "held/y/cat")]
)
def test_init_reads_the_test_in_the_owners_spelling_and_gives_it_to_no_owner(folders):
    own = owned()
    test = draw(*folders)
    values = data_after_init("data", folders[0].partition("held")[0] + "held")
    images = read_images(values, Path("cache"))
    assert images.classes == ("cat", "oak tree")
    assert Counter(images.domains) == {"north": len(own) / 2, "south": len(own) / 2, "central-test": len(test)}
    assert [images.classes[label][:3] for label in images.labels] == [
        path.parent.name[:3].lower() for path in images.paths
    ]


def data_after_init(images, test):
    command("init", images, "--test", test, "--backbone", "tiny", "--to", "new.yaml")
    return read_experiment(Path("new.yaml")).data


@pytest.mark.usefixtures("here")
@pytest.mark.parametrize(
    ("test", "named"), [("other", "owl"), ("gone", "gone"), (".", "contains"), ("texts.csv", "captions")]
)
def test_init_refuses_a_test_that_does_not_fit(test, named):
    owned()
    paths = draw("other/owl", "other/fox")
    write("texts.csv", [{"path": path, "caption": f"an owl on branch {n}"} for n, path in enumerate(paths)], "caption")
    error = CliRunner().invoke(cli, ["init", "data", "--test", test]).exception
    assert error.exit_code == 2
    assert named in error.message
    assert not Path("data.yaml").exists()


@pytest.mark.usefixtures("here")
def test_a_label_without_a_column_in_the_test_is_unknown_there():
    paths = draw("data", count=12)
    flags = [
        {"path": path, "cyst": n % 2, "mass": int(n % 3 == 0), "scar": int(n % 4 == 0)} for n, path in enumerate(paths)
    ]

    def table(name, some, *labels):
        return {"name": "csv", "params": {"file": write(name, some, *labels), "label_columns": labels}}

    data = Data(
        **table("own.csv", flags[:8], "cyst", "mass", "scar"), test=table("test.csv", flags[8:], "cyst", "mass")
    )
    matrix = label_matrix(read_images(data, Path("cache")), ["cyst", "mass", "scar"])
    assert np.argwhere(matrix == UNKNOWN).tolist() == [[row, 2] for row in range(8, 12)]


@pytest.mark.usefixtures("here")
def test_a_site_has_no_central_test():
    Path("site.yaml").write_text("data: {params: {root: a}, test: {name: folder, params: {root: b}}}", "utf-8")
    with pytest.raises(quorate.ConfigError, match=r"data\.test"):
        read_site(Path("site.yaml"))
