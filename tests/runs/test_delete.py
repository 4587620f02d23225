"""`quorate delete` removes one run and nothing else, at the coordinator and at a site."""

import errno
import os
import shutil
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest
from safetensors.torch import load_file

from quorate.infra.local.own_servers import OwnServers
from quorate.infra.site_access import write_environment
from quorate.orchestrator.service.spool import Ending, Submission
from quorate.orchestrator.storage import _deletion, _used_names
from quorate.orchestrator.storage.snapshots import StoredRun
from quorate.workers.governance import _run_files
from tests.support.product import Experiment, FileBlobs, FileState, Ledger, Spool, run_folder
from tests.support.site_federation import Federation, command

RUNS = ("jan", "jan-2", "jan.b")


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    """The coordinator's folder after three runs whose names begin alike. The sites are in north/ and south/."""
    root = tmp_path_factory.mktemp("federation")
    federation = Federation(root)
    for name in RUNS:
        outcome = federation.run(name, method={"name": "logistic"}, rounds={"versions": 1, "keep_sums": True})
        run_folder.save(outcome, Experiment.from_stored(outcome.events[0].facts["experiment"]), root / "runs")
    return root


@pytest.fixture
def coordinator(trained, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(trained, tmp_path / "copy"))
    monkeypatch.setenv("QUORATE_BLOBS", "file:blobs")
    monkeypatch.setenv("QUORATE_STATE", "file:state")


@pytest.fixture
def site(coordinator, monkeypatch):
    monkeypatch.chdir("north")
    monkeypatch.setenv("QUORATE_BLOBS", "http://127.0.0.1:9/no-credentials")


def tree(root="."):
    """All files and folders, without the empty lock files of runs and the names of deleted ones."""
    used = {_used_names.FOLDER.parent, _used_names.FOLDER, *_used_names.FOLDER.glob("*")}
    paths = (path for path in Path(root).rglob("*") if path.suffix != ".lock" and path not in used)
    return {path.as_posix(): path.read_bytes() if path.is_file() else None for path in paths}


def without(before, *places):
    assert all(place in before for place in places)
    return {path: data for path, data in before.items() if not any(Path(path).is_relative_to(p) for p in places)}


def refused(*words, typed=None):
    """The error of a command that has changed nothing."""
    before, said = tree(), command("delete", *words, typed=typed)
    assert said.exception.exit_code == 2 and tree() == before
    return str(said.exception)


def has_sums():
    return any("gram" in load_file(file) for file in Path("blobs/runs/jan").rglob("*.safetensors"))


def test_one_run_goes_from_the_folder_the_store_and_the_service_and_its_namesakes_stay(coordinator):
    job = Spool().job("jan")
    job.submit(submission := Submission(), is_first=True)
    job.end(Ending(submission=submission.id))
    for copy in (".jan-0123456789ab", ".jan-2-0123456789ab", "jan@1", "jan-2@1", "jan@notes"):
        shutil.copytree("runs/jan", f"runs/{copy}")
    Path("blobs/runs/jan/models/.0123456789abcdef").write_bytes(b"an interrupted write")
    FileState(Path("state")).flag("jan", "cancel")
    before, said = tree(), command("delete", "jan", typed="y\n")
    assert said.exit_code == 0, said.exception
    gone = ("runs/jan", "runs/jan@1", "blobs/runs/jan", ".quorate/service/runs/jan", "state/jan@cancel")
    assert tree() == without(before, *gone, "runs/.jan-0123456789ab")
    assert "there is no run 'jan'" in refused("jan", "--yes")
    assert os.listdir(_used_names.FOLDER) == ["jan"]


@pytest.mark.parametrize("typed", ["n\n", "\n", ""])
def test_nothing_goes_without_a_yes(coordinator, typed):
    assert "nothing was deleted" in refused("jan", typed=typed)


@pytest.mark.parametrize("name", ["..", "../north", "jan/..", "jan*", "/", "", "jan\n", "j" * 65])
def test_a_name_cannot_lead_elsewhere(coordinator, name):
    assert "not a valid name" in refused(name, "--yes")


