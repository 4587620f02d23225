import os
import signal
import sysconfig

from hypothesis import settings

from tests.stack.browser import browser
from tests.stack.servers import redis_server, s3_server
from tests.support.tiers import pytest_addoption, sweep

__all__ = ["browser", "pytest_addoption", "redis_server", "s3_server", "sweep"]

# A shell that starts the tests in the background makes them ignore Ctrl-C, and so would whom they start.
signal.signal(signal.SIGINT, signal.default_int_handler)

# `make` does not activate the environment, but tests type `quorate` as the documentation does.
os.environ["PATH"] = os.pathsep.join([sysconfig.get_path("scripts"), *os.get_exec_path()])

# A busy machine is no fault of the code: no example is timed.
settings.register_profile("untimed", deadline=None)
settings.load_profile("untimed")
