"""Experiments resolve as in release 0.28, and none of their values is changed in silence."""

import json

import pytest

from quorate.infra.terminal.formatting import dotted
from quorate.orchestrator.experiment.loader import resolve_file
from quorate.schemas.earlier_defaults import NEWEST_DEFAULTS
from tests.support.experiment_matrix import (
    edited,
    init_dict,
    init_text,
    matrix_folder,
    prepared,
    recorded,
    resolved_with_outcome,
)

__all__ = ["matrix_folder", "prepared"]
pytestmark = pytest.mark.usefixtures("matrix_folder")

PARTS = 24
FIRST_IS_FAST = [0, *(pytest.param(part, marks=pytest.mark.slow) for part in range(1, PARTS))]
RESPELLED = ("data.", "start_from", "model.backbone.name", "secure_aggregation", "transforms", "defaults")


def changed_keys(written, used):
    """The keys of a file that have another value in a dump, which leaves out some that are off."""
    used = dotted(used)
    for key, value in dotted(written).items():
        found = used.get(key, used.get(f"{key}.name"))
        if (found or None) != (value or None) and not key.startswith(RESPELLED):
            yield key.removesuffix(".name")


@pytest.mark.parametrize("part", FIRST_IS_FAST)
def test_each_recorded_experiment_is_unchanged_and_names_what_it_does_not_use(part):
    for *case, expected in recorded()["cases"][part::PARTS]:
        name, edits, overrides = case
        found, outcome = resolved_with_outcome(edited(recorded()["files"][name], edits), overrides)
        assert outcome == expected, case
        if expected:
            written = json.loads(edited(recorded()["files"][name], [*edits, *overrides]).read_text())
            named = {one.key for one in found.adjustments if one.used != one.written and one.reason and one.cure}
            named |= {"method" for note in found.notes if "its private form, clipped_logistic" in note}
            assert named == set(changed_keys(written, expected["values"])), case


@pytest.mark.parametrize("part", FIRST_IS_FAST)
def test_a_file_of_0_29_gives_the_run_and_the_approval_hash_of_the_old_one(part):
    unedited = [case for case in recorded()["cases"] if not (case[1] or case[2] or case[0].startswith("by hand"))]
    for name, _, _, expected in unedited[part::PARTS]:
        file = edited(init_text(*name.split()).replace(f'"{NEWEST_DEFAULTS}"', '"0.29"'))
        found, outcome = resolved_with_outcome(file)
        if expected is None:
            assert outcome is None, name
            continue
        assert found.experiment.defaults == "0.29" and not (found.adjustments or found.notes), name
        assert outcome["hash"] == expected["hash"], name
        assert found.experiment.rounds.model_dump(mode="json") == expected["values"]["rounds"], name
        ignored = [one.key for one in resolve_file(edited(recorded()["files"][name])).adjustments]
        assert ignored == (["rounds.keep_latest"] if "masked fed" in name else []), name


@pytest.mark.parametrize("part", FIRST_IS_FAST)
def test_init_in_python_returns_the_same_dict(part):
    for name, expected in list(recorded()["dicts"].items())[part::PARTS]:
        assert init_dict(*name.split()) == expected, name