def test_a_folder_that_is_no_run_stays(coordinator):
    shutil.copytree("north/images", "runs/images")
    assert "there is no run 'images'" in refused("images", "--yes")


def test_no_link_is_followed(coordinator):
    shutil.move("runs/jan", "archive")
    Path("runs/jan").symlink_to("../archive")
    Path("runs/jan-2/images").symlink_to("../../north/images")
    Path("blobs/runs/jan-2/images").symlink_to("../../../north/images")
    before = tree("archive"), tree("north")
    assert "only this link" in command("delete", "jan", "--yes").stdout
    assert command("delete", "jan-2", "--yes").exit_code == 0
    Path("blobs/runs/linked").symlink_to("../../north")
    assert "a link" in refused("linked", "--yes")
    assert (tree("archive"), tree("north")) == before and os.listdir("runs") == ["jan.b"]


def test_a_running_or_submitted_run_is_refused(coordinator):
    state = FileState(Path("state"))
    assert state.acquire("jan", "a loop", 5)
    assert "run jan is running" in refused("jan", "--yes")
    state.release("jan", "a loop")
    Spool().job("jan").submit(Submission(), is_first=True)
    assert "quorate cancel jan" in refused("jan", "--yes")
    command("cancel", "jan")
    assert command("delete", "jan", "--yes").exit_code == 0 and not Spool().jobs()


def test_a_run_that_begins_while_the_question_waits_is_refused(coordinator, monkeypatch):
    state = FileState(Path("state"))
    monkeypatch.setattr("click.confirm", lambda _: state.acquire("jan", "a loop", 5))
    assert "run jan is running" in refused("jan")
    state.release("jan", "a loop")


def test_a_model_stays_while_an_unfinished_run_starts_from_it(coordinator):
    Path("blobs/runs/feb").mkdir()
    Path("blobs/runs/feb/experiment.json").write_text(f'{{"start_from": "{Path.cwd()}/runs/jan/adapter.safetensors"}}')
    assert "run feb starts from the model of jan" in refused("jan", "--yes")
    assert "run feb starts from the model of jan" in refused("jan", "--yes", "--keep-result")
    assert command("delete", "jan-2", "--yes").exit_code == 0


def interrupted_at(step, monkeypatch):
    """Whether Ctrl-C came before this many files were deleted."""
    unlink, done = os.unlink, []

    def counting(path, **options):
        if len(done) == step:
            raise KeyboardInterrupt
        done.append(path)
        unlink(path, **options)

    with monkeypatch.context() as patch:
        patch.setattr(os, "unlink", counting)
        return command("delete", "jan", "--yes").exit_code != 0


@pytest.mark.parametrize("where", ["coordinator", "site"])
def test_a_deletion_that_is_interrupted_again_and_again_ends_like_a_whole_one(where, request, monkeypatch):
    request.getfixturevalue(where)
    places = {
        "coordinator": ("runs/jan", "blobs/runs/jan"),
        "site": ("private/jan", "private/.results/jan", "private/.splits/jan.json"),
    }
    expected, store = without(tree(), *places[where]), FileBlobs(Path("blobs"))
    for step in range(30):
        if not interrupted_at(step, monkeypatch):
            break
        left = set(store.keys("runs/jan/"))
        assert "runs/jan/final.json" in left or left <= {"runs/jan/experiment.json"}  # no loop takes up the rest
    assert step > 1 and tree() == expected


def test_the_sums_can_go_while_the_model_stays(coordinator):
    before = tree()
    assert has_sums() and command("delete", "jan", "--yes", "--keep-result").exit_code == 0
    assert tree() == without(before, "blobs/runs/jan") and command("report", "jan").exit_code == 0
    shutil.rmtree("runs/jan-2")
    assert "no result of jan-2 to keep" in refused("jan-2", "--yes", "--keep-result")
    assert command("delete", "jan-2", "--yes").exit_code == 0 and "jan-2" not in command("runs").stdout


