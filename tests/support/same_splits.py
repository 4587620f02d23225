"""A plugin of pytest that gives the sites of the tests the same private split in every session.

With privacy per unit, a site splits by a random secret. A site of 30 images then has no test image in one of 800 runs.
"""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

SECRET = bytes(range(32))


@pytest.fixture(autouse=True, scope="session")
def _same_private_splits() -> Iterator[None]:
    """A site that splits before it has a secret gets a fixed one. A test can still write its own."""
    run_data = sys.modules.get("quorate.workers.execution.run_data")  # importing it would load torch for every test
    if run_data is None:
        yield
        return
    site_secret = run_data.site_secret

    def fixed_secret(private: Path) -> bytes:
        return site_secret(private) if (private / ".secret").exists() else SECRET

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(run_data, "site_secret", fixed_secret)
        yield
