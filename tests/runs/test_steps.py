"""A loop that dies before or after each kind of operation there is, in every mode, and is started again, ends the same.

The kinds are those of an undisturbed run, so none is forgotten: what is put, deleted, sent, uploaded, and said.
It also dies at evenly spaced operations, so that the first and the last versions are tried too.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median_low
from typing import Any

import pytest

from tests.support.crashes import Snapshots, facts, places
from tests.support.embedded import Fuse, Fused, Killed, ignore, runtime
from tests.support.product import Commits, Experiment, Runtime, plan, run_folder
from tests.support.product import run as runs
from tests.support.run_audit import whole
from tests.support.small_runs import EVERY_MODE, in_mode, small
from tests.support.sweeps import Sweep
from tests.support.toys import paint

PLAN, DESCRIBE, INIT = {"put experiment.json"}, {"send describe", "upload start", "say describe done"}, {"send init"}
ASK, WORK = {"decide asked", "send train", "decide sent"}, {"upload private", "upload updates", "say train done"}
FOLD = {"decide closed", "put models", "put journal", "put versions", "trim"}
EVALUATE, REPORT = {"send evaluate", "say evaluate done"}, {"put final.json", "delete the stream", "forget"}
TABLE = PLAN | DESCRIBE | INIT | ASK | WORK | FOLD | EVALUATE | REPORT
"""The steps of a run, from the experiment to its report. `delete updates` and more come with some modes."""


@dataclass
class Steps:
    """Notes each operation by its kind."""

    seen: list[str] = field(default_factory=list)

    def around(self, operation: Callable[..., Any], *given: Any, **named: Any) -> Any:
        self.seen.append(kind_of(operation.__name__, *given))
        return operation(*given, **named)

    def middle(self, kind: str) -> int:
        """The number of the middle operation of a kind."""
        return median_low(place for place, seen in enumerate(self.seen, start=1) if seen == kind)


def kind_of(name: str, *given: Any) -> str:
    """What an operation is called in the table."""
    match name:
        case "put" | "delete" if given[0].startswith("runs/"):
            return f"{name} {given[0].split('/')[2]}"
        case "upload":
            return f"upload {given[0].key.split('/')[2]}"
        case "send":
            return f"send {given[0].kind}"
        case "append":
            body = json.loads(given[2])
            return f"decide {body['kind']}" if given[1] == "decision" else f"say {_kind(body['task_id'])} done"
        case "delete":
            return "delete the stream"
    return name


def _kind(task_id: str) -> str:
    return next((k for k in ("describe", "init", "evaluate", "merge") if k in task_id), "train")


def lives(experiment: Experiment, root: Path, step: Steps | Snapshots) -> run_folder.Outcome:
    """One life of a run, of which every operation is noted."""
    plain = runtime(root)
    worker = plain.bus.execute.__self__  # type: ignore[attr-defined]
    upload = worker._blobs.upload
    worker._blobs.upload = lambda *given: step.around(upload, *given)
    worker.stream = Fused(plain.stream, step, "append")  # type: ignore[arg-type]
    noted = {
        "blobs": Fused(plain.blobs, step, "put", "delete"), "state": Fused(plain.state, step, "forget"),
        "stream": Fused(plain.stream, step, "append", "trim", "delete"), "bus": Fused(plain.bus, step, "send"),
    }  # fmt: skip
    outcome = runs.execute(plan(experiment), Runtime(**noted), "r", ignore)
    whole(Commits("r", plain.blobs))
    return outcome


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"), per_class=4)


@pytest.mark.parametrize("mode", EVERY_MODE)
def test_killed_at_each_step_a_run_ends_as_if_undisturbed(
    images: Path, tmp_path: Path, mode: str, sweep: Sweep
) -> None:
    made = in_mode(images, EVERY_MODE[mode])
    alone = Steps()
    undisturbed = facts(lives(made, tmp_path / "alone", alone))
    lacking = {"upload private"} if mode == "init's fedclip" else set()  # its lossless codec keeps no residual
    assert TABLE - set(alone.seen) == lacking
    points = [
        (alone.middle(kind), after)
        for kind in sorted(set(alone.seen))
        for after in ((False, True) if kind in ASK | FOLD else (False,))  # behind one is before the next
    ]
    snapshots = Snapshots(tmp_path / "copied", sorted({*sweep(points), *sweep(places(len(alone.seen), 14))}))
    lives(made, snapshots.root, snapshots)
    assert snapshots.count == len(alone.seen)
    for place, after in snapshots.points:
        outcome = lives(made, snapshots.folder((place, after)), Steps())
        assert facts(outcome) == undisturbed, f"killed {'after' if after else 'before'} {alone.seen[place - 1]}"


@pytest.mark.parametrize("after", [False, True], ids=["before", "after"])
def test_killed_while_its_results_are_kept_they_are_there_once_and_whole(
    images: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, after: bool
) -> None:
    made = small(images)
    outcome = lives(made, tmp_path, Steps())
    step, rename = Fuse(1, after), Path.rename
    with monkeypatch.context() as patched, pytest.raises(Killed):
        patched.setattr(Path, "rename", lambda *given: step.around(rename, *given))
        run_folder.save(outcome, made, tmp_path / "runs")
    assert (tmp_path / "runs" / "r").exists() == after
    kept = run_folder.save(lives(made, tmp_path, Steps()), made, tmp_path / "runs")
    assert {p.name for p in kept.iterdir()} >= {"report.json", "adapter.safetensors", "journal.jsonl"}
