"""The last version can be used as soon as it has its scores. The verdict follows, and the report stays the same."""

import re
from dataclasses import dataclass, field
from math import inf
from pathlib import Path
from typing import Any

import pytest

from quorate.infra.state_store.stream import Author, Entry
from quorate.orchestrator.outcome.summary import build_report
from quorate.orchestrator.storage import kept_versions
from quorate.orchestrator.storage.snapshots import Snapshot, StoredRun
from quorate.schemas.from_events._questions import NOT_ARRIVED
from quorate.workers.scoring._questions import Questions
from tests.support import hospitals
from tests.support.crashes import NEVER
from tests.support.embedded import Fuse, Killed
from tests.support.hospitals import SITES, federated, painted
from tests.support.product import (
    ClientResult,
    Commits,
    Event,
    FileBlobs,
    KeptResults,
    Ledger,
    Manifest,
    Outcome,
    Task,
    keys,
    run_folder,
)
from tests.support.site_federation import command

FITTING_S = 365.0
ONE_ROUND = {"versions": 1, "deadline_s": 600}
SETTLING = {"versions": 9, "deadline_s": 600, "tolerance": 1.0}


@dataclass
class Federation(hospitals.Federation):
    """`south` needs `fitting_s` for its own model.

    answers: those that `south` has not sent yet, and when it will. seen: the events that a watcher has got.
    """

    fitting_s: float = FITTING_S
    without_early: tuple[str, ...] = ()  # the sites whose early scores are lost
    answers: list[tuple[float, str]] = field(default_factory=list)
    seen: list[Event] = field(default_factory=list)
    delivered: Snapshot | None = None

    def __post_init__(self) -> None:
        self.seconds = dict.fromkeys(SITES, 0.0)  # their workers are alive
        self.commits = Commits("r", FileBlobs(self.root / "blobs"))

    def watched(self, rounds: dict[str, Any] = ONE_ROUND, fuse: Fuse | None = None, **changes: Any) -> Outcome:
        return self.run(federated(rounds, **changes), watch=self.watch, fuse=fuse)

    def watch(self, event: Event) -> None:
        self.seen.append(event)
        if event.event == "delivered":
            self.delivered = StoredRun(self.commits).newest()

    def events(self, name: str) -> list[Event]:
        return [event for event in self.seen if event.event == name]


class Bus(hospitals.Bus):
    """Holds back each answer of `south` that has an own model in it."""

    federation: Federation

    def read(self, run: str, after: str, until: float) -> list[Entry]:
        answers = self.federation.answers
        while answers and answers[0][0] <= self.clock.now():
            self.stream.append(run, "manifest", answers.pop(0)[1])
        return super().read(run, after, min([until, self.clock.now() + 5]))

    def append(self, run: str, author: Author, body: str) -> Entry | None:
        manifest = Manifest.model_validate_json(body)
        if manifest.worker == "south" and self.is_fitting and not manifest.early:
            return self.federation.answers.append((self.clock.now() + self.federation.fitting_s, body))
        self.is_fitting = manifest.early
        return self.stream.append(run, author, body)

    def _work(self, site: str, task: Task, expires: float, failure: dict[str, Any] | None) -> None:
        worker, self.is_fitting = self._worker(site), False
        worker._gate._stream = self
        self.federation.done.append((site, task))
        with pytest.MonkeyPatch.context() as patch:
            if site in self.federation.without_early:
                patch.setattr("quorate.workers.execution.worker.send_early", lambda *_: None)
            worker.handle(task.model_dump_json())


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return painted(tmp_path_factory.mktemp("images"))


@pytest.fixture(autouse=True)
def slow_verdict(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hospitals, "Bus", Bus)


def numbers(outcome: Outcome) -> dict[str, Any]:
    return outcome.report.model_dump(exclude={"seconds", "virtual_seconds", "encodes"})


def scored(outcome: Outcome) -> list[tuple[int, str | None]]:
    return sorted((event.version, event.client) for event in outcome.events if event.event == "evaluated")


