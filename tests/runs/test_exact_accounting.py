"""A site pays for what it has released, and its noisy counts cost nothing more."""

import json
import shutil
from datetime import timedelta
from math import exp, sqrt

import pytest
from scipy.integrate import quad
from scipy.optimize import brentq

from quorate.schemas.messages import OWN
from quorate.workers.governance._announcement import TermsAnnouncer
from quorate.workers.privacy import answers
from tests.support.private_site import PRIVACY, Hospital, folder
from tests.support.product import Data, Ledger, Policy, pack, unpack
from tests.support.toys import paint, table

EXACT = {"epsilon": 8, "accounting": "exact"}
SCORED = {"noisy_scores": True, "alone": False}


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    return folder(paint(tmp_path_factory.mktemp("images"), domains=("flat",)))


def integrated(noises, delta=1e-5):
    """Epsilon from the definition, without the product's library: the privacy loss of all releases is N(v / 2, v)."""
    v = sum(z**-2 for z in noises)

    def excess(epsilon):
        def density(loss):
            return (1 - exp(epsilon - loss)) * exp(-((loss - v / 2) ** 2) / (2 * v)) / sqrt(6.283185307 * v)

        return quad(density, epsilon, epsilon + 12 * sqrt(v), epsabs=1e-13)[0] - delta

    return brentq(excess, 0, 40)


def train(site, run, base, noise=None):
    return site.task(base, noise).model_copy(update={"run": run})


def refusal(site, task):
    """Why the site refuses a task of any run; empty if it answers."""
    site.bench.worker.handle(task.model_dump_json())
    *_, last = Ledger(site.bench.worker.site.data.private).records(pytest.fail)
    return last.content["message"] if last.what != "answer" else ""


def spent(root):
    return Ledger(root / "private").spending().exact(1e-5)


def counts(site, base=3):
    site.asked += 1
    task = site.office.task("evaluate", f"e{site.asked}", [site.name], model=site.model, base=base)
    (result,) = site.bench.do(task).results
    assert result.model_dump(exclude_defaults=True).keys() <= {"client", "noisy_counts", "private"}
    assert result.private is None or result.private.key.startswith(OWN), "the personal model stays at the site"
    return result.noisy_counts


@pytest.mark.parametrize(("policy", "runs"), [(EXACT, 5), ({"epsilon": 8}, 2)])
def test_five_runs_at_epsilon_3_fit_into_8_only_if_the_site_opts_in(tmp_path, data, policy, runs):
    site = Hospital(tmp_path, data, policy=policy)
    assert not any(refusal(site, train(site, f"r{run}", base)) for run in range(runs) for base in range(3))
    assert "of 8 left, and the run needs 3" in refusal(site, train(site, "last", 0))
    assert spent(tmp_path) == pytest.approx(integrated([site.noise] * 3 * runs), abs=1e-5)
    assert round(integrated([site.noise] * 15), 2) == 7.67


def test_the_announced_rest_fits_and_no_more(tmp_path, data):
    site = Hospital(tmp_path, data, policy=EXACT)
    site.bench.do(site.task(noise=0.7 * site.noise))
    assert spent(tmp_path) == pytest.approx(integrated([0.7 * site.noise]), abs=1e-5)
    left = TermsAnnouncer("north", site.bench.worker.site.data).terms().left
    greedy = Hospital(tmp_path, data, "w2", privacy=PRIVACY | {"epsilon": left + 0.001})
    fitting = Hospital(tmp_path, data, "w3", privacy=PRIVACY | {"epsilon": left})
    assert "left, and the run needs" in refusal(site, train(greedy, "greedy", 0))
    assert not any(refusal(site, train(fitting, "fitting", base)) for base in range(3))
    assert integrated([0.7 * site.noise, *[fitting.noise] * 3]) == pytest.approx(8, abs=1e-4)


@pytest.mark.parametrize("masked", [False, True])
def test_a_repeat_is_free_but_new_noise_after_a_restored_backup_is_charged(tmp_path, data, masked):
    site, record = Hospital(tmp_path, data, secure_aggregation=masked), tmp_path / "private" / answers.FILE
    site.train(0)
    shutil.copy(record, tmp_path / "backup")
    site.train(1), Hospital(tmp_path, data, "w2", secure_aggregation=masked).train(1)
    assert spent(tmp_path) == pytest.approx(integrated([site.noise] * 2), abs=1e-5)
    shutil.copy(tmp_path / "backup", record)
    site.train(1)
    assert spent(tmp_path) == pytest.approx(3, abs=1e-4)
    if not masked:
        exact = Hospital(tmp_path, data, "w3", policy=EXACT)
        assert "beyond epsilon 3" in exact.bench.fail(exact.task(2)).message


