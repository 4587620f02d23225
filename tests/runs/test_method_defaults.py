"""A method brings its best settings, and a written value is used or refused."""

import json
from functools import cache
from itertools import product
from random import Random

import pytest
import yaml

import quorate
from quorate import ConfigError
from quorate.infra.terminal.formatting import dotted
from quorate.orchestrator.experiment.defaults import with_defaults
from quorate.orchestrator.experiment.loader import resolve_file
from tests.support.experiment_matrix import (
    CHANGES,
    PRIVACY,
    edited,
    init_text,
    matrix_folder,
    outcome,
    prepared,
    resolved_with_outcome,
)
from tests.support.product import canonical, plan, read

__all__ = ["matrix_folder", "prepared"]
pytestmark = pytest.mark.usefixtures("matrix_folder")

MASKS = "secure_aggregation=true"
MORE_CHANGES = [
    "model.backbone.params.reduced_decoding=false", "model.backbone.params.precision=fp32", "model.inner_blocks=true",
    "evaluate.tuning_images=null", "rounds.grace_factor=0", "method.params.preset=default",
]  # fmt: skip


@cache
def new_file(source="data", method="logistic"):
    return init_text(source, method, "siglip")


def resolved(*edits, source="data", method="fedclip"):
    found = resolve_file(edited(new_file(source, method), edits))
    plan(found.experiment)
    return found


def refusals(*edits, **file):
    with pytest.raises(ConfigError) as caught:
        resolved(*edits, **file)
    return str(caught.value).split("\n")


def test_init_writes_only_what_the_user_decides():
    simulated, at_sites = (yaml.safe_load(new_file(source, "fedclip")) for source in ("data", "3-sites-masked"))
    assert list(simulated) == ["name", "data", "model", "method"]
    assert list(at_sites) == ["name", "sites", "model", "method", "secure_aggregation"]
    assert simulated["method"] == "fedclip" and list(simulated["model"]) == ["backbone"]


@pytest.mark.parametrize("source", ["data", "tags.csv", "3-sites-masked"])
def test_each_key_in_a_comment_works_without_its_hash_sign(source):
    keys = ("# secure_aggregation:", "# privacy:", "# rounds:", "# evaluate:")
    lines = [line for line in new_file(source).splitlines() if line.startswith(keys)]
    assert len(lines) >= 3
    for line in lines:
        assert outcome(edited(new_file(source).replace(line, line[2:]))), line


@pytest.mark.parametrize("source", ["data", "3-sites"])
@pytest.mark.parametrize("method", ["fedclip", "fedavg", "gda", "zero_shot", "user_centric"])
def test_an_edit_an_override_and_init_give_the_same_run(source, method):
    assert outcome(edited(new_file(source, method)))
    for protection in ([], [MASKS], PRIVACY[:1]):
        by_init = outcome(edited(new_file(source, method), protection))
        assert outcome(edited(new_file(source), [*protection, f"method={method}"])) == by_init
        assert outcome(edited(new_file(source), protection), [f"method={method}"]) == by_init


def test_python_gets_the_short_experiment():
    e = read(quorate.init("data", verbose=False), None, {"method": "fedclip"})
    assert e.method.params["preset"] == "narrow" and e.use_all_labels and e.rounds.keep_latest


def assert_used_or_refused(text, changes):
    """Returns whether the experiment runs."""
    by_override = outcome(edited(text), changes)
    file = edited(text, changes)
    found, by_edit = resolved_with_outcome(file)
    assert by_edit == by_override, changes
    if found is None:
        return False
    written, experiment = dotted(json.loads(file.read_text())), found.experiment
    spelled_out = with_defaults(plan(experiment))
    used = dotted(spelled_out)
    for key, value in written.items():
        if key.startswith(("rounds.", "evaluate.", "model.", "method.params", "use_all_labels", "codec")):
            assert used.get(key, used.get(f"{key}.name")) in (value, "open_clip"), (key, changes)
    for again in (experiment, experiment.model_dump(mode="json")):  # the latter is in the folder of a run
        assert canonical(read(again, None, {})) == canonical(experiment), changes
    assert with_defaults(plan(read(spelled_out, None, {})))["rounds"] == spelled_out["rounds"], changes
    return True


@pytest.mark.parametrize(("source", "method"), list(product(("data", "5-sites"), ("logistic", "fedclip"))))
def test_a_value_is_used_or_refused_in_the_file_as_in_an_override_and_when_read_again(source, method):
    changes, draw = CHANGES + MORE_CHANGES, Random(source + method)
    half = (source == "data") == (method == "logistic")  # alone, a change still meets each source and each method
    cases = [[change] for change in changes[half::2]] + [draw.sample(changes, 3) for _ in range(60)]
    running = sum(assert_used_or_refused(new_file(source, method), case) for case in cases)
    assert len(cases) / 2 < running < len(cases)


NO_SUM = "secure_aggregation={running_sum: false}"