def answers_of(site: Path) -> list[dict[str, Any]]:
    """What a site has said of version 1, by its ledger."""
    return [line.content for line in Ledger(site).records(print) if (line.kind, line.version) == ("evaluate", 1)]


@pytest.mark.parametrize("rounds", [ONE_ROUND, SETTLING], ids=["all", "settled"])
def test_the_model_and_its_scores_do_not_wait_for_a_slow_sites_own_model(
    tmp_path: Path, images: Path, rounds: dict[str, Any]
) -> None:
    federation = Federation(tmp_path, images)
    outcome = federation.watched(rounds)
    (told,), (end,), report = federation.events("delivered"), federation.events("finished"), outcome.report
    assert end.at - told.at >= FITTING_S and told.version == report.version
    of_owners = {"measure": "accuracy", "mean": report.accuracy.mean, "worst": report.accuracy.worst}
    assert told.facts == of_owners | {"headline": report.headline.model_dump(mode="json")}
    assert report.benefit.clients.keys() == set(SITES) and not report.warnings

    adapter = federation.delivered.adapter()
    final = run_folder.checked_adapter(run_folder.save(outcome, federated(rounds), tmp_path) / run_folder.ADAPTER)
    assert adapter.facts.doubt and adapter.facts.model_dump() == final.facts.model_dump()
    early = build_report("r", federation.delivered.events, adapter.facts.sha256)
    assert (early.status, early.accuracy, early.classes) == ("unfinished", report.accuracy, report.classes)
    assert federation.delivered.has_ended
    assert (early.benefit, early.not_compared) == (None, NOT_ARRIVED)  # not the verdict of the two fast sites
    assert keys.early_events("r", report.version) not in set(federation.commits.blobs.keys(keys.root("r")))


def test_the_report_is_that_of_a_run_without_early_scores(tmp_path: Path, images: Path) -> None:
    before = Federation(tmp_path / "before", images, without_early=tuple(SITES))
    expected = before.watched()
    assert not before.events("delivered") and [a.get("early") for a in answers_of(before.root / "south")] == [None]
    for name, sites in (("new", ()), ("mixed", ("east",))):
        federation = Federation(tmp_path / name, images, without_early=sites)
        outcome = federation.watched()
        assert numbers(outcome) == numbers(expected) and scored(outcome) == scored(expected)
        assert len(federation.events("delivered")) == 1


def test_a_crash_around_the_delivery_changes_nothing(tmp_path: Path, images: Path) -> None:
    fuse, whole = Fuse(NEVER), Federation(tmp_path / "whole", images)
    left: list[int] = []
    expected = whole.run(
        federated(ONE_ROUND), fuse=fuse, watch=lambda e: e.event == "delivered" and left.append(fuse.left)
    )
    storing = NEVER - left[0]
    for place, after in (
        (storing - 1, True),
        (storing, False),
        (storing, True),
        (storing + 1, False),
        (storing + 2, True),
    ):
        federation = Federation(tmp_path / f"{place}-{after}", images)
        with pytest.raises(Killed):
            federation.watched(fuse=Fuse(place, after))
        if (place, after) == (storing, True):  # no loop is needed to use it
            events = StoredRun(federation.commits).newest().events
            assert build_report("r", events, None).accuracy == expected.report.accuracy
        outcome = federation.watched()
        assert numbers(outcome) == numbers(expected) and scored(outcome) == scored(expected)
        assert federation.events("delivered") and len(answers_of(federation.root / "south")) == 2


def test_a_site_that_never_finishes_its_own_model_keeps_its_scores(tmp_path: Path, images: Path) -> None:
    federation = Federation(tmp_path, images, fitting_s=inf)
    report = federation.watched({"versions": 1}, pause_s=0).report
    assert report.accuracy.mean == federation.events("delivered")[0].facts["mean"] and not report.missing
    assert report.accuracy.final["south"] is not None and report.benefit.clients.keys() == {"east", "north"}
    assert report.warnings == (
        "the verdict and the search for near copies lack 1 owner, of which only the scores have arrived",
    )


