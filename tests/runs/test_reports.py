"""What real runs show on pages, in Prometheus and in MLflow."""

import base64
import io
import re
import socket

import pytest
from click.testing import CliRunner
from PIL import Image

import quorate
from quorate import ConfigError, DataError
from quorate.orchestrator.monitoring import mlflow, prometheus
from quorate.reports.html import pictures
from tests.support.product import model_card, read_journal, run_folder
from tests.support.product import quorate as cli
from tests.support.small_runs import SYNC, small
from tests.support.toys import experiment
from tests.support.tracking import images, tracked

__all__ = ["images"]

HOSTILE = "<b onclick=x>'%"
PRIVACY = {"epsilon": 8, "unit": "client", "noise_multiplier": 2, "participations": 4}
"""Four versions cost 4.3772."""


@pytest.fixture(scope="module")
def plain(images):
    return quorate.run(small(images), name="plain", verbose=False)


@pytest.fixture(scope="module")
def private(images):
    made = small(images, privacy=PRIVACY, secure_aggregation=True, rounds={**SYNC, "versions": 9})
    return quorate.run(made, name="private", evaluate={"per_class": True}, verbose=False)


def command(*words):
    return CliRunner().invoke(cli, list(map(str, words)), catch_exceptions=False).stdout


def gauges(result, made):
    metrics = prometheus.Metrics("r", made, 3)
    for event in read_journal(result.folder):
        metrics.watch(event)
    return lambda name, **labels: metrics.registry.get_sample_value(f"quorate_{name}", {"run": "r", **labels})


def test_epsilon_is_in_report_history_page_card_and_metrics(private):
    said, events = "epsilon 4.38 of 8 at delta 1e-05", read_journal(private.folder)
    assert [row["epsilon"] for row in private.history] == pytest.approx([0, 4.3772], abs=1e-4)
    assert f"privacy: {said}" in " ".join(command("report", "private").split())
    assert said in private.report().read_text()
    facts = run_folder.read_run_adapter(private.folder).facts
    card = model_card.write(model_card.CardData(facts, private.details, events, None, 0))
    assert said in card and "sums of 4 or more" in card and "no guarantee" not in card
    value = gauges(private, experiment(privacy=PRIVACY))
    assert (value("privacy_epsilon"), value("privacy_epsilon_limit")) == pytest.approx((4.3772, 8), abs=1e-4)


def test_names_stay_text_on_the_card(plain):
    facts = run_folder.read_run_adapter(plain.folder).facts.model_copy(update={"classes": ("~~old~~", "&amp;", "$1$")})
    card = model_card.write(model_card.CardData(facts, plain.details, read_journal(plain.folder), None, 0))
    assert all(escaped in card for escaped in (r"\~\~old\~\~", r"\&amp;", r"\$1\$"))


def test_prometheus_has_the_scores_of_the_last_evaluation(private):
    value, names = gauges(private, experiment()), [row["class"] for row in private.class_scores]
    assert value("score_ratio", score="f1") == private.details.scores.f1
    assert value("class_score_ratio", score="auc", **{"class": "blue"}) == private.class_scores[1]["auc"]
    assert value("accuracy_validation_ratio") == private.history[-1]["validation"]
    cells = [[value("confusion_images", predicted=p, **{"class": c}) or 0 for p in names] for c in names]
    assert cells == private.confusion.tolist()


def test_a_page_shows_pictures_only_on_request(plain):
    assert "image/jpeg" not in plain.report().read_text()
    page, tested = plain.report(pictures=True).read_text(), plain.confusion.sum()
    assert page.count("data:image/jpeg") == tested <= pictures.COUNT
    assert page.count("✓") == plain.confusion.trace()


def test_pictures_of_a_folder_are_small_and_lose_their_metadata(plain, images, tmp_path):
    (tmp_path / "Green").mkdir()
    with pytest.raises(DataError, match="no image"):
        plain.report(pictures=tmp_path)
    with Image.open(images / "flat" / "blue" / "000.png") as blue:
        blue.resize((800, 400)).save(tmp_path / "Green" / "Mrs-Smith.jpg", comment="Mrs-Smith")
    page = plain.report(pictures=tmp_path).read_text()
    jpeg = base64.b64decode(re.search(r'image/jpeg;base64,([^"]+)', page)[1])
    assert "✗ blue" in page and "labelled green" in page
    assert "Mrs-Smith" not in page and b"Mrs-Smith" not in jpeg
    assert Image.open(io.BytesIO(jpeg)).size == (192, 96)


def test_the_images_of_sites_are_not_shown(tmp_path):
    with pytest.raises(ConfigError, match="stay at its sites"):
        pictures.tested_images(experiment(), tmp_path, None)


def test_several_runs_share_a_page_on_which_their_settings_stay_text(plain, images, tmp_path):
    other = quorate.run(small(images), name="other", method="fedavg", model={"prompts": [HOSTILE + " {}"]})
    page = quorate.compare([plain, other]).report(tmp_path / "a.html").read_text()
    assert page.count("<svg") == 5 and HOSTILE not in page and "&lt;b onclick" in page
    for name, result in (("fedclip", plain), ("fedavg", other)):
        assert f"{name}  {100 * result.accuracy:.1f} %" in page
    command("compare", "plain", "other", "--html", tmp_path / "b.html")
    assert (tmp_path / "b.html").read_text() == page


def test_a_run_that_goes_on_is_one_run_in_mlflow_with_each_value_once(images, tmp_path, monkeypatch):
    monkeypatch.setenv("QUORATE_MLFLOW", uri := (tmp_path / "mlruns").as_uri())
    for versions in (1, 3):
        result = quorate.run(small(images), name="tracked", rounds={"versions": versions}, evaluate={"every": 1})
    run, history = tracked(uri)
    assert (run.info.run_name, run.info.status, run.data.params["method.name"]) == ("tracked", "FINISHED", "fedclip")
    assert history("accuracy/mean") == [(row["version"], pytest.approx(row["accuracy"])) for row in result.history]
    command("report", "tracked", "--mlflow", uri)
    assert [step for step, _ in tracked(uri)[1]("loss/train")] == [1, 2, 3]


@pytest.mark.parametrize("domain", [HOSTILE, "../up", "x" * 250])
def test_mlflow_takes_any_name_of_a_domain(plain, tmp_path, domain):
    from tests.support.page_data import renamed

    mlflow.write(renamed(read_journal(plain.folder), {"flat": domain}), uri := (tmp_path / "mlruns").as_uri(), "r")
    assert len([key for key in tracked(uri)[0].data.metrics if key.startswith("accuracy_domain")]) == 2


def test_a_run_finishes_although_mlflow_is_down(images, monkeypatch, capsys):
    monkeypatch.setenv("MLFLOW_HTTP_REQUEST_MAX_RETRIES", "0")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        monkeypatch.setenv("QUORATE_MLFLOW", f"http://me:secret@127.0.0.1:{closed.getsockname()[1]}")
        assert quorate.run(small(images), verbose=False).details.version == 3
    printed = capsys.readouterr().err
    assert printed.count("cannot log to MLflow") == 1 and "secret" not in printed
