"""How a site.yaml is told from an experiment."""

import pytest

from quorate.workers.governance.site_file import is_site_file


@pytest.mark.parametrize("key", ["name", "model", "rounds"])
def test_an_experiment_that_lacks_its_method_is_no_site_file_unless_it_has_a_key_of_one(key):
    assert is_site_file({"data"})
    assert not is_site_file({"data", key})
    assert is_site_file({"data", key, "policy"})
