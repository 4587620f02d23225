"""What a site at the level `masks` enforces by itself, also against a coordinator that ignores its demands."""

import json
import shutil

import pytest

from quorate.orchestrator.experiment.plan import Plan
from quorate.protection import label_rules
from quorate.protection.steps.masks import seal
from quorate.schemas.errors import MaskRefused
from quorate.schemas.privacy import MaskRequest, SealedSeed, Terms
from quorate.workers.governance.masks import LATER_RUN
from tests.support.findings import FINDINGS, write_table
from tests.support.hospitals import BACKBONE, JOINT_ONLY, SITES, Federation, Trouble
from tests.support.masked_sites import MASKS, approve, enrolled, enrolment, sent
from tests.support.product import Data, KeyHolder, read
from tests.support.small_runs import events
from tests.support.sum_observer import Observer
from tests.support.toys import paint

FOUR = (*SITES, "west")


@pytest.fixture
def sites(tmp_path):
    """Each has 18 training, 6 validation and 6 test images."""
    return Federation(tmp_path, paint(tmp_path / "images", domains=FOUR), settings=enrolled(tmp_path, FOUR))


def masked(**changes):
    document = {"sites": SITES, "model": BACKBONE, "method": "logistic", "secure_aggregation": True, "pause_s": 100}
    return read(document | {"rounds": {"versions": 2}, "evaluate": JOINT_ONLY} | changes, "r", {})


def members(outcome):
    return [{owner for owner, _ in closed.facts["updates"]} for closed in events(outcome.events, "closed")]


def refusal(sites, name, run=None):
    """The reason with which a site has sent no update."""
    assert not sent(sites, name, "update", run)
    return sent(sites, name, "refusal", run)[-1].content["message"]


def add_images(sites, site, name, count):
    """Give a site new images of a class."""
    drawn = sorted(paint(sites.root / "new", domains=tuple("abcde"), per_class=count).glob("e/blue/*"))
    (folder := sites.images / site / name).mkdir(parents=True, exist_ok=True)
    for file in drawn:
        shutil.copy(file, folder / f"new-{file.name}")


def with_labels(sites, columns):
    for seed, (name, own) in enumerate(columns.items()):
        write_table(sites.root / "tables" / name, own, seed=seed)
        params = {"file": str(sites.root / "tables" / name / "labels.csv"), "label_columns": list(own)}
        sites.settings[name]["data"] = Data(name="csv", params=params)


@pytest.mark.parametrize("method", ["logistic", "fedclip"])
def test_the_defaults_suit_such_sites_and_a_repeated_run_asks_nobody(sites, method):
    for name in ("first", "again"):
        outcome = sites.run(masked(method=method), name=name)
        assert outcome.report.status == "finished" and members(outcome) == [set(SITES)] * 2
    assert all(line.masked for line in sent(sites, "north", "update")) and not sent(sites, "north", "refusal")


# --- the key holder and the members


def test_a_site_sends_nothing_for_a_key_holder_that_has_not_enrolled_it(sites):
    sites.settings = {name: {"policy": MASKS} for name in SITES}
    shutil.rmtree(sites.root / "key-holder")
    assert sites.run(masked()).report.status == "failed"
    assert "key-holder enrol" in refusal(sites, "north") and not sent(sites, "north", "description")


def test_a_site_sends_nothing_for_a_sum_of_two_whatever_its_enrolment_allows(sites):
    for own in sites.settings.values():
        own["key_holder"]["threshold"] = 2
    assert sites.run(masked(sites=SITES[:2])).report.status == "failed"
    assert "3 or more sites" in refusal(sites, "north")


def test_the_owners_of_one_site_count_once(sites):
    """The run names three sites, but south is off, and east has two owners."""
    sites.settings["east"] = enrolment(sites.root, "east.client-0", "east.client-1")
    halves = {"name": "iid", "params": {"clients": 2}}
    sites.settings["east"]["data"] = Data(params={"root": str(sites.images / "east")}, partition=halves)
    sites.troubles = [Trouble("south", "describe", failure={"code": "client", "refused": True, "message": "no"})]
    assert not members(sites.run(masked()))
    assert "3 or more sites" in refusal(sites, "north")


