"""The default level, and a run that it allows."""

from quorate.api.functions import read
from tests.support.hospitals import BACKBONE, SITES

NOISE = {"protection": "noise"}


def private(**changes):
    document = {"sites": SITES, "model": BACKBONE, "method": "logistic", "privacy": {"epsilon": 8}}
    return read(document | {"rounds": {"versions": 4}} | changes, "r", {})
