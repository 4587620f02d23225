"""Public images: `init` names them, `check` reads them, and a run uses them or fails."""

import json
import re
import shutil
import tempfile
from pathlib import Path

import numpy as np
import pytest

import quorate
from quorate import AggregationError, ConfigError, DataError
from quorate.data.public_images import read_public
from quorate.plugin import Choice, read_folder
from tests.support import embedded
from tests.support.capabilities import as_nobody
from tests.support.layouts import photos, run_init
from tests.support.product import KeptResults, read_experiment, read_journal
from tests.support.site_federation import Federation, command
from tests.support.small_runs import SYNC, events, small
from tests.support.toys import paint

METHODS = ("fedmd", "feddf", "perada")
SHORT = {"rounds": {"versions": 4}, "evaluate": {"alone": False, "every": 0}, "verbose": False}


@pytest.fixture(autouse=True)
def folders(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    photos("data/{o}/{c}/{i}.png", c=("house", "tree"))
    photos("spare/{i}.png", i=range(6))


def init(method, *words, public="spare"):
    return run_init("data", "--backbone", "tiny", "--method", method, "--public", public, *words)


def folder(root, **params):
    return {"name": "folder", "params": {"root": str(Path(root).absolute()), **params}}


def read(root, **params):
    return [path.relative_to(Path(root).absolute()) for path in read_public(Choice(**folder(root, **params)), Path())]


def test_images_count_at_any_depth_and_other_files_do_not():
    photos("spare/more/{o}/{i}.png", o=("a",), i=range(2))
    for name in ("notes.docx", ".hidden.png", "more/README.md"):
        Path("spare", name).write_text("no image")
    assert len(read("spare")) == 8 and len(read("spare", exclude=["more"])) == 6


def test_class_folders_keep_the_order_of_earlier_releases():
    photos("split/{s}/{o}/{c}/{i}.png", i=range(1))
    paths = [Path("split", path).absolute() for path in read("split")]
    assert paths == list(read_folder(Path("split").absolute()).paths) != sorted(paths)


def test_a_folder_that_may_not_be_read_is_named():
    with tempfile.TemporaryDirectory() as root:  # the parents of tmp_path are closed to other users
        Path(root).chmod(0)
        with as_nobody(), pytest.raises(DataError, match=f"{root}: Permission denied"):
            read(root)


def test_a_damaged_image_is_named_or_skipped():
    Path("spare/bad.png").write_text("no image")
    with pytest.raises(DataError, match=r"bad\.png.*public\.params\.on_unreadable"):
        read("spare")
    assert len(read("spare", on_unreadable="skip")) == 6


@pytest.mark.parametrize("method", METHODS)
def test_init_names_the_missing_option(method):
    with pytest.raises(ConfigError, match="--public FOLDER"):
        run_init("data", "--method", method)
    with pytest.raises(ConfigError, match="public='FOLDER'"):
        quorate.init("data", method=method)


@pytest.mark.parametrize(
    ("words", "fact"),
    [
        ("--public spare", "--method fedmd"),
        ("--public spare --method fedavg", "fedavg"),
        ("--public spare --method fedavg --epsilon 3", "fedavg"),
        ("--public spare --site", "coordinator"),
        ("--public spaer --method fedmd", "no folder spaer"),
        ("--public data --method fedmd", "owners"),
    ],
)
def test_init_writes_nothing_after_a_mistake(words, fact):
    with pytest.raises((ConfigError, DataError), match=fact):
        run_init("data", *words.split())
    assert not list(Path().glob("*.*ml"))


def test_the_folder_is_relative_to_the_file(monkeypatch):
    Path("plans").mkdir()
    init("fedmd", "--to", "plans/e.yaml")
    spare = Path("spare").resolve()
    assert '"../spare"' in Path("plans/e.yaml").read_text()
    monkeypatch.chdir("data")
    assert Path(read_experiment(Path("../plans/e.yaml")).public.params["root"]).resolve() == spare


def test_a_file_in_a_linked_folder_finds_the_images():
    Path("deep/down").mkdir(parents=True)
    Path("link").symlink_to("deep/down")
    init("fedmd", "--to", "link/e.yaml")
    found = read_experiment(Path("link/e.yaml"))
    assert Path(found.public.params["root"]).samefile("spare") and Path(found.data.params["root"]).samefile("data")


def test_a_folder_among_the_owners_images_is_no_owner():
    photos("data/unlabelled/{i}.png", i=range(6))
    assert "2 owners, 2 classes" in init("fedmd", public="data/unlabelled")


@pytest.mark.parametrize("fault", ["mistyped", "empty", "truncated", "too few"])
def test_check_and_run_name_what_is_wrong_with_the_folder(fault):
    asked = quorate.init("data", method="feddf", backbone="tiny", public="spare", verbose=False)
    first, *others = sorted(Path("spare").iterdir())
    if fault == "mistyped":
        Path("spare").rename("other")
    elif fault == "truncated":
        first.write_bytes(first.read_bytes()[:-30])
    else:
        for file in (first, *others)[4 if fault == "too few" else 0 :]:
            file.unlink()
    (problem,) = quorate.check(asked).problems
    assert "public image" in str(problem) and ("at least 5" if fault == "too few" else "spare") in str(problem)
    with pytest.raises(AggregationError if fault == "truncated" else DataError, match=r"public image|spare"):
        quorate.run(asked, **SHORT)


def test_check_warns_of_few_images_and_of_those_of_the_owners():
    asked = quorate.init("data", method="fedmd", backbone="tiny", public="spare", verbose=False)
    assert any("6 public images" in warning for warning in quorate.check(asked).warnings)
    assert any("test images" in warning for warning in quorate.check(asked, public=folder("data")).warnings)


@pytest.mark.parametrize("method", METHODS)
def test_a_plain_folder_is_distilled_on_without_an_edit(method):
    assert "6 images" in init(method)
    assert not quorate.check("data.yaml").problems
    joint = quorate.run("data.yaml", **SHORT)
    refined = events(read_journal(joint.folder), "refined")
    assert len(refined) >= 3 and all(event.facts["model"] for event in refined)
    if method == "fedmd":
        alone = quorate.run("data.yaml", method={"params": {"digest_epochs": 0}}, **SHORT)
        owner, probe = joint.clients[0]["client"], sorted(Path("spare").iterdir())
        one, other = (quorate.load(run.name, owner=owner).predict_proba(probe) for run in (joint, alone))
        assert not np.array_equal(one, other)


def test_a_run_in_which_some_distillations_fail_finishes_and_counts_them(tmp_path):
    asked = small(paint(Path("images").absolute()), method={"name": "fedmd"}, public=folder("spare"))
    Path("spare").rename("away")
    embedded.stopped(asked, tmp_path, 1)
    Path("away").rename("spare")
    report = embedded.run(asked, tmp_path).report
    assert report.status == "finished"
    assert "spare" in report.warnings[0] and f"1 of {SYNC['versions']}" in report.warnings[1]


def test_a_run_in_which_every_distillation_fails_reads_as_a_success_nowhere():
    init("fedmd")
    Path("spare/0.png").write_bytes(Path("spare/0.png").read_bytes()[:-30])
    ran = command("run", "data.yaml", "--set", "rounds.versions=2")
    assert ran.exit_code == 1 and "0.png" in ran.stdout
    assert command("report", "data", "--html").exit_code == 0
    shown = [
        ran.output,
        *(
            command(*words.split()).output
            for words in ("report data", "report data -v", "runs", "predict data spare/1.png")
        ),
    ]
    for text in (*shown, Path("data.html").read_text()):
        assert "failed" in text and "ready to use" not in text and not re.search("gain (in points|over alone)", text)
    report = json.loads(command("report", "data", "--json").stdout)["report"]
    assert (report["status"], report["accuracy"]["mean"], report.get("benefit")) == ("failed", None, None)


def test_with_sites_the_pool_distils_and_a_run_without_any_distillation_fails(tmp_path):
    federation, asked = Federation(tmp_path), {"method": {"name": "feddf"}, "public": folder("spare")}
    assert federation.run("whole", **asked).report.status == "finished"
    shutil.rmtree("spare")
    report = federation.run("without", **asked).report
    assert report.status == "failed" and "spare" in report.reason
    kept = KeptResults(tmp_path / "north" / "private")
    assert kept.has_final("whole") and not kept.has_final("without")
    send = federation.send
    federation.send = lambda task, site: site and send(task, site)
    report = federation.run("no-pool", **asked).report
    assert report.status == "failed" and "quorate worker --pool" in report.reason


def test_check_says_who_distils_with_sites_and_only_warns_of_a_folder_that_may_be_elsewhere():
    Path("e.yaml").write_text(
        "name: e\nsites: [a, b]\nmodel: tiny\nmethod: fedmd\npublic: {name: folder, params: {root: gone}}"
    )
    said = command("check", "e.yaml")
    warnings = [line for line in said.stdout.splitlines() if line.startswith("# warning:")]
    assert said.exit_code == 0 and "pool" in said.stdout and any("gone" in line for line in warnings)
