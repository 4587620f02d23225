"""Outcomes on generated patients, with other seeds than that of tests/smoke."""

from contextlib import chdir

import pytest

from tests.support.outcomes import CHECKS, Study


@pytest.fixture(scope="module", params=[1, 2, 3])
def study(request, tmp_path_factory):
    with chdir(tmp_path_factory.mktemp("study")):
        yield Study(seed=request.param)


@pytest.mark.parametrize("check", CHECKS)
def test_outcome(check, study):
    check(study)
