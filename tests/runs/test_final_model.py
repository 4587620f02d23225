"""A site that never joined a run gets its final model when it connects. In virtual time."""

import contextlib
import shutil
from math import inf
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from quorate import ConfigError
from quorate.orchestrator.service import submission
from quorate.orchestrator.storage import kept_versions
from quorate.schemas.errors import BusError
from quorate.schemas.experiment import WEEK_S
from tests.support.crashes import NEVER
from tests.support.embedded import Fuse, Killed, ignore
from tests.support.four_sites import NARROW, four, images, joint, sites
from tests.support.hospitals import BACKBONE, REFUSES, Bus, Trouble
from tests.support.product import Approvals, FileState, KeptResults, Spool, plan, run_folder
from tests.support.product import run as runs
from tests.support.site_federation import command
from tests.support.toys import ToyBackbone

__all__ = ["images", "sites"]

SHORT = {"rounds": {"versions": 2}}


def without_south(sites, changes=SHORT, **options):
    sites.troubles = [Trouble("south", "describe", 0, inf)]
    return sites.run(joint(**changes), **options)


def deliveries(sites):
    return [(task, expires) for task, expires in sites.queues["south"] if task.kind == "evaluate"]


def connect(sites, place=-1):
    """Let south do such a task, by default the last. Returns what it has logged."""
    with capture_logs() as logged:
        sites.runtime().bus._worker("south").handle(deliveries(sites)[place][0].model_dump_json())
    return logged


def kept(sites):
    return KeptResults(sites.root / "south").versions("r")


def assert_has_model(sites, outcome):
    found = kept_versions.snapshot(KeptResults(sites.root / "south"), "r", None, None)
    assert kept(sites) == [outcome.report.version] and found.events[-1].facts["status"] == "finished"
    assert all(tensor.equal(found.tensors["all"][name]) for name, tensor in outcome.tensors["all"].items())


@pytest.mark.parametrize(
    "changes",
    [
        SHORT,
        {"method": "logistic", "use_all_labels": True},
        {"method": NARROW, "secure_aggregation": True} | SHORT,
    ],
    ids=["plain", "folds", "masks"],
)
def test_a_site_that_was_off_gets_the_model_within_a_week_and_encodes_nothing(sites, changes, monkeypatch):
    outcome = without_south(sites, changes)
    ((_, expires),) = deliveries(sites)
    monkeypatch.setattr(ToyBackbone, "encode_images", None)
    assert expires >= WEEK_S and not [line for line in connect(sites) if line["log_level"] != "info"]
    assert_has_model(sites, outcome)


def test_it_is_not_advised_to_take_a_personal_model_that_it_lacks(sites, monkeypatch):
    without_south(sites, SHORT | {"method": "pfedmac"})
    connect(sites)
    monkeypatch.chdir(sites.root)
    image = str(next(sites.images.rglob("*.png")))
    for site in ("north", "south"):
        Path("site.yaml").write_text(f"data: {{params: {{root: {sites.images / site}}}}}\nprivate: {site}")
        said = command("predict", "r", image, "--variant", "all", "--plugin", BACKBONE)
        assert said.exit_code == 0 and ("--owner" in said.stderr) == (site == "north")


def test_it_gets_the_version_with_which_an_operator_has_ended_the_run(sites):
    def finish(event):
        if event.event == "closed":
            FileState(sites.root / "state").flag("r", "finish")

    outcome = without_south(sites, {"rounds": {"versions": 9}}, watch=finish)
    connect(sites)
    assert outcome.report.version < 9
    assert_has_model(sites, outcome)


@pytest.mark.parametrize("trouble", [Trouble("south", "describe", failure=REFUSES), Trouble("south", "describe", 0, 0)])
def test_a_site_that_has_refused_or_has_joined_gets_no_such_task(sites, trouble):
    sites.troubles = [trouble]
    sites.run(joint(**SHORT))
    assert not [task for task in sites.sent if "deliver" in task.task_id]


def test_a_resumed_run_replaces_no_result_that_a_late_site_has_made(sites):
    sites.troubles = [Trouble("south", "evaluate", 2, inf)]
    sites.run(joint(**SHORT))
    connect(sites, -2)  # the evaluation, which a delivery follows
    own = KeptResults(sites.root / "south").read("r", 2)
    sites.run(joint(**SHORT))
    connect(sites)
    assert "deliver" in deliveries(sites)[-1][0].task_id and all(one.results for one in own.values())
    assert own and KeptResults(sites.root / "south").read("r", 2) == own