def test_no_sum_lacks_a_site_that_was_away(sites):
    sites.troubles = [Trouble("south", "train", base=1, seconds=3600.0)]
    outcome = sites.run(masked(sites=FOUR, method="fedclip", rounds={"versions": 3}, pause_s=7200))
    assert members(outcome) == [set(FOUR)] * 3


def test_a_site_refuses_a_run_that_names_no_members(sites, monkeypatch):
    monkeypatch.setattr(Plan, "among", lambda self, _: self)
    assert not members(sites.run(masked()))
    assert "same members" in refusal(sites, "north")


def test_the_key_holder_lets_no_other_site_take_the_place_of_a_member(sites):
    holder, terms = KeyHolder(sites.root / "key-holder"), Terms(run="r", length=1, threshold=3, members=SITES)

    def seed(name, terms):
        token = bytes.fromhex(sites.settings[name]["key_holder"]["tokens"][name])
        sealed = seal(name.encode().ljust(32), token, holder.public_key(), terms=terms, client=name, task_id="t")
        return SealedSeed(client=name, task_id="t", sealed=sealed.hex())

    others = (seed("east", terms), seed("north", terms))
    for claimed in (SITES, ("east", "north", "west"), ()):
        told = terms.model_copy(update={"members": claimed})
        with pytest.raises(MaskRefused):
            holder.sum_masks(MaskRequest(terms=told, seeds=(*others, seed("west", told))))
    assert len(holder.sum_masks(MaskRequest(terms=terms, seeds=(*others, seed("south", terms))))) == 4


def test_a_site_with_noise_and_masks_demands_the_same_members_too(sites):
    sites.settings = enrolled(sites.root, FOUR, demanding=())
    sites.settings["north"]["policy"] = {"epsilon": 8, "same_members": True}
    sites.troubles = [Trouble("south", "train", base=1, seconds=3600.0)]
    rounds = {"versions": 2, "floor": 3, "quorum": 3}
    outcome = sites.run(masked(sites=FOUR, privacy={"epsilon": 8}, rounds=rounds, pause_s=7200))
    assert members(outcome) == [set(FOUR)] * 2


# --- small classes and counts


@pytest.mark.parametrize(("count", "leaves"), [(1, False), (6, False), (10, True)])
def test_a_class_with_few_training_images_stays_at_the_site(sites, monkeypatch, count, leaves):
    add_images(sites, "north", "tumour", count)
    observer = Observer(monkeypatch)
    report = sites.run(masked()).report
    trained = {len(client.train) for (name, _), client in observer.clients.items() if name == "north"}
    assert report.status == "finished" and trained == {24 if leaves else 18}
    stored = (file for folder in ("blobs", "state") for file in (sites.root / folder).rglob("*") if file.is_file())
    assert any(b"tumour" in file.read_bytes() for file in stored) == leaves


def test_a_site_sends_no_small_count(sites):
    """The model is wrong about a few of north's images, and a second run encodes only one."""
    add_images(sites, "north", "green", 10)
    sites.run(masked(), name="first")
    shutil.copy(next((sites.images / "west/blue").iterdir()), sites.images / "north/blue/new.png")
    sites.run(masked(), name="second")
    answers = [line.content for line in sent(sites, "north", "answer")]
    results = [result for answer in answers for result in answer.get("results", ())]
    assert any("accuracy" in result.get("metrics", {}) for result in results)
    assert "cells" not in json.dumps(answers)
    assert not any(0 < one.get("encodes", 0) < 5 for one in (*answers, *results))


def test_a_site_with_too_few_images_to_test_on_still_trains(sites):
    for file in (sites.images / "north").glob("amber/*"):
        file.unlink()
    (sites.images / "north/amber").rmdir()
    assert members(sites.run(masked())) == [set(SITES)] * 2
    assert sent(sites, "north", "description")[0].content["clients"] == {"north": {"train": 12, "val": 0, "test": 0}}


