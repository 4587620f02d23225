"""`quorate init` without images writes the coordinator's experiment for the sites that have joined."""

from pathlib import Path

import pytest

from quorate import ConfigError
from quorate.cli import _init_for_sites
from quorate.discovery.show.joint_experiment import joint_experiment
from quorate.orchestrator.experiment.fold_rules import against_auto
from quorate.protection.choice import protection_of
from quorate.protection.key_holder_client import invited_limit
from tests.support.joined_sites import REDIS, join, keys, written
from tests.support.product import plan, read_experiment
from tests.support.site_federation import command
from tests.support.toys import paint

__all__ = ["keys"]


def test_the_sites_get_the_model_and_the_evaluation_of_a_folder_of_photographs(keys):
    paint(Path("photos"), per_class=5)
    folder, _ = written("photos", file="photos.yaml")
    join(keys, "south", "north")
    keys.invite("late", "site", REDIS, REDIS)
    joint, said = written()
    assert joint.sites == ("north", "south") and "have not joined yet: late" in said and "its label" in said
    assert (joint.model, joint.method) == (folder.model, folder.method)
    assert joint.evaluate == folder.evaluate.model_copy(update={"tuning_images": 512})  # sites may be large
    assert joint.evaluate.personal and joint.model.inner_blocks and "@" in joint.model.backbone.params["repo"]
    assert joint.model.backbone.params["reduced_decoding"]
    assert (joint.rounds.in_flight, joint.rounds.quorum, joint.rounds.floor) == (2, 1, 1)


@pytest.mark.parametrize(("classes", "uses_all"), [(20, True), (21, False)])
def test_all_labels_are_used_unless_the_sites_have_many_classes(keys, monkeypatch, classes, uses_all):
    names = [f"c{i}" for i in range(classes)]
    monkeypatch.setattr(_init_for_sites, "announced", lambda *_: {"north": names[:15], "south": names[5:]})
    join(keys, "south", "north")
    joint, _ = written()
    assert (joint.use_all_labels, joint.rounds.versions, joint.rounds.tolerance) == ("auto", 20, 0.05)
    assert bool(against_auto(joint, [], classes, None)) != uses_all


@pytest.mark.parametrize(
    ("classes", "has_inner_blocks", "heads"),
    [(444, True, 43), (445, False, 15), (3000, False, 5), (12000, False, 1)],
)
def test_masked_updates_of_many_classes_fit_the_key_holder(classes, has_inner_blocks, heads):
    text, joint = joint_experiment("traps", ["north", "south", "west"], None, masks=True, classes=classes)
    method = plan(joint).method
    inner = 7 * len(method.params.inner_penalties) if joint.model.inner_blocks else 0
    assert (joint.model.inner_blocks, len(method.grid) + inner) == (has_inner_blocks, heads)
    moments = (7 if has_inner_blocks else 1) * 769 * 770 // 2
    assert joint.secure_aggregation and 8 * (classes * heads * 769 + moments) <= invited_limit(64)
    assert (f"with {classes:,} classes, masked updates would be too large" in text) != has_inner_blocks


def test_without_masks_many_classes_keep_inner_blocks_and_with_them_too_many_are_refused():
    assert joint_experiment("traps", ["a", "b", "c"], None, masks=False, classes=3000)[1].model.inner_blocks
    with pytest.raises(ConfigError, match=r"with 24,000 classes.*key-holder serve"):
        joint_experiment("traps", ["a", "b", "c"], None, masks=True, classes=24000)


def test_a_replaced_experiment_is_kept_and_its_lost_protection_is_named(keys):
    join(keys, "south", "north")
    Path("joint.yaml").write_text(old := "privacy: {epsilon: 3}\nsecure_aggregation: true\n")
    said = command("init", "--force").stderr
    assert all(fact in said for fact in ("warning", "privacy", "secure_aggregation", "joint.yaml.old"))
    assert Path("joint.yaml.old").read_text() == old


def test_masks_need_a_key_holder_that_has_joined_and_stay_when_a_site_leaves(keys):
    join(keys, "north", "south", "1")
    keys.invite("holder", "key-holder", REDIS, REDIS)
    assert "no invited key holder has joined" in written()[1]
    join(keys, "holder", role="key-holder")
    joint, _ = written("--force", "--backbone", "small")
    assert joint.secure_aggregation and joint.rounds.floor == 3 and joint.sites == ("1", "north", "south")
    assert joint.model.backbone.name == "small" and not joint.model.inner_blocks
    keys.remove("1")
    two, said = written("--to", "may.yaml", file="may.yaml")
    assert two.secure_aggregation and two.name == "may" and "updates are masked" in said


