"""Each stored format has a sample, which the commit of that format wrote, and a test that opens it."""

import json
import tarfile
from pathlib import Path

import pytest

HERE = Path(__file__).parent

FORMATS = {
    1: ("2845863", "0.1.0", "format1", "test_stored"),
    2: ("4771cda", "0.3.0", "runs_of_4771cda", "test_stored_defaults"),
    3: ("99f64b2", "0.7.0", "runs_of_0_7", "test_stored_defaults"),
    4: ("52043d5", "0.9.0", "runs_of_0_9", "test_stored_flags"),
    5: ("44fba963", "0.15.1", "runs_of_0_15", "test_stored_roles"),
    6: ("75b98e7b", "0.22.0", "runs_of_0_22", "test_stored_0_22"),
    7: ("50a5c3c9", "0.28.0", "runs_of_0_28", "test_stored_from_init"),
    8: ("215e2d09", "0.34.0", "runs_of_0_34", "test_stored_from_init"),
    9: ("cbbf57c5", "0.37.0", "runs_of_0_37", "test_stored_from_init"),
    10: ("327ab01f", "0.38.0", "runs_of_0_38", "test_stored_from_init"),
    11: ("6aef4b13", "0.39.0", "runs_of_0_39", "test_stored_format_11"),
    12: ("c5c30ad1", "0.40.0", "runs_of_0_40", "test_stored_format_12"),
}
"""The commit, its version, the sample, and the tests that open it."""


@pytest.mark.parametrize("number", FORMATS)
def test_a_format_has_a_sample_from_its_commit(number):
    commit, version, sample, tests = FORMATS[number]
    assert commit in (HERE / f"{tests}.py").read_text()
    with tarfile.open(HERE / f"{sample}.tar.xz") as archive:
        report = next(member for member in archive if member.name.endswith("/report.json"))
        assert json.load(archive.extractfile(report))["code_version"] == version


def test_the_files_of_labelling_have_a_sample():
    assert FORMATS[11][0] in (HERE / "test_stored_labels.py").read_text()
    with tarfile.open(HERE / "labels_of_0_39.txz") as archive:
        assert "archive/.labels.csv.journal" in archive.getnames()
