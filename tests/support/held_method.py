"""Keeps a run in another process from finishing before a test has sent its signal."""

import time
from pathlib import Path

from quorate.learning.method import Client, Update
from quorate.learning.methods.fedclip import FedClip

HANGS_S = 300.0


class Held(FedClip):
    """FedCLIP that does not train on one version until a file exists."""

    class Params(FedClip.Params):
        """base: the version. until: the file."""

        base: int
        until: str

    def __init__(self, params: Params) -> None:
        super().__init__(FedClip.Params())
        self.told = params

    def train(self, client: Client) -> Update:
        end = time.monotonic() + HANGS_S  # `eventually` would import pytest and Celery into each run
        while client.base == self.told.base and not Path(self.told.until).exists():
            assert time.monotonic() < end, "the test has not let the run go on"
            time.sleep(0.05)
        return super().train(client)


def held(base: int, until: Path) -> dict[str, object]:
    """The `method` of an experiment. Choose a late version, so that the signal usually finds the run at work."""
    return {"name": f"{__name__}:Held", "params": {"base": base, "until": str(until)}}
