"""Outcomes on generated patients. tests/runs has more seeds."""

from contextlib import chdir

import pytest

from tests.support.outcomes import CHECKS, Study


@pytest.fixture(scope="module")
def study(tmp_path_factory):
    with chdir(tmp_path_factory.mktemp("study")):
        yield Study(seed=0)


@pytest.mark.parametrize("check", CHECKS)
def test_outcome(check, study):
    check(study)
