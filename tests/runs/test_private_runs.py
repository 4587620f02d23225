"""What `init --epsilon` writes, when a private run charges its sites, and what it tells the coordinator."""

from io import BytesIO

import numpy as np
import pytest
from PIL import Image

import quorate
from quorate import ConfigError
from quorate.api import site_checks
from quorate.api.findings import Findings
from quorate.infra.sites.status import SiteStatus
from quorate.orchestrator.experiment.preflight import read_owners
from quorate.protection.choice import promise_of
from quorate.protection.price import expected_price
from quorate.reports import _result, next_steps
from quorate.schemas.events import StartedEvent
from quorate.schemas.scores.noisy import NoisyCounts, NoisyScores
from quorate.schemas.site_terms import SiteTerms
from quorate.status import live_page
from quorate.status.snapshot import Snapshot
from tests.support.embedded import ignore, run
from tests.support.hospitals import BACKBONE, SITES, Federation
from tests.support.product import FileState, KeyHolder, Ledger, plan, read, run_document, settings
from tests.support.product import run as runs
from tests.support.toys import paint, table

PRIVACY = {"epsilon": 3, "unit": "image"}


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return paint(tmp_path_factory.mktemp("images"), domains=SITES, per_class=12)


def private(**changes):
    document = {"sites": SITES, "model": BACKBONE, "method": "logistic", "privacy": PRIVACY}
    return read(document | {"rounds": {"versions": 6}, "evaluate": {"alone": False}} | changes, "r", {})


def charged(root):
    return [Ledger(root / site).spending().exact(1e-5) for site in SITES]


def why_it_fails(federation, experiment):
    report = runs.execute(plan(experiment), federation.runtime(), "r", ignore).report
    assert (report.status, report.version, charged(federation.root)) == ("failed", 0, [0, 0, 0])
    return report.reason


def test_init_protects_patients_and_each_owner_adds_all_the_noise(tmp_path, capsys):
    file = table(paint(tmp_path / "own"), patient=lambda i: f"p{i // 3}")
    made, said = read(quorate.init(file, backbone="tiny", epsilon=3), "r", {}), capsys.readouterr().err
    assert (made.privacy.unit, made.method.name) == ("auto", "clipped_logistic")
    assert not made.secure_aggregation and made.rounds.in_flight >= 3
    assert "protects each patient" in said and "the full noise" in said
    assert quorate.init(tmp_path / "own" / "flat", backbone="tiny", epsilon=3)["privacy"] == {"epsilon": 3}
    assert "no patients were found" in capsys.readouterr().err


def test_init_keeps_a_method_that_takes_noisy_steps_and_refuses_one_that_takes_none(images):
    made = read(quorate.init(images, method="fedclip", backbone="tiny", epsilon=3), "r", {})
    assert (made.method.name, made.privacy.epsilon, made.secure_aggregation) == ("fedclip", 3, None)
    with pytest.raises(ConfigError, match="method ridge"):
        quorate.init(images, method="ridge", backbone="tiny", epsilon=3)


@pytest.mark.parametrize("epsilon", [0, -1, float("nan"), 1e9, "3"])
def test_init_refuses_a_wrong_epsilon(images, epsilon):
    with pytest.raises(ConfigError, match="epsilon must be a number"):
        quorate.init(images, epsilon=epsilon)


def test_check_and_the_page_say_who_lacks_budget_or_enrolment():
    east = SiteTerms(policy={"protection": "noise", "epsilon": 8}, left=2.0006, threshold=3)
    terms = {"east": east, "north": SiteTerms(policy={"protection": "none"})}
    online, offline = Findings(quiet=True), Findings(quiet=True)
    site_checks._compare_terms(private(secure_aggregation=True), terms, SITES, online)
    site_checks._compare_terms(private(secure_aggregation=True), terms, (), offline)
    for budget, enrolment in (*online.warnings, *map(str, online.problems)), offline.warnings:
        assert "east has epsilon 2 of 8 left, but the run needs 3" in budget and "key-holder enrol north" in enrolment
    assert len(online.problems) == 1
    page = live_page.render(Snapshot(at=1, sites=[SiteStatus(name, "site", 1) for name in terms], terms=terms), 1)
    assert "east has epsilon 2 of 8 left" in page and "north is at the level none, and needs an enrolment" in page


def test_a_lone_site_spends_its_budget_only_if_the_file_asks_for_it(tmp_path, images):
    settings, two = {"south": {"policy": {"epsilon": 2}}}, ("north", "south")
    reason = why_it_fails(
        Federation(tmp_path / "a", images, settings=settings), private(sites=two, start_s=60, pause_s=60)
    )
    *_, answer = Ledger(tmp_path / "a/south").records(pytest.fail)
    assert "south" in reason and "quorate approve" in reason and "epsilon 2 of 2 left" in answer.content["message"]
    Federation(tmp_path, images, settings=settings).run(
        private(sites=two, start_s=60, pause_s=60, rounds={"versions": 2, "quorum": 1})
    )
    assert charged(tmp_path) == pytest.approx([0, 3, 0], abs=1e-4)