def test_the_policy_of_the_site_holds(sites):
    sites.settings = {"south": {"policy": {"methods": ["ridge"]}}}
    without_south(sites)
    assert "task refused" in [line["event"] for line in connect(sites)] and not kept(sites)


def test_after_an_approval_a_resumed_run_sends_the_model_again(sites):
    sites.settings = {"south": {"policy": {"approve": True}}}
    without_south(sites)
    assert "--resume r" in str(connect(sites)) and not kept(sites)
    approvals = Approvals(sites.root / "south")
    approvals.approve(next(iter(approvals.requests())))
    sites.queues["south"].clear()
    outcome = without_south(sites)
    connect(sites)
    assert_has_model(sites, outcome)


def test_a_site_learns_that_its_classes_and_its_backbone_do_not_fit(images, tmp_path, monkeypatch):
    sites = four(tmp_path, shutil.copytree(images, tmp_path / "images"))
    without_south(sites)
    (sites.images / "south/amber").rename(sites.images / "south/mauve")
    monkeypatch.setattr(ToyBackbone, "fingerprint", property(lambda _: "0" * 64, lambda *_: None), raising=False)
    backbone, classes = (line for line in connect(sites) if line["log_level"] == "warning")
    assert "backbone" in backbone["event"] and classes["classes"] == ["mauve"] and kept(sites) == [2]


@pytest.mark.parametrize("is_outage", [True, False])
def test_an_outage_of_the_broker_is_waited_out_but_a_site_without_a_key_is_not(sites, monkeypatch, is_outage):
    def send(bus, task, site, send=Bus.send):
        if "deliver" in task.task_id:
            bus.backlog = away if is_outage else bus.backlog
            raise BusError("not sent")
        send(bus, task, site)

    def away(_):
        raise Killed  # in place of a StoreError, for which the run would wait

    with monkeypatch.context() as patch, pytest.raises(Killed) if is_outage else contextlib.nullcontext():
        patch.setattr(Bus, "send", send)
        without_south(sites)
    assert not deliveries(sites)
    without_south(sites)
    assert deliveries(sites)


def test_a_crash_near_the_end_does_not_lose_the_model(images, tmp_path, sweep):
    fuse = Fuse(NEVER)
    without_south(four(tmp_path / "whole", images), fuse=fuse)
    last = NEVER - fuse.left
    for place, after in sweep([(place, after) for place in range(last - 12, last) for after in (False, True)]):
        sites = four(tmp_path / f"{place}-{after}", images)
        with contextlib.suppress(Killed):
            without_south(sites, fuse=Fuse(place, after))
        outcome = sites.run(joint(**SHORT))
        connect(sites)
        assert_has_model(sites, outcome)


@pytest.mark.parametrize(("is_masked", "keeps"), [(False, True), (True, True), (False, False)])
def test_submit_says_what_takes_the_site_into_a_finished_run(sites, tmp_path, monkeypatch, is_masked, keeps):
    monkeypatch.chdir(tmp_path)
    changes = {"method": "logistic", "secure_aggregation": is_masked, "pause_s": 5}
    changes["rounds"] = {"versions": 10, "keep_sums": keeps}
    made = joint(**changes)
    job, _ = submission.submit(Spool(), plan(made), "r")
    run_folder.save(without_south(sites, changes), made)
    monkeypatch.setattr(type(job), "is_open", lambda _: False)
    _, said = submission.submit(Spool(), plan(made), "r")
    assert "finished" in said and "south" in said and "--name" in said
    assert ("rounds.versions=20" in said) == (keeps and not is_masked)
    longer = plan(joint(**changes | {"rounds": changes["rounds"] | {"versions": 20}}))
    if not keeps:
        with pytest.raises(ConfigError, match="sums were deleted"):
            submission.submit(Spool(), longer, "r")
    elif not is_masked:
        sites.troubles, runtime = [], sites.runtime()
        runtime.bus.clock.catch_up(2 * WEEK_S)
        assert runs.execute(longer, runtime, "r", ignore).report.ledger["south"].accepted


def test_a_resumed_run_hides_no_personal_model_of_a_late_site(sites):
    sites.troubles = [Trouble("south", "evaluate", 2, inf)]
    for _ in range(2):
        sites.run(joint(**SHORT | {"method": "pfedmac"}))
    assert not [task for task in sites.sent if "deliver" in task.task_id]