def test_a_new_run_must_fit_beside_all_that_an_active_one_may_spend(tmp_path, data, monkeypatch):
    site = Hospital(tmp_path, data, policy=EXACT | {"epsilon": 4})
    site.train()
    new = site.office.task("describe", "d").model_copy(update={"run": "new"})
    assert "may still spend" in refusal(site, new)
    monkeypatch.setattr("quorate.workers.governance.spending.ACTIVE", timedelta(0))
    assert not refusal(site, new)


def test_of_two_runs_side_by_side_one_finishes_and_the_budget_holds(tmp_path, data):
    sites = {name: Hospital(tmp_path, data, name, policy=EXACT | {"epsilon": 4}) for name in "ab"}
    done = [run for base in range(3) for run, site in sites.items() if not refusal(site, train(site, run, base))]
    assert done == ["a", "b", "a", "a"]
    assert spent(tmp_path) == pytest.approx(integrated([sites["a"].noise] * 4), abs=1e-5) and spent(tmp_path) < 4


def test_an_old_ledger_keeps_its_charges_and_its_run_goes_on_for_free(tmp_path, data):
    Hospital(tmp_path, data).train(0)
    file = Ledger(tmp_path / "private").path
    lines = map(json.loads, file.read_text().splitlines())
    old = ({key: value for key, value in line.items() if key not in ("release", "noise_multiplier")} for line in lines)
    file.write_text("".join(json.dumps(line) + "\n" for line in old))
    site = Hospital(tmp_path, data, "w2", policy=EXACT)
    site.train(1)
    assert spent(tmp_path) == 3 and Ledger(file.parent).spending().left(Policy(**EXACT), 1e-5) == 5
    assert not refusal(site, train(site, "new", 0))
    assert spent(tmp_path) == pytest.approx(3 + integrated([site.noise]), abs=1e-5)


@pytest.mark.parametrize(("policy", "tables"), [(EXACT, 2), ({"per_class": False}, 1)])
def test_counts_leave_once_and_cost_what_the_updates_have_cost(tmp_path, data, policy, tables):
    site = Hospital(tmp_path, data, policy=policy, evaluate=SCORED)
    assert counts(site) is None
    site.train(0), site.train(1)
    assert counts(site, base=2) is None
    before, first = spent(tmp_path), counts(site)
    assert first.noise == pytest.approx(site.noise / sqrt(2) * sqrt(tables)) and bool(first.classes) == (tables == 2)
    assert counts(Hospital(tmp_path, data, "w2", policy=policy, evaluate=SCORED)) == first
    site.model = site.office.put("other", pack(unpack(site.office.blobs.get(site.model)), {"another": "model"}))
    assert counts(site) is None and spent(tmp_path) == pytest.approx(before)


def test_a_patient_with_a_training_image_is_not_counted_and_any_other_once(tmp_path):
    """Patients have six images. The table's own split cuts through the fourth."""
    file = table(paint(tmp_path / "own"), patient=lambda i: f"p{i // 6}", split=lambda i: "test" if i < 20 else "train")
    own = Data(name="csv", params={"file": str(file), "columns": {"group": "patient", "split": "split"}})
    privacy = {"epsilon": 10_000, "unit": "group", "participations": 1}
    site = Hospital(tmp_path, own, privacy=privacy, evaluate=SCORED, use_all_labels=True)
    site.train()
    sent = counts(site)
    assert (sum(sent.outcomes), sum(map(sum, sent.classes))) == pytest.approx((3, 3), abs=0.2)


def test_no_counts_of_other_images_leave_once_the_training_has_begun(tmp_path):
    images = paint(tmp_path / "own")
    Hospital(tmp_path, folder(images / "flat"), evaluate=SCORED).train()
    changed = Hospital(tmp_path, folder(images / "noisy"), "w2", evaluate=SCORED)
    assert changed.bench.fail(changed.office.task("evaluate", "e", ["north"], model=changed.model, base=3)).unreadable


def test_no_other_images_are_trained_on_once_counts_have_left(tmp_path):
    images = paint(tmp_path / "own")
    site = Hospital(tmp_path, folder(images / "flat"), evaluate=SCORED)
    assert site.train() and counts(site)
    changed = Hospital(tmp_path, folder(images / "noisy"), "w2", evaluate=SCORED)
    assert changed.bench.fail(changed.task(1)).unreadable