def test_nobody_is_charged_if_the_floor_is_out_of_reach(tmp_path, images):
    rounds = {"versions": 6, "in_flight": 4, "floor": 4}
    made = private(method="fedclip", privacy={"epsilon": 3}, secure_aggregation=True, rounds=rounds)
    assert "only 3 owners can train" in why_it_fails(Federation(tmp_path, images), made)


def test_nobody_is_charged_if_the_key_holder_would_refuse_a_site(tmp_path, images):
    holder = KeyHolder(tmp_path / "key-holder")
    settings = {s: {"key_holder": {"public_key": holder.public_key(), "tokens": holder.enrol([s])}} for s in SITES[:2]}
    federation = Federation(tmp_path, images, settings=settings)
    assert "south has no valid token" in why_it_fails(federation, private(secure_aggregation=True))


def test_a_run_that_ends_early_costs_less_and_still_gets_its_scores(tmp_path, images):
    def finish(event):
        if (event.event, event.version) == ("committed", 5):
            FileState(tmp_path / "state").flag("r", "finish")

    made = private(privacy=PRIVACY | {"epsilon": 5000}, secure_aggregation=True, rounds={"versions": 10})
    outcome = Federation(tmp_path, images).run(made, watch=finish)
    report = outcome.report
    assert report.version < 10 and charged(tmp_path) == pytest.approx([report.privacy.epsilon] * 3)
    assert report.privacy.epsilon < 4000 and report.noisy_scores.sites == SITES and report.accuracy.mean is None
    sent = {e.client: e.facts["noisy_counts"] for e in outcome.events if e.event == "evaluated" and e.facts}
    (splits,) = (e.facts["clients"] for e in outcome.events if e.event == "described")
    assert {site: round(sum(sent[site]["outcomes"])) for site in SITES} == {s: splits[s]["test"] for s in SITES}
    assert "an accuracy of about" in next(_result.result(report))

    poor = NoisyCounts(outcomes=(20, 11, 12, 57), classes=((1, 68), (30, 1), (1, -1)), noise=2)
    report = report.model_copy(update={"noisy_scores": NoisyScores.of({"east": poor}, ("good", "crack", "dent"))})
    said = " ".join(run_document.worries(report))
    assert "does not clearly beat zero-shot" in said and "lost 1 class: crack" in said and "may have lost dent" in said
    assert "lack the test images of north" in said
    assert "quorate export" not in str(list(next_steps.after_run(report, tmp_path, {})))


@pytest.mark.parametrize(
    ("evaluate", "said"),
    [({}, "may have wiped out"), ({"per_class": False}, "has checked none")],
    ids=["counted", "unchecked"],
)
def test_a_simulation_warns_of_a_lost_class(tmp_path, evaluate, said):
    """Two classes have nearly the same pixels, so the model cannot find both. Each has enough test images."""
    own = paint(tmp_path / "own", domains=("flat",), per_class=60) / "flat"
    picture = Image.open(BytesIO(min((own / "blue").iterdir()).read_bytes()))
    for number, file in enumerate(sorted([*own.glob("blue/*"), *own.glob("green/*")])):
        pixels = np.array(picture)
        pixels.flat[number] ^= 1
        Image.fromarray(pixels).save(file)
    made = private(
        sites=None, data={"params": {"root": str(own)}}, evaluate={"alone": False} | evaluate, rounds={"versions": 3}
    )
    assert said in " ".join(run_document.worries(run(made, tmp_path).report))


def test_a_model_that_starts_from_another_is_not_called_private():
    experiment = {"privacy": {"epsilon": 1, "delta": 1e-5}}
    assert "the model is private" in promise_of(StartedEvent(experiment=experiment))
    said = promise_of(StartedEvent(experiment=experiment | {"start_from": "january"}))
    assert "is private" not in said and "not the earlier model" in said


def test_the_expected_price_falls_with_the_noise():
    loud, quiet = (expected_price(private(privacy=PRIVACY | {"epsilon": epsilon})) for epsilon in (0.5, 200))
    assert "or more points with 50 images" in loud and "or more" not in quiet


def test_the_floor_counts_only_owners_to_whom_chance_has_left_training_images(tmp_path):
    own = paint(tmp_path, domains=[f"owner{n}" for n in range(30)], per_class=1)
    file = table(own, patient=lambda i: f"p{i // 3}")
    data = {"name": "csv", "params": {"file": str(file), "columns": {"group": "patient"}}, "partition": "by_domain"}
    made = private(sites=None, data=data, privacy=PRIVACY | {"unit": "group"}, secure_aggregation=True)
    owners = read_owners(made, settings.read()).clients.values()
    assert made.rounds.in_flight == sum(len(owner.parts.train) > 0 for owner in owners) < 30
