"""Sites in runs with differential privacy per image or group: what leaves them, and what they refuse."""

import contextlib
import sqlite3
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import torch

from quorate import StoreError
from quorate.infra.clock import VirtualClock
from quorate.infra.state_store.stream import FileStream
from quorate.learning.privacy.centring import ONE
from quorate.learning.privacy.private_head import GRADIENT, OFFSETS
from quorate.orchestrator.run import execute
from quorate.protection.choice import recorded_protection
from quorate.protection.demands import RunFacts
from quorate.protection.noised import epsilon_at_most
from quorate.protection.steps import masks
from quorate.protection.steps.masked_sum import MASKED
from quorate.schemas.disclosure import disclosures
from quorate.schemas.errors import MaskRefused
from quorate.schemas.events import StartedEvent
from quorate.schemas.privacy import MaskRequest, SealedSeed, Terms
from quorate.workers.execution.worker import Worker
from quorate.workers.privacy import answers
from tests.support.embedded import Fuse, Fused, Killed, ignore, run
from tests.support.policies import site_data
from tests.support.private_site import METHOD, PLUGINS, PRIVACY, ROUNDS, Hospital, folder
from tests.support.product import (
    Commits,
    Data,
    Description,
    FileBlobs,
    FileState,
    KeyHolder,
    Outcome,
    Runtime,
    Site,
    Task,
    fingerprint,
    plan,
)
from tests.support.run_audit import whole
from tests.support.small_runs import events, small
from tests.support.toys import TOY, experiment, paint, table, written
from tests.support.worker_bench import CLASSES

SITES = ("north", "south", "west")


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


def test_an_update_leaves_with_all_the_noise_and_fresh_noise_each_version(tmp_path: Path, images: Path) -> None:
    site = Hospital(tmp_path, folder(images))
    unused = torch.cat([t.flatten() for u in map(site.train, range(3)) for t in (u[OFFSETS][1:], u[GRADIENT])])  # zeros
    assert float(unused.std()) == pytest.approx(site.noise, rel=0.2)  # about five standard errors of 297 numbers
    assert len(unused.unique()) > len(unused) - 10 > 280


@pytest.mark.parametrize("masked", [False, True])
def test_a_repeated_question_gets_the_same_answer_also_after_a_crash(tmp_path: Path, images: Path, masked) -> None:
    def numbers(site: Hospital) -> str:
        sent = site.train()
        return fingerprint({MASKED: sent[MASKED]} if masked else sent)

    before, after = (Hospital(tmp_path, folder(images), name, secure_aggregation=masked) for name in ("w1", "w2"))
    assert len({numbers(site) for site in (before, before, before, after, after)}) == 1
    after.train(1), after.train(2)  # the repeats have cost nothing
    assert "beyond epsilon 3" in after.bench.fail(after.task(3)).message


@pytest.mark.parametrize("share", [0, 0.5])
def test_a_site_refuses_less_noise_than_the_budget_allows(tmp_path: Path, images: Path, share: float) -> None:
    site = Hospital(tmp_path, folder(images))  # one update may have 1 / sqrt(3) = 0.58 of the noise of three
    assert "beyond epsilon 3" in site.bench.fail(site.task(noise=share * site.noise)).message
    site.bench.do(site.task(noise=0.58 * site.noise))
    assert "beyond epsilon 3" in site.bench.fail(site.task(1)).message


@pytest.mark.parametrize("changes", [{"method": {"name": "logistic"}}, {"transforms": [{"name": "momentum"}]}])
def test_a_site_refuses_updates_that_are_not_clipped(tmp_path: Path, images: Path, changes) -> None:
    site = Hospital(tmp_path, folder(images))
    site.office.asked = written(**{"method": METHOD, "privacy": PRIVACY, "rounds": ROUNDS} | changes)
    site.office.agree(CLASSES, TOY.fingerprint)
    assert "needs a method that clips each" in site.bench.fail(site.task()).message


def test_nothing_leaves_if_the_spending_cannot_be_recorded(tmp_path: Path, images: Path) -> None:
    site = Hospital(tmp_path, folder(images))
    (tmp_path / "private").mkdir(exist_ok=True)
    (tmp_path / "private" / answers.FILE).write_bytes(b"damaged" * 100)
    with pytest.raises(StoreError, match="cannot record the spent privacy budget"):
        site.train()
    assert not list(site.office.blobs.keys("t1/"))