def test_another_method_asks_all_sites_or_is_refused(keys):
    join(keys, "north", "south", "west")
    join(keys, "holder", role="key-holder")
    assert command("init", "--method", "centralised").exception.exit_code == 2 and not Path("joint.yaml").exists()
    joint, _ = written("--method", "fedclip")
    assert (joint.method.name, joint.rounds.in_flight, joint.rounds.floor) == ("fedclip", 3, 3)
    assert protection_of(joint).limits.keeps_shares and joint.rounds.tolerance and joint.rounds.keep_latest
    assert joint.method.params == {"preset": "narrow", "hidden": "auto", "track_error": True}
    assert joint.model.inner_blocks


def test_the_line_for_privacy_works_as_it_stands(keys):
    join(keys, "north", "south")
    written()
    Path("joint.yaml").write_text(Path("joint.yaml").read_text().replace("# privacy:", "privacy:"))
    assert plan(read_experiment(Path("joint.yaml"))).experiment.method.name == "clipped_logistic"


@pytest.mark.parametrize(
    ("words", "problem"),
    [
        ((), "no site has joined yet"),
        (("--site",), "IMAGES is missing"),
        (("--layout", "{class}/*"), "IMAGES is missing"),
        (("--backbone", "smal"), "'smal' is unknown"),
        (("keys", "--site", "--backbone", "small"), "with --site"),
        (("--method", "feddf"), "--public"),
        (("--method", "feddf", "--public", "spare"), "no folder spare"),
    ],
)
def test_a_mistake_writes_nothing(keys, words, problem):
    assert problem in str(command("init", *words).exception) and not list(Path().glob("*.yaml"))


@pytest.mark.parametrize("method", ["fedmd", "feddf", "perada"])
def test_distillation_gets_its_folder_and_no_masks_and_says_that_it_needs_a_pool(keys, method):
    paint(Path("spare"), per_class=1)
    join(keys, "north", "south", "west", "east")
    join(keys, "holder", role="key-holder")
    joint, said = written("--method", method, "--public", "spare")
    assert joint.public.params["root"] == str(Path("spare").absolute()) and not joint.secure_aggregation
    assert "9 images" in said and "pool" in said


def test_elsewhere_the_images_are_missing(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert "IMAGES is missing" in str(command("init").exception)


@pytest.mark.parametrize(("backbone", "precision"), [(None, "int8"), ("some/clip@main", "auto")])
def test_only_siglip_gets_int8_because_its_accuracy_is_known(backbone, precision):
    _, experiment = joint_experiment("joint", ["north"], backbone, masks=False)
    assert experiment.model.backbone.params["precision"] == precision


def test_three_masked_sites_learn_that_a_fourth_ends_the_waiting(keys):
    join(keys, "south", "north", "east")
    join(keys, "holder", role="key-holder")
    assert "the other's update; a fourth site lifts this" in written("--method", "fedclip")[1]


@pytest.fixture
def four_masked(keys):
    join(keys, "north", "south", "west", "east")
    join(keys, "holder", role="key-holder")
    return keys


def test_four_masked_sites_get_narrow_fedclip_and_learn_when_logistic_is_better(four_masked):
    joint, said = written()
    assert (joint.method.name, joint.method.params["preset"]) == ("fedclip", "narrow")
    assert protection_of(joint).limits.keeps_shares
    assert (joint.rounds.in_flight, joint.rounds.quorum, joint.rounds.floor) == (4, 3, 3)
    for text in (said, Path("joint.yaml").read_text()):
        assert "classes, logistic" in text and "wait for every site" in text
    assert "--method logistic --force" in said
    assert written("--method", "logistic", "--force")[0].method.name == "logistic"


def test_a_named_fedclip_is_the_same_run_without_the_advice(four_masked):
    chosen, _ = written()
    named, said = written("--method", "fedclip", "--force")
    assert named == chosen and "logistic" not in said + Path("joint.yaml").read_text()


def test_four_masked_sites_with_privacy_keep_the_linear_head(four_masked):
    joint, said = written("--epsilon", "3")
    assert joint.method.name == "clipped_logistic" and "fedclip" not in said + Path("joint.yaml").read_text()


@pytest.mark.parametrize("leaving", ["east", "holder"])
def test_three_sites_or_no_masks_keep_logistic(four_masked, leaving):
    four_masked.remove(leaving)
    joint, said = written()
    assert joint.method.name == "logistic" and "--method logistic" not in said


@pytest.mark.parametrize("objective", ["single_label", "multi_label"])
@pytest.mark.parametrize("backbone", [None, "some/clip@main", "small", "tiny"])
def test_fedclip_is_chosen_exactly_where_it_is_narrow(backbone, objective):
    _, named = joint_experiment("joint", list("abcde"), backbone, masks=True, objective=objective, method="fedclip")
    _, chosen = joint_experiment("joint", list("abcde"), backbone, masks=True, objective=objective)
    is_narrow = plan(named).experiment.method.params.get("preset") == "narrow"
    assert chosen.method.name == ("fedclip" if is_narrow else "logistic")