def test_no_result_is_kept_in_place_of_a_newer_version(coordinator):
    shutil.copy("blobs/runs/jan/versions/00000001.json", "blobs/runs/jan/versions/00000002.json")
    assert "the store has version 2, which would be lost" in refused("jan", "--yes", "--keep-result")


def test_a_site_refuses_a_run_that_has_got_more_versions_since_it_ended(site):
    ledger = Ledger(Path("private"))
    last = next(record for record in ledger.records(print) if (record.run, record.kind) == ("jan", "train"))
    ledger.append(last.model_copy(update={"version": 1, "time": datetime.now(UTC)}))
    assert "may still be working for run jan" in refused("jan", "--yes")


def test_a_site_deletes_no_other_file_of_its_private_folder(site):
    shutil.copytree("images", "private/jan/pictures")
    shutil.move("private/jan-2/north", "elsewhere")
    Path("private/jan-2/north").symlink_to("../../elsewhere")
    before = tree("private/jan/pictures"), tree("elsewhere")
    assert [command("delete", run, "--yes").exit_code for run in ("jan", "jan-2")] == [0, 0]
    assert (tree("private/jan/pictures"), tree("elsewhere")) == before and not Path("private/jan/north").exists()


def test_a_site_refuses_a_run_that_it_has_just_worked_for_and_has_not_seen_end(site, monkeypatch):
    for file in Path("private/.results/jan").glob("1-*"):
        file.unlink()
    last = max(record.time.timestamp() for record in Ledger(Path("private")).records(print) if record.run == "jan")
    monkeypatch.setattr(time, "time", lambda: last + 1)
    assert "try again in 10 min" in refused("jan", "--yes")
    monkeypatch.setattr(time, "time", lambda: last + _run_files.QUIET_S + 1)
    assert "has not seen the run end" in " ".join(command("delete", "jan", "--yes").stdout.split())
    assert not Path("private/jan").exists()


def test_the_ledger_and_the_spent_epsilon_outlast_a_deletion(tmp_path, monkeypatch):
    federation = Federation(tmp_path, policy={"epsilon": 4})
    private = {"method": {"name": "clipped_logistic"}, "privacy": {"epsilon": 3, "unit": "image", "participations": 2}}
    assert federation.run("jan", **private).report.status == "finished"
    monkeypatch.chdir(tmp_path / "north")
    records = [Path("private", name) for name in (".ledger.jsonl", ".answers.sqlite")]
    before = [file.read_bytes() for file in records]
    assert command("delete", "jan", "--yes").exit_code == 0
    assert [file.read_bytes() for file in records] == before and "jan" not in command("runs").stdout
    assert "quorate approve" in federation.run("feb", start_s=1, pause_s=1, **private).report.reason
    assert "epsilon 1 of 4 left" in records[0].read_text().splitlines()[-1]


def test_a_site_compares_its_own_scores(site):
    rows = [line.split()[:3] for line in command("compare", "jan-2", "jan").stdout.splitlines() if "north" in line]
    assert rows == [["jan-2", "north", "1/1"], ["jan", "north", "1/1"]]
    assert "this site has no result of run 'may'" in str(command("compare", "jan", "may").exception)


@pytest.mark.parametrize("options", [(), ("--keep-result",)])
def test_a_run_is_not_called_deleted_while_the_servers_of_this_folder_are_stopped(coordinator, monkeypatch, options):
    Path(".quorate/up/s3").mkdir(parents=True)
    monkeypatch.setenv("QUORATE_BLOBS", "file:empty")
    Spool().job("jan").submit(submission := Submission(), is_first=True)
    Spool().job("jan").end(Ending(submission=submission.id))
    said = command("delete", "jan", "--yes", *options)
    assert "deleted run" not in said.stdout and said.exception.exit_code == 1
    assert "start `quorate up`" in str(said.exception) and "start `quorate up`" in refused("jan", "--yes", *options)


def test_a_run_is_not_called_deleted_while_the_default_store_holds_it(coordinator, monkeypatch):
    Path(".quorate").mkdir(exist_ok=True)
    shutil.move("blobs", ".quorate/blobs")
    said = command("delete", "jan", "--yes")
    assert said.exception.exit_code == 1 and "QUORATE_BLOBS=file:.quorate/blobs" in str(said.exception)
    monkeypatch.setenv("QUORATE_BLOBS", "file:.quorate/blobs")
    assert command("delete", "jan", "--yes").exit_code == 0 and not Path(".quorate/blobs/runs/jan").exists()


