"""`quorate label` remembers its model, and in the folder of a site works for the federation."""

import shutil
from pathlib import Path

import pytest

import quorate
from quorate.cli.up_sites import Federation as Coordinator
from quorate.infra.local.local_servers import free_ports
from quorate.use.labelling.joint_model import JointModel
from quorate.use.labelling.next_step import next_step
from quorate.use.labelling.page_state import PageState
from tests.support.labelling import answer, draw, names, opened, rows_of, save, truth
from tests.support.site_federation import Federation, command

ARCHIVE = Path("archive")
BATCH = Path("batch.csv")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def said(line):
    done = command(*line.split())
    assert done.exit_code == 0, done.output or done.exception
    return " ".join(done.output.split())


def fill_in():
    save(BATCH, [row | {"label": truth(row["path"])} for row in rows_of(BATCH)])


def labelled_archive():
    with opened(draw(ARCHIVE, *names(120))) as session:
        answer(session, 30)


def test_the_model_helps_until_it_is_gone_or_forgotten(monkeypatch):
    labelled_archive()
    said("init archive --backbone tiny")
    said("run archive.yaml --name joint --set rounds.versions=1")
    said("export joint --to copy-of-joint")
    helped = []
    on = JointModel.on
    monkeypatch.setattr(JointModel, "on", lambda *given: helped.append(1) or on(*given))
    again = said("label archive --model copy-of-joint --next batch.csv").rpartition("then quorate ")[2]
    fill_in()
    assert "joint" in said(again) and len(helped) == 2
    Path("copy-of-joint").rename("away")
    fill_in()
    assert "--no-model" in said(again) and len(helped) == 2
    Path("away").rename("copy-of-joint")
    said("label archive --no-model --next batch.csv")
    assert "joint" not in said("label archive --next batch.csv") and len(helped) == 2


def test_an_invitation_brings_the_classes_and_the_advice_is_to_join():
    Path("up").mkdir()
    options = {"public": f"127.0.0.1:{free_ports(1)[0]}", "listen": "127.0.0.1"}
    coordinator = Coordinator.prepare(Path("up"), ["north"], options, ["amber", "blue", "cyst, large"])
    shutil.copy(coordinator.keys.invitation_of("north"), "north.invitation")
    draw(ARCHIVE, *names(40))
    assert "3 classes: amber, blue, cyst, large" in said("label archive --backbone tiny --next batch.csv")
    fill_in()
    advice = said("label archive --answers batch.csv")
    assert "quorate join north.invitation archive" in advice and "quorate run" not in advice
    assert "0 to 4 will test" in advice  # the site has no level yet


@pytest.mark.parametrize("options", ["--classes amber,blue", "--classes amber --public 127.0.0.1:1"])
def test_up_refuses_classes_that_no_invitation_could_pass_on(options):
    error = command("up", *options.split()).exception
    assert error.exit_code == 2 and "--classes" in str(error)
    assert not Path(".quorate").exists()


def test_a_site_labels_with_the_classes_of_its_last_run(tmp_path, monkeypatch):
    classes = tuple(own.name for own in Federation(tmp_path).run("joint").report.classes)
    monkeypatch.chdir(tmp_path / "north")
    with opened(draw(ARCHIVE, *names(40)), classes=()) as session:
        assert session.classes == classes
        assert any("--model joint" in finding.text for finding in session.findings)
        assert next_step(session, ARCHIVE).commands[0] == "quorate init archive --site --force"


def test_the_command_and_the_page_of_a_site_do_not_advise_to_train_alone():
    labelled_archive()
    said("init archive --site")
    said("label archive --next batch.csv")
    fill_in()
    advice = said("label archive --answers batch.csv")
    assert "coordinator" in advice and "quorate init" not in advice
    with opened(ARCHIVE) as session:
        state = PageState(session, next_step(session, ARCHIVE)).current()["state"]
    assert "coordinator" in state["advice"] and not state["commands"]


@pytest.mark.parametrize(("level", "facts"), [("masks", ["none will test", "--test N"]), ("noise", ["about 1 will"])])
def test_the_forecast_is_for_the_level_of_the_site(level, facts):
    labelled_archive()
    said(f"init archive --site --protection {level}")
    forecast = said("label archive --next batch.csv").partition("of 30 labels")[2]
    assert all(fact in forecast for fact in facts) and "cross-validate" not in forecast


def test_a_site_with_noise_learns_that_it_must_confirm_a_new_class():
    labelled_archive()
    said("init archive --site")
    (image, *_) = quorate.next_images(ARCHIVE, ["amber", "blue", "green"])
    quorate.next_images(ARCHIVE, answers={image: "green"})
    with opened(ARCHIVE, classes=()) as session:
        text = next_step(session, ARCHIVE).text
    assert "green" in text and "site.yaml" in text
