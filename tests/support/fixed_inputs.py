"""A plugin of pytest that fixes what hypothesis and torch draw in a test, whatever the commit and the tests before it.

Fixtures that several tests share need their own generator. Keys, ids and the noise of privacy stay random.
`--hypothesis-profile=random` gives the property tests new examples instead, as in `make test-exhaustive`.
"""

import sys
import zlib

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers
from hypothesis.internal.constants_ast import Constants

# A busy machine is no fault of the code, so no example is timed.
settings.register_profile("random", deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=False)
settings.register_profile("fixed", settings.get_profile("random"), derandomize=True, database=None)
settings.load_profile("fixed")


def pytest_sessionstart(session: pytest.Session) -> None:
    """Even with a fixed seed, hypothesis tries the constants of all loaded modules. No setting turns that off.

    A fixture would come too late: hypothesis parses those modules during the collection, which takes seconds.
    """
    if settings().derandomize:
        patch = pytest.MonkeyPatch()
        patch.setattr(providers, "_get_local_constants", Constants)
        session.config.add_cleanup(patch.undo)


@pytest.fixture(autouse=True)
def _seed_torch(request: pytest.FixtureRequest) -> None:
    """Fix what `nn.Linear(2, 2)` draws. Each test has its own seed, so runs in two tests do not agree by accident."""
    if torch := sys.modules.get("torch"):
        torch.default_generator.manual_seed(zlib.crc32(request.node.name.encode()))