def use_own_servers(monkeypatch):
    """Load the settings of a `quorate up` in this folder. A folder of files stands in for its store."""
    Path(".quorate/up/minio").mkdir(parents=True, exist_ok=True)
    write_environment(Path(".quorate/up/env"), {"QUORATE_BLOBS": "file:.quorate/up/minio/quorate"})
    monkeypatch.setenv("QUORATE_BLOBS", "file:.quorate/up/minio/quorate")


def hint_of_a_partial_deletion(*options):
    said = command("delete", "jan", "--yes", *options)
    assert "deleted run" not in said.stdout and said.exception.exit_code == 1
    return said.exception.hint


@pytest.mark.parametrize("options", [(), ("--keep-result",)])
def test_the_hints_lead_through_both_stores_of_a_folder_to_a_whole_deletion(coordinator, monkeypatch, options):
    for store in (".quorate/blobs", ".quorate/up/minio/quorate"):
        shutil.copytree("blobs", store)
    use_own_servers(monkeypatch)
    assert "QUORATE_BLOBS=file:.quorate/blobs" in hint_of_a_partial_deletion(*options)
    monkeypatch.setenv("QUORATE_BLOBS", "file:.quorate/blobs")
    assert ". .quorate/up/env" in hint_of_a_partial_deletion(*options)
    use_own_servers(monkeypatch)
    assert command("delete", "jan", "--yes", *options).exit_code == 0
    assert not [*Path(".quorate").rglob("runs/jan"), *Path(".quorate").rglob("*.erasing")]


def test_a_site_does_not_call_a_run_deleted_that_a_stopped_coordinator_in_its_folder_holds(site, monkeypatch):
    shutil.copytree("../blobs", ".quorate/up/minio/quorate")
    assert "start `quorate up`" in hint_of_a_partial_deletion() and not Path("private/jan").exists()
    use_own_servers(monkeypatch)
    assert command("delete", "jan", "--yes").exit_code == 0 and not Path(".quorate/up/minio/quorate/runs/jan").exists()


def test_the_default_store_is_no_other_store_under_its_full_path(coordinator, monkeypatch):
    shutil.copytree("blobs", ".quorate/blobs")
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{Path.cwd()}/.quorate/blobs")
    assert command("delete", "jan", "--yes").exit_code == 0


def test_the_time_of_an_erasure_is_taken_before_the_look_for_writers(coordinator, monkeypatch):
    """Otherwise a run that starts between the two would lose the first chunks of its upload."""
    shutil.copytree("blobs", ".quorate/up/minio/quorate")
    use_own_servers(monkeypatch)
    looks, cutoffs = [], []

    def no_writers(_):
        looks.append(time.time())
        time.sleep(0.05)
        return []

    monkeypatch.setattr(_deletion, "unfinished_runs", no_writers)
    monkeypatch.setattr(OwnServers, "erase", lambda _, *, has_writers, now: cutoffs.append(now))
    assert command("delete", "jan", "--yes").exit_code == 0
    assert cutoffs[0] <= looks[-1]


def test_the_copy_of_a_version_goes_even_if_the_disk_was_full_after_its_first_file(coordinator, monkeypatch):
    snapshot = StoredRun.find("jan").newest()
    snapshot.more["personal/north.safetensors"] = b"tensors"

    def only_one(path, data):
        if any(file.is_file() for file in Path("runs/jan@1").rglob("*")):
            raise OSError(errno.ENOSPC, "No space left on device")
        Path(path).write_bytes(data)

    with monkeypatch.context() as patch, pytest.raises(OSError, match="No space"):
        patch.setattr("quorate.infra.disk.files.write_whole", only_one)
        snapshot.write(Path("runs"))
    assert command("delete", "jan", "--yes").exit_code == 0 and not Path("runs/jan@1").exists()