def test_early_scores_are_checked_like_an_answer(tmp_path: Path, images: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    append = Bus.append

    def exaggerate(self: Bus, run: str, author: Author, body: str) -> Entry | None:
        manifest = Manifest.model_validate_json(body)
        if manifest.early and manifest.worker == "south":
            results = [ClientResult(client="south", metrics={"accuracy": 7}), ClientResult(client="east")]
            body = manifest.model_copy(update={"results": tuple(results)}).model_dump_json()
        return append(self, run, author, body)

    monkeypatch.setattr(Bus, "append", exaggerate)
    federation = Federation(tmp_path, images)
    final = federation.watched().report.accuracy.final
    assert build_report("r", federation.delivered.events, None).accuracy.final == final | {"south": None}


def test_with_privacy_per_image_the_early_message_holds_only_noisy_counts(tmp_path: Path, images: Path) -> None:
    private = {"method": "clipped_logistic", "privacy": {"epsilon": 3, "unit": "image"}}
    federation, before = (
        Federation(tmp_path / "new", images),
        Federation(tmp_path / "old", images, without_early=tuple(SITES)),
    )
    assert federation.watched(**private).report.privacy == before.watched(**private).report.privacy
    noisy, early, answer = answers_of(federation.root / "south")
    (last,) = answer["results"]
    assert early["early"] and early["results"] == [{"client": "south", "noisy_counts": noisy}]
    assert last.keys() == {"client", "private", "noisy_counts"} and last["noisy_counts"] == noisy, "one draw of noise"
    assert federation.events("delivered")[0].facts["mean"] is None
    assert [task.task_id for _, task in federation.done] == [task.task_id for _, task in before.done]


def test_a_site_has_its_model_before_it_fits_its_own(
    tmp_path: Path, images: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ask, kept, found = Questions.ask, KeptResults(tmp_path / "south"), []

    def look(self: Questions, most: int) -> None:
        if "south" in self.clients:
            found.append(kept_versions.snapshot(kept, "r", None, None))
        ask(self, most)

    monkeypatch.setattr(Questions, "ask", look)
    federation = Federation(tmp_path, images)
    report = federation.watched(ONE_ROUND | {"keep_sums": True}).report  # so that its last task can come again
    early = build_report("r", found[0].events, None)
    assert found[0].adapter().facts.sha256 == report.adapter_sha256
    assert (early.accuracy.mean, early.benefit) == (report.accuracy.final["south"], None)

    Bus(federation, Fuse(NEVER))._work(*federation.done[-1], inf, None)  # the task comes twice
    assert build_report("r", found[1].events, None).benefit


def test_a_run_in_one_process_can_be_used_while_it_fits_the_own_models(
    tmp_path: Path, images: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.chdir(tmp_path)
    file = (
        f"{{name: toy, data: {{params: {{root: {images}}}}}, model: tiny, method: logistic, rounds: {{versions: 1}}}}"
    )
    Path("toy.yaml").write_text(file)
    with monkeypatch.context() as patched:
        patched.setattr(Questions, "ask", interrupt)
        stopped = command("run", "toy.yaml", "--name", "r")
    said = stopped.stderr
    assert stopped.exit_code == 130, stopped.exception
    assert "version 1: accuracy " in said and "1: ready to use, as in `quorate predict r@1 " in said
    assert not Path("runs/r").exists()  # a script may be waiting for that folder
    so_far = " ".join(command("report", "r").stdout.split())
    accuracy = re.search(r"version 1: accuracy ([\d.]+ % on \d+ test images)", said)[1]
    assert "r@1 is ready to use" in so_far and f"The latest accuracy is {accuracy}" in so_far
    early = command("predict", "r@1", str(images / "east"), "--json")
    assert command("export", "r", "--to", "exported").exit_code == early.exit_code == 0

    assert '"own_images"' in command("run", "--resume", "r", "--json").stdout
    assert command("predict", "r@1", str(images / "east"), "--json").stdout == early.stdout
