import subprocess
from collections.abc import Iterator

import pytest

from tests.support.fork_server import ForkingPopen


@pytest.fixture(scope="module", autouse=True)
def forked_parts() -> Iterator[None]:
    """The parts that Quorate's own functions start for a test, such as Celery Flower, need not load their libraries."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subprocess, "Popen", ForkingPopen)
        yield
