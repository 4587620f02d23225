"""What is said of a private run stays true: with copies, for noisy scores, and if it is asked for more versions."""

import json
import re
import shutil
from functools import partial
from math import hypot
from pathlib import Path

import numpy as np
import pytest
import yaml
from click.testing import CliRunner
from PIL import Image
from scipy.optimize import brentq
from scipy.stats import norm
from structlog.testing import capture_logs

import quorate
from quorate import ConfigError
from quorate.api import checks
from quorate.api.findings import Findings
from quorate.data.splitting.owners import owners_of
from quorate.discovery.show import private_run
from quorate.orchestrator.experiment.refused_changes import changed_keys
from quorate.orchestrator.outcome import summary
from quorate.orchestrator.service import submission
from quorate.reports import run_screen
from quorate.schemas.scores.headline import REASONS, bounds
from quorate.schemas.scores.noisy import NoisyCounts
from quorate.status import live_page, run_rows
from quorate.status.snapshot import Snapshot
from quorate.workers.privacy.weak_units import Promise, WeakUnits
from tests.support.hospitals import BACKBONE, SITES, Federation
from tests.support.policies import site_data
from tests.support.product import (
    Data,
    Spool,
    model_card,
    plan,
    read,
    read_experiment,
    read_images,
    run_folder,
    settings,
)
from tests.support.product import quorate as program
from tests.support.toys import paint, table

PRIVACY = {"epsilon": 3, "unit": "image"}
QUICK = {"evaluate": {"alone": False, "personal": False}, "rounds": {"versions": 3}}


def true_epsilon(norms, epsilon=3, delta=1e-5):
    """From the exact curve of the Gaussian mechanism (Balle and Wang, arXiv 1805.06530, theorem 8)."""

    def excess(mu, eps):
        return norm.cdf(mu / 2 - eps / mu) - np.exp(eps + norm.logcdf(-mu / 2 - eps / mu)) - delta

    mu = brentq(excess, 0.01, 100, args=(epsilon,))
    return brentq(partial(excess, norms * mu), 0, 1e5)


def assert_bound(said, norms):
    assert 0 <= float(re.search(r"(?:is|then) up to (\d+\.?\d*)", said)[1]) - true_epsilon(norms) <= 0.1