def test_a_patient_counts_once_however_many_images_there_are(tmp_path: Path) -> None:
    file = table(paint(tmp_path / "own"), patient=lambda i: f"p{i // 9}")
    data = Data(name="csv", params={"file": str(file), "columns": {"group": "patient"}})

    def units(unit: str) -> int:
        (tmp_path / unit / "private").mkdir(parents=True)
        (tmp_path / unit / "private" / ".secret").write_bytes(b"one split" * 3)
        method = {"name": "clipped_logistic", "params": {"class_weight": "none"}}  # counting classes takes some weight
        privacy = {"epsilon": 10_000, "unit": unit, "participations": 1}
        site = Hospital(tmp_path / unit, data, method=method, privacy=privacy)
        return round(float(site.train()[OFFSETS][0, -1]) / ONE)

    assert 0 < 9 * units("group") == units("image") < 90


def test_a_site_without_groups_refuses_that_unit_at_once(tmp_path: Path, images: Path) -> None:
    site = Hospital(tmp_path, folder(images), privacy=PRIVACY | {"unit": "group"})
    assert "needs a group" in site.bench.fail(site.office.task("describe", "d")).message


def test_the_secret_of_a_site_splits_its_images_and_not_the_seed(tmp_path: Path, images: Path) -> None:
    def split(secret: int, seed: int) -> str:
        root = tmp_path / f"{secret}-{seed}"
        (root / "private").mkdir(parents=True)
        (root / "private" / ".secret").write_bytes(bytes([secret] * 32))
        site = Hospital(root, folder(images), seed=seed)
        sent = site.bench.do(site.office.task("describe", "d")).outputs["description"]
        return str(Description.model_validate_json(site.office.blobs.get(sent)).clients)

    first = split(1, 0)
    assert first == split(1, 1)
    assert any(split(secret, 0) != first for secret in range(2, 8))  # two secrets can give the same counts


def test_sites_that_share_a_folder_have_their_own_answers_and_budgets(tmp_path: Path, images: Path) -> None:
    sites = [Hospital(tmp_path, folder(images), name, name) for name in SITES[:2]]
    assert len({fingerprint(site.train(base)) for site in sites for base in range(3)}) == 6


def test_the_key_holder_refuses_one_seed_twice_in_a_sum(tmp_path: Path) -> None:
    holder, terms = KeyHolder(tmp_path), Terms(run="r", length=1, threshold=2)
    sealed = {
        c: masks.seal(bytes(32), bytes(32), holder.public_key(), terms=terms, client=c, task_id="t") for c in "ab"
    }
    seeds = tuple(SealedSeed(client=client, task_id="t", sealed=seed.hex()) for client, seed in sealed.items())
    with pytest.raises(MaskRefused, match="a seed is in the sum twice"):
        holder.sum_masks(MaskRequest(terms=terms, seeds=seeds))


def test_a_lost_record_does_not_renew_the_budget(tmp_path: Path, images: Path) -> None:
    site = Hospital(tmp_path, folder(images))
    site.train()
    (tmp_path / "private" / answers.FILE).unlink()
    assert "no record of what is left" in site.bench.fail(site.task()).message


def test_a_run_gets_no_answer_from_wholly_other_data(tmp_path: Path, images: Path) -> None:
    Hospital(tmp_path, folder(images / "flat")).train()
    site = Hospital(tmp_path, folder(images / "noisy"), "w2")
    assert site.bench.fail(site.task()).unreadable and site.bench.fail(site.task(1)).unreadable


def test_no_refusal_shows_that_a_class_is_small(tmp_path: Path) -> None:
    own = paint(tmp_path / "own", domains=("flat",), per_class=40) / "flat"
    for file in sorted((own / "green").iterdir())[4:]:
        file.unlink()
    (tmp_path / "private").mkdir()
    (tmp_path / "private" / ".secret").write_bytes(bytes([1] * 32))
    assert Hospital(tmp_path, folder(own), policy={"min_count": 5}).train()