@pytest.mark.parametrize("is_honest", [True, False])
def test_a_run_learns_only_the_labels_that_all_sites_record(sites, monkeypatch, is_honest):
    with_labels(sites, dict.fromkeys(FOUR, FINDINGS) | {"north": FINDINGS[:2]})
    if not is_honest:
        monkeypatch.setattr(label_rules, "left_out", lambda *_: ())
    outcome = sites.run(masked(sites=FOUR, objective="multi_label"))
    if is_honest:
        assert outcome.report.status == "finished"
        assert events(outcome.events, "described")[0].facts["classes"] == list(FINDINGS[:2])
    else:
        assert not members(outcome) and "all sites record" in refusal(sites, "north")


# --- what only warned before


@pytest.mark.parametrize(
    ("changes", "cure"),
    [
        ({"method": {"name": "fedclip", "params": {"epochs": 2}}}, "epochs: 3"),
        ({"method": "lora", "secure_aggregation": {"running_sum": False}}, "running_sum: true"),
    ],
)
def test_a_site_refuses_sums_whose_parts_have_few_possible_values(sites, changes, cure):
    assert cure in sites.run(masked(**changes)).report.reason
    assert cure in refusal(sites, "north") and not sent(sites, "north", "description")


def test_a_site_refuses_a_second_weighting(sites):
    sites.run(masked(), name="first")
    assert not members(sites.run(masked(method={"name": "fedclip", "params": {"weight": "uniform"}})))
    assert "weight: images" in refusal(sites, "north", "r")


# --- the owner is asked again


def new_image(sites):
    add_images(sites, "north", "blue", 1)
    return masked()


def new_labels(sites):
    blue, green = (sites.images / "north" / name for name in ("blue", "green"))
    blue.rename(sites.root / "swapped")
    green.rename(blue)
    (sites.root / "swapped").rename(green)
    return masked()


@pytest.mark.parametrize(
    ("change", "asked", "fact"),
    [
        (new_image, {"north"}, "images or labels"),
        (new_labels, {"north"}, "images or labels"),
        (lambda _: masked(seed=1), set(SITES), "seed"),
        (lambda _: masked(sites=FOUR), set(SITES), "east, north, south, west"),
    ],
)
def test_a_changed_sum_waits_for_the_owners_whom_it_shows(sites, change, asked, fact):
    sites.run(masked(), name="first")
    second = change(sites)
    assert not members(sites.run(second))
    assert {name for name in second.sites if not sent(sites, name, "update", "r")} == asked
    assert sent(sites, "north", "refusal")[-1].content["pending"]
    question = approve(sites, "north", "r", typed="n\n")
    assert fact in question and LATER_RUN in question
    for name in asked:
        approve(sites, name, "r", "--yes")
    assert members(sites.run(second, name="approved")) == [set(second.sites)] * 2


@pytest.mark.parametrize(("deleted", "is_pending"), [(1, True), (3, False)])
def test_images_that_are_deleted_during_a_run_stop_its_sums(sites, deleted, is_pending):
    """A question does not help if too few images of the class are left."""
    for part, count in {"train": 7, "val": 3, "test": 3}.items():
        paint(sites.root / "given", domains=(part,), per_class=count)
    sites.settings["north"]["data"] = Data(params={"root": str(sites.root / "given")})

    def delete(event):
        if (event.event, event.version) == ("closed", 1):
            for file in sorted(sites.root.glob("given/train/blue/*"))[:deleted]:
                file.unlink()

    assert len(members(sites.run(masked(), watch=delete))) == 1
    assert len(sent(sites, "north", "update")) == 1
    assert sent(sites, "north", "refusal")[-1].content.get("pending", False) == is_pending


def test_exact_updates_at_a_lower_level_count_as_earlier_sums(sites):
    settings, sites.settings = sites.settings, {}
    sites.run(masked(secure_aggregation=None), name="first")
    sites.settings = settings
    assert not members(sites.run(masked()))
    assert "first" in approve(sites, "north", "r", typed="n\n")