def command(*words):
    result = CliRunner().invoke(program, list(words), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return " ".join(result.output.split())


def refusal(*words):
    with pytest.raises(ConfigError) as refused:
        command(*words)
    return str(refused.value)


def with_copies(root, owner="north"):
    """One picture in ten files, no two of which have the same pixels."""
    paint(root, domains=SITES, per_class=8)
    for number in range(1, 10):
        pixels = np.array(Image.open(root / owner / "green/000.png"))
        pixels.flat[number] ^= 1
        Image.fromarray(pixels).save(root / owner / f"green/copy{'-abcdefghi'[number]}.png")
    return root


def private(**changes):
    document = {"sites": SITES, "model": BACKBONE, "method": "logistic", "privacy": PRIVACY}
    return read(document | QUICK | changes, "r", {})


def weak_units(root, unit="image", *, has_masks=True, patient=None):
    params = {"file": str(table(root, patient=patient or str)), "columns": {"group": "patient"} if patient else {}}
    data, cache = Data(name="csv", params=params, partition={"name": "by_domain"}), settings.read().cache
    owners = owners_of(read_images(data, cache), data, seed=0, independent=True)
    return WeakUnits(owners, Promise(3, 1e-5, unit, has_masks), cache)


def test_every_kind_of_copy_counts_and_removing_them_is_the_cure(tmp_path):
    own = paint(tmp_path, domains=("a", "b"), per_class=3)
    picture = Image.open(own / "a/green/000.png").resize((128, 128), Image.Resampling.BICUBIC)
    picture.save(original := own / "a/green/000.png")
    assert weak_units(own).warnings() == []
    picture.resize((96, 96)).save(own / "a/green/small.png")
    picture.save(own / "a/blue/other-class.png", "JPEG", quality=95)
    (own / "a/green/link.png").symlink_to(original)
    shutil.copy(original, own / "b/green/other-owner.png")
    for has_masks, norms in ((True, (2, 4)), (False, (hypot(1, 1), hypot(3, 1)))):
        for said, bound in zip(weak_units(own, has_masks=has_masks).warnings(), norms, strict=True):
            assert_bound(said, bound)
    _, line = weak_units(own).listing()
    for file in set(re.findall(r"\S+\.png", line)) - {str(original)}:
        (tmp_path / file).unlink()
    assert weak_units(own).warnings() == []


def test_pictures_that_look_alike_are_not_called_copies_and_an_identical_file_adds_no_unit(tmp_path):
    own, rng = paint(tmp_path, domains=("a", "b"), per_class=3), np.random.default_rng(0)
    scene = np.array(Image.fromarray(rng.integers(0, 256, (4, 4, 3), dtype=np.uint8)).resize((128, 128)))
    for number in range(6):
        shot = np.clip(scene + rng.normal(0, 2, scene.shape), 0, 255).astype(np.uint8)
        Image.fromarray(shot).save(own / f"a/green/shot{number}.png")
    (alike,) = weak_units(own).warnings()
    assert "look alike" in alike and "If they are copies" in alike and "does not hold" not in alike
    shutil.copy(own / "a/green/shot0.png", own / "a/green/again.png")
    assert_bound(*weak_units(own).warnings(), 6)
    assert [line.count(".png") for line in weak_units(own).listing()] == [7]


def test_patients_are_warned_of_if_only_images_are_hidden_or_they_share_a_file(tmp_path):
    own = paint(tmp_path, domains=("a", "b"), per_class=4)
    shutil.copy(own / "a/blue/000.png", own / "a/blue/001.png")
    by_patient = partial(weak_units, own, patient=lambda i: f"p{i // 4}")
    (patients,) = by_patient().warnings()
    assert_bound(patients, 4)
    assert "unit: auto" in patients and by_patient("auto").warnings() == []
    shutil.copy(own / "a/blue/000.png", own / "a/green/001.png")
    (shared,) = by_patient("auto").warnings()
    assert "several patients" in shared
    assert_bound(shared, 2)
    assert_bound(*weak_units(own, "group", patient=lambda i: f"p{i % 12}").of_shared_groups(), 2)


def test_a_file_in_several_rows_is_one_image_and_a_copy_among_given_test_images_costs_nothing(tmp_path, capsys):
    file = table(own := paint(tmp_path / "own", per_class=4), split=lambda i: "train" if i % 4 else "test")
    rows = file.read_text().splitlines()
    file.write_text("\n".join([*rows, *rows[1:3] * 5]))
    quorate.init(file, backbone="tiny", epsilon=3)
    assert "does not hold" not in (said := capsys.readouterr().err) and f"{len(rows) - 1} images" in said
    shutil.copy(own / "flat/amber/000.png", own / "flat/amber/001.png")
    quorate.init(file, backbone="tiny", epsilon=3)
    assert "up to" not in capsys.readouterr().err


def test_init_says_when_it_compares_only_identical_files(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(private_run, "MOST_DECODED", 10)
    own = paint(tmp_path / "own", domains=SITES, per_class=8)
    for owner in SITES[1:]:
        shutil.copy(own / SITES[0] / "green/000.png", own / owner / "green/copy.png")
    quorate.init(own, backbone="tiny", epsilon=3)
    assert_bound(said := capsys.readouterr().err, 3**0.5)  # each of three owners adds its own noise
    assert "only identical files" in said


def test_a_simulation_warns_of_copies_and_answers_for_more_versions_with_its_budget(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert_bound(command("init", str(with_copies(tmp_path / "own")), "--backbone", "tiny", "--epsilon", "3"), 10)
    file = tmp_path / "own.yaml"
    file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | QUICK | {"model": BACKBONE}))
    for words in (("check", "own.yaml"), ("run", "own.yaml", "--name", "r"), ("report", "r")):
        assert_bound(command(*words), 10)

    again, both = ("run", "own.yaml", "--resume", "r", "--set"), f"{true_epsilon(2**0.5) + 0.005:.2f}"
    for versions in (2, 30):
        said = refusal(*again, f"rounds.versions={versions}")
        assert "in rounds.versions:" in said and "spent epsilon 3 of 3" in said and both in said
    assert "in privacy.epsilon:" in refusal(*again, "privacy.epsilon=8")
    assert both in command("run", "own.yaml", "--name", "later", "--set", "start_from=r")
    assert both in command("run", "runs/r/experiment.yaml", "--resume", "r", "--set", "rounds.versions=9")
    with pytest.raises(ConfigError, match=rf"rounds.versions: .*{both}"):
        quorate.run(yaml.safe_load(file.read_text()) | {"rounds": {"versions": 9}}, name="r")
    advice = submission._has_finished(Spool().job("r"), plan(read_experiment(file)))
    assert both in advice and "rounds.versions" not in advice


def test_submit_answers_for_more_versions_with_the_budget_of_the_sites(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    submission.submit(Spool(), plan(private()), "r")
    with pytest.raises(ConfigError, match=r"rounds.versions: .*epsilon 3.* 4\.47.* charges 6"):
        submission.submit(Spool(), plan(private(rounds={"versions": 9})), "r")


@pytest.mark.parametrize(
    ("changes", "named"),
    [
        ({"privacy": None}, ["privacy"]),
        ({"privacy": PRIVACY | {"participations": 2}}, ["privacy.participations"]),
        ({"privacy": {"epsilon": 3, "unit": "client"}, "method": "fedavg"}, ["method.name", "privacy.unit"]),
        ({"secure_aggregation": True}, ["secure_aggregation"]),
        ({"sites": SITES[:2]}, ["sites"]),
        ({"rounds": {"versions": 9}, "seed": 1}, ["rounds.versions", "seed"]),
    ],
)
def test_a_refusal_names_only_the_keys_that_were_changed(changes, named):
    assert sorted(changed_keys(private(), private(**changes))) == named


def test_a_site_is_warned_by_its_check_only_if_it_has_a_budget(tmp_path):
    data = Data(params={"root": str(with_copies(tmp_path) / "north")})
    for policy, kind in (({"epsilon": 3}, "warnings"), ({}, "facts")):
        checks.check_site(site_data(data=data, policy=policy), settings.read(), findings := Findings(quiet=True))
        assert_bound(" ".join(getattr(findings, kind)), 10)
        assert any("epsilon" in warning for warning in findings.warnings) == bool(policy)


@pytest.fixture(scope="module")
def at_sites(tmp_path_factory):
    """The folder, the outcome and the log of a run in which north has copies."""
    root, made = tmp_path_factory.mktemp("sites"), private(privacy=PRIVACY | {"epsilon": 30})
    with capture_logs() as logs:
        outcome = Federation(root, with_copies(root / "images")).run(made)
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(root)
        run_folder.save(outcome, made)
    return root, outcome, logs


def test_only_the_site_learns_of_its_copies(at_sites):
    root, outcome, logs = at_sites
    (warning,) = (line["reason"] for line in logs if "copies" in line.get("reason", ""))
    assert "north/green" in warning and "look alike in 1 set" in warning
    stored = (file.read_bytes() for file in (root / "blobs").rglob("*") if file.is_file())
    assert not any(b"copies" in content for content in stored) and "copies" not in str(outcome.events)


def test_approve_warns_the_owner_of_copies(tmp_path, monkeypatch):
    own = with_copies(tmp_path / "images")
    federation = Federation(tmp_path, own, settings={"north": {"policy": {"approve": True}}})
    federation.run(private(start_s=1))
    site = {"data": {"params": {"root": str(own / "north")}}, "private": "north", "policy": {"approve": True}}
    (tmp_path / "site.yaml").write_text(json.dumps(site))
    monkeypatch.chdir(tmp_path)
    assert_bound(command("approve", "r", "--yes"), 10)


def bare_percentages(text):
    """Those that are no interval, and are not followed by one. Charts, weights and waste are exact."""
    text = re.sub(r"<table.*?</table>", lambda found: "" if "weight" in found[0] else found[0], text, flags=re.DOTALL)
    text = re.sub(r"<style.*?</style>|<svg.*?</svg>|<[^>]*>", " ", text, flags=re.DOTALL)
    headline = r"about \d+ % (on about \d+ test images \(95 % interval |\()\d+ to \d+\)"
    headline += r"|about \d+ % 95 % interval \d+ to \d+"
    others = r"(about \d+ % \()?\d+ to \d+ %|95 % interval|(wasted|asked for,) [\d.]+ %"
    text = re.sub(f"{headline}|{others}", "", " ".join(text.split()))
    return re.findall(r".{,30}\d ?%", text)


def test_no_output_has_a_noisy_figure_without_its_interval(at_sites, monkeypatch):
    root, outcome, _ = at_sites
    monkeypatch.chdir(root)
    command("report", "r", "--html", "page.html")
    said = [command(*words) for words in (["report", "r"], ["report", "r", "-v"], ["runs"], ["compare", "r", "r"])]
    facts = run_folder.read_run_adapter(root / "runs/r" / run_folder.ADAPTER).facts
    card = model_card.write(model_card.CardData(facts, outcome.report, outcome.events, None, 1))
    said += [(root / "page.html").read_text(), card]
    row = run_rows.row_of(run_rows.RunCatalog(settings.read()), Spool(), "r", [], is_stored=True)
    said.append(live_page.render(Snapshot(at=1, rows=[row]), 1))
    for text in said:
        assert bounds(outcome.report.noisy_scores.accuracy) in " ".join(text.split())
        assert not bare_percentages(text)
    assert bare_percentages("about 61 % (45 to 70 %; about 63 % without training)")


def test_a_figure_that_the_noise_hides_is_left_out(at_sites):
    counts = NoisyCounts(outcomes=(1, -2, 3, 1), classes=((2, 1), (-1, 2)), noise=4)
    outcome, sent = at_sites[1], {"noisy_counts": counts.model_dump()}
    events = [event for event in outcome.events if event.event != "evaluated"]
    events.append(next(e for e in outcome.events if e.facts.get("noisy_counts")).model_copy(update={"facts": sent}))
    report = summary.at_version(outcome.report, events, outcome.report.version)
    said = " ".join(run_screen.summary_lines(report, Path("elsewhere"), 200))
    assert REASONS["noise"] in said and "%" not in said and "does not clearly beat" in said and not report.decline