def test_no_score_leaves_even_if_all_are_asked_for(tmp_path: Path, images: Path) -> None:
    site = Hospital(tmp_path, folder(images), evaluate={"per_class": True, "personal": True, "score": "auc"})
    (result,) = site.bench.do(site.office.task("evaluate", "e", ["north"], model=site.model, base=3)).results
    assert result.model_dump(exclude_defaults=True).keys() == {"client", "private"}
    assert not any("accurac" in item.what or "confusion" in item.what for item in disclosures({"privacy": PRIVACY}))


class Sites:
    """A bus with a worker for each site. Every task arrives twice."""

    def __init__(self, root: Path, images: Path, fuse: Fuse) -> None:
        self.clock = VirtualClock()
        self.stream: Any = Fused(FileStream(root / "state", self.clock), fuse, "append")
        state, self.workers = FileState(root / "state"), dict[str, Callable[[str], None]]()
        for name, domain in zip(SITES, sorted(images.iterdir()), strict=True):
            site = Site(name, site_data(data=folder(domain), private=root / name, plugins=PLUGINS))
            self.workers[name] = Worker(name=name, stream=self.stream, state=state, cache=root, site=site).handle
        blobs: Any = Fused(FileBlobs(root / "blobs"), fuse, "put")
        self.runtime = Runtime(blobs=blobs, state=state, stream=self.stream, bus=self, key_holder=f"file:{root}/keys")

    def send(self, task: Task, site: str | None) -> None:
        for _ in range(2):
            self.workers[site or SITES[0]](task.model_dump_json())

    def backlog(self, site: str | None) -> int:
        return 0

    def waiting(self, site: str | None) -> str:
        return "unknown"


def masked_run(root: Path, images: Path, fuse: Fuse) -> Outcome:
    protected = {"privacy": PRIVACY, "secure_aggregation": True, "evaluate": {"noisy_scores": False}}
    asked = experiment(sites=SITES, method=METHOD, rounds=ROUNDS, **protected)
    outcome = execute(plan(asked), Sites(root, images, fuse).runtime, "r", ignore)
    whole(Commits("r", FileBlobs(root / "blobs")))
    return outcome


def test_masked_sites_spend_their_budget_once_through_crashes_and_resends(tmp_path: Path, images: Path) -> None:
    crashes = 0
    while True:
        with contextlib.suppress(Killed):
            outcome = masked_run(tmp_path, images, Fuse(17, after=bool(crashes % 2)))
            break
        crashes += 1
        assert crashes < 50
    report = outcome.report
    assert crashes > 2 and (report.status, report.version) == ("finished", 3)
    assert (report.privacy.unit, report.privacy.epsilon) == ("image", pytest.approx(3, abs=1e-4))
    (warned,) = events(outcome.events, "warned")
    assert "rounds.versions" in warned.facts["reason"] and not events(outcome.events, "lost", "rejected")
    for name in SITES:
        with contextlib.closing(sqlite3.connect(tmp_path / name / answers.FILE)) as db:
            assert db.execute("SELECT count(*) FROM answers").fetchone() == (3,)
    evaluated = events(outcome.events, "evaluated")
    assert len(evaluated) == 6 and all(event.facts.keys() <= {"personal_model"} for event in evaluated)
    assert report.accuracy.mean is None and report.benefit is None and outcome.best is None


def test_a_simulation_reports_its_scores_and_the_card_states_the_guarantee(tmp_path: Path, images: Path) -> None:
    rounds = ROUNDS | {"in_flight": 4, "quorum": 4}
    report = run(small(images, method=METHOD, privacy=PRIVACY, rounds=rounds), tmp_path).report
    assert report.accuracy.mean is not None
    account = recorded_protection({"privacy": PRIVACY}).account(RunFacts(StartedEvent(), report.privacy))
    said = " ".join(account.guarantee)
    assert "3.79" in epsilon_at_most(report.privacy, (3 / 2) ** 0.5)  # two of three shares stay secret
    # Another image moves a sum by 2, which halves the noise multiplier 1.39 of the whole run.
    assert "for each image: epsilon 3 of 3 at delta 1e-05" in said and "epsilon is at most 6.71" in said
