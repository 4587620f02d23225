"""A task that comes again gets the numbers that it got before, and costs nothing. Any other one is charged."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import torch

from quorate.protection.accounting import cost_of
from quorate.protection.steps.masked_sum import MASKED, sealed_seed
from quorate.schemas.errors import MaskRefused
from quorate.schemas.experiment import with_values
from quorate.schemas.privacy import MaskRequest, Privacy, SecureAggregation, Terms
from quorate.schemas.withdrawals import Withdrawn
from quorate.workers.governance.gate import Gate
from quorate.workers.privacy.answers import Answers
from tests.support.embedded import Killed
from tests.support.private_site import PRIVACY, Hospital, folder
from tests.support.product import KeyHolder, Ledger, fingerprint, pack, unpack
from tests.support.toys import TOY, paint
from tests.support.worker_bench import CLASSES

NOISE = {"protection": "noise"}
METHODS = pytest.mark.parametrize("method", ["clipped_logistic", "fedavg"])


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return paint(tmp_path_factory.mktemp("images"))


@pytest.fixture
def hospital(tmp_path, images):
    """Returns a function that starts a worker of the same site."""
    return lambda method, name="w1": Hospital(tmp_path, folder(images), name, method={"name": method}, policy=NOISE)


def sent_by(site):
    (result,) = site.bench.do(site.task()).results
    return unpack(site.office.blobs.get(result.update))


def charged_tasks(root):
    """How many of the run's three tasks the ledger has charged."""
    (run,) = Ledger(root / "private").spending().runs.values()
    return round(3 * run.training_cost / cost_of(PRIVACY["epsilon"], 1e-5), 3)


def resume_with(site, changes):
    site.office.asked = with_values(site.office.asked, changes)
    site.office.blobs.delete(site.office.setting.key)
    site.office.agree(CLASSES, TOY.fingerprint)


@METHODS
def test_a_resend_and_a_second_worker_get_the_same_numbers_for_one_charge(tmp_path, hospital, method):
    first, second = hospital(method), hospital(method, "w2")
    assert len({fingerprint(sent_by(site)) for site in (first, first, second)}) == 1
    assert charged_tasks(tmp_path) == 1


@METHODS
@pytest.mark.parametrize("interruption", [Killed, Withdrawn], ids=["crash", "withdrawal"])
def test_an_update_that_was_stopped_in_its_upload_is_not_drawn_again(
    tmp_path, hospital, monkeypatch, method, interruption
):
    upload, on_the_wire = Gate.upload, []

    def stopped(gate, key, data):
        upload(gate, key, data)
        if gate.sent[-1].what == "update":
            on_the_wire.append(unpack(data))
            raise interruption

    with monkeypatch.context() as patch, contextlib.suppress(Killed):
        patch.setattr(Gate, "upload", stopped)
        site = hospital(method)
        site.bench.worker.handle(site.task().model_dump_json())
    assert fingerprint(sent_by(hospital(method, "w2"))) == fingerprint(*on_the_wire)
    assert charged_tasks(tmp_path) == 1


@METHODS
def test_a_run_that_resumes_with_a_longer_deadline_pays_nothing_for_its_open_task(tmp_path, hospital, method):
    site = hospital(method)
    before = sent_by(site)
    resume_with(site, {"rounds.deadline_s": 600.0})
    assert fingerprint(sent_by(site)) == fingerprint(before) and charged_tasks(tmp_path) == 1


@METHODS
def test_another_model_for_the_same_version_is_charged_until_the_budget_is_spent(tmp_path, hospital, method):
    site = hospital(method)
    model, sent = unpack(site.office.blobs.get(site.model)), set()
    name = next(name for name in model if name.endswith("weight"))
    for number in range(4):
        site.model = site.office.put(f"model-{number}", pack(model | {name: model[name] + number / 100}))
        if number < 3:
            sent.add(fingerprint(sent_by(site)))
    assert "beyond epsilon 3" in site.bench.fail(site.task()).message
    assert len(sent) == charged_tasks(tmp_path) == 3


def test_two_workers_that_answer_at_the_same_time_send_one_draw(tmp_path):
    both_have_trained = threading.Barrier(2)

    def answer(_):
        answers = Answers(tmp_path, "r", "north", Privacy(epsilon=8), "experiment")
        assert answers.earlier("question") is None
        draw = {"x": torch.randn(8)}
        both_have_trained.wait(60)
        return fingerprint(answers.once("question", 10.0, lambda: draw))

    with ThreadPoolExecutor(2) as workers:
        assert len(set(workers.map(answer, range(2)))) == 1


def test_a_share_opens_only_in_a_sum_as_large_as_the_one_that_it_was_sized_for(tmp_path, images):
    """A coordinator that lowers the floor gets a new, larger share, and not the old one under a weaker seal."""
    rounds = {"versions": 3, "in_flight": 9, "quorum": 9, "floor": 9, "max_staleness": 0}
    site = Hospital(tmp_path, folder(images), secure_aggregation=True, rounds=rounds)
    of_nine = sent_by(site)
    resume_with(site, {"rounds.floor": 3})
    assert not torch.equal(sent_by(site)[MASKED], of_nine[MASKED]) and charged_tasks(tmp_path) == 2
    terms, holder = Terms(run="toy", length=len(of_nine[MASKED]), threshold=3, noised=True), KeyHolder(tmp_path)
    seeds = (sealed_seed("north", "t1", of_nine),)
    holder.check(MaskRequest(terms=terms.model_copy(update={"threshold": 9}), seeds=seeds))
    with pytest.raises(MaskRefused):
        holder.check(MaskRequest(terms=terms, seeds=seeds))
    with pytest.raises(MaskRefused, match="a sum needs 9"):
        holder.sum_masks(MaskRequest(terms=terms.model_copy(update={"threshold": 9}), seeds=seeds))


def test_a_site_at_noise_adds_no_share_without_an_enrolment(hospital):
    site = hospital("clipped_logistic")
    resume_with(site, {"secure_aggregation": SecureAggregation()})
    assert "enrolment" in site.bench.fail(site.task()).message
