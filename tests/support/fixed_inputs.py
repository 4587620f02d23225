"""A plugin of pytest that fixes what a test draws, whatever the commit and the tests before it.

That is what hypothesis and torch draw, and `secrets.token_bytes`: the noise of privacy and a site's private split.
Hex ids and all draws of other processes stay random. Fixtures that tests share need their own torch generator.
`--hypothesis-profile=random` gives new examples and new noise instead, as in `make test-exhaustive`.
"""

import os
import secrets
import sys
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from random import Random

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


@contextmanager
def seeded_secrets(seed: str) -> Iterator[None]:
    """Each module draws from its own stream, so that more keys or files do not change the noise."""
    stream_of = cache(lambda module: Random(f"{seed} {module}"))
    pid = os.getpid()

    def token_bytes(count: int | None = None) -> bytes:
        module = sys._getframe(1).f_globals.get("__name__", "")
        is_seeded = module.startswith("quorate.") and os.getpid() == pid and settings().derandomize
        return (stream_of(module).randbytes if is_seeded else os.urandom)(32 if count is None else count)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(secrets, "token_bytes", token_bytes)
        yield


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    with seeded_secrets(item.name):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef) -> Iterator[None]:
    """A shared fixture draws the same, whichever test asks for it first."""
    if fixturedef.scope == "function":
        return (yield)
    with seeded_secrets(fixturedef.argname):
        return (yield)