@pytest.mark.parametrize(
    ("edits", "line"),
    [
        ([NO_SUM, "rounds.keep_latest=true"], "rounds.keep_latest is true, but masks hide each owner's model; leave"),
        (["codec=int8", "method.params.preset=narrow"], "method.params.preset is narrow, but preset narrow needs"),
        (["codec=int8", "method.params.hidden=4"], "method.params.hidden is 4, but preset narrow needs"),
        (["method=fedavg", "use_all_labels=true"], "use_all_labels is true, but method fedavg cannot cross-validate"),
        (["method=ridge", "model.inner_blocks=true"], "model.inner_blocks is true, but method ridge reads only"),
        (["method=fedavg", "rounds.tolerance=0.1"], "rounds.tolerance is 0.1, but method fedavg always makes all"),
        (["rounds.quorum=2", "rounds.floor=3"], "rounds: floor 3 must not be above quorum 2"),
        (["aggregator=krum"], "aggregator krum needs 5 updates, but the experiment has only 3 owners"),
        (["method=centralised", "rounds.in_flight=3"], "rounds.in_flight is 3, but method centralised lets one"),
        ([NO_SUM, "method.params.weight=images"], "method.params.weight has no effect, because all owners count alike"),
        ([NO_SUM, "rounds.staleness=hinge"], "rounds.staleness is hinge, but no update may be late"),
        ([MASKS, "rounds.quorum=2"], "in a masked sum of two, each owner can work out the other's update; let"),
        ([MASKS, "data=null", "sites=[a, b]", "rounds={in_flight: 6, quorum: 2}"], "in a masked sum of two"),
        ([MASKS, "rounds.in_flight=2"], "in a masked sum of two"),
        (["rounds.in_flight=2", "rounds.floor=3"], "rounds: floor 3 can never be reached with in_flight 2"),
        (["public=shapes"], "public is shapes, but method fedclip uses no public images"),
        (["model.fit=pad", "model.backbone.params.fit=crop"], "model.backbone.params.fit is crop, but model.fit sets"),
    ],
)
def test_a_value_that_cannot_be_used_is_refused_in_one_line(edits, line):
    (found,) = refusals(*edits)
    assert found.startswith(line)


@pytest.mark.parametrize(
    ("source", "edits", "counts"),
    [
        ("data", [], (3, 2, 2)),
        ("data", ["data.hold_out=[east]"], (2, 1, 1)),
        ("data", [MASKS], (3, 3, 3)),
        ("data", [MASKS, "rounds.in_flight=3", "rounds.quorum=2", "rounds.floor=2"], (3, 2, 2)),
        ("data", ["rounds.quorum=1"], (3, 1, 1)),
        ("data", ["rounds.floor=3"], (3, 3, 3)),
        ("data", ["aggregator=median"], (3, 3, 3)),
        ("3-sites-masked", PRIVACY[:1], (3, 3, 3)),
        ("5-sites-masked", PRIVACY[:1], (5, 4, 4)),
        ("3-sites", ["rounds.in_flight=12"], (12, 9, 6)),
    ],
)
def test_unset_counts_follow_the_owners_and_the_written_ones(source, edits, counts):
    rounds = resolved(*edits, source=source).experiment.rounds
    assert (rounds.in_flight, rounds.quorum, rounds.floor) == counts


def test_a_floor_above_the_number_of_sites_needs_in_flight():
    assert "only 3 sites; lower it, or set rounds.in_flight" in refusals("rounds.floor=4", source="3-sites")[0]
    assert resolved("rounds.floor=4", "rounds.in_flight=6", source="3-sites").experiment.rounds.floor == 4


@pytest.mark.parametrize("edit", [PRIVACY[0], "codec=int8", "start_from=runs/gate"])
def test_a_run_says_when_it_must_do_without_the_best_preset(edit):
    found = resolved(edit)
    e, (note,) = found.experiment, found.notes
    assert "less accurate preset default" in note and not (e.method.params or e.model.inner_blocks or e.use_all_labels)
    assert not resolved(edit, "method.params.preset=default").notes


def test_data_that_only_the_workers_have_get_a_note_on_the_counts():
    assert "set rounds.in_flight to the number of owners" in resolved("data.params.root=elsewhere").notes[0]
    found = resolved("data.params.root=elsewhere", "rounds.in_flight=4")
    assert not found.notes and (found.experiment.rounds.quorum, found.experiment.use_all_labels) == (3, "auto")


def test_a_resnet_gets_no_inner_blocks():
    resnet = "model.backbone={name: open_clip, params: {model: RN50-quickgelu, pretrained: openai}}"
    assert not resolved(resnet).experiment.model.inner_blocks
    assert "not a vision transformer" in refusals(resnet, "model.inner_blocks=true")[0]


@pytest.mark.parametrize("method", ["fedclip", "logistic"])
def test_a_written_grace_period_is_not_extended(method):
    assert resolved(source="3-sites", method=method).experiment.rounds.grace_after(10) == 10.1
    assert resolved("rounds.grace_s=0", source="3-sites", method=method).experiment.rounds.grace_after(10) == 0


def test_inner_blocks_stay_off_only_after_a_method_that_could_have_used_them():
    assert not resolved("start_from=runs/head", method="logistic").experiment.model.inner_blocks
    assert resolved("start_from=runs/gate", method="logistic").experiment.model.inner_blocks


@pytest.mark.parametrize("method", ["fedavg", "licfl", "zoopfl"])
def test_methods_of_the_family_get_standardised_features_and_most_labels(method):
    e = resolved(method=method).experiment
    assert (e.model.standardise, e.model.inner_blocks, e.evaluate.test_share) == (True, True, 0.125)


@pytest.mark.parametrize("edit", ["privacy={epsilon: 3, unit: client}", "codec=cvlc", "aggregator=median"])
def test_a_run_that_cannot_have_an_opening_round_says_so(edit):
    found, cause = resolved(edit, method="fedavg"), edit.partition("=")[0]
    assert not (found.experiment.model.standardise or found.experiment.model.inner_blocks)
    assert [note for note in found.notes if "opening round" in note and cause in note]
    assert "model.standardise" in refusals(edit, "model.standardise=true", method="fedavg")[0]
