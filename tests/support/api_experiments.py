"""Experiments on the folder `images`, as `quorate.run` takes them."""

from pathlib import Path
from typing import Any

TOY = "tests.support.toys:ToyBackbone"


def experiment(**changes: Any) -> dict[str, Any]:
    return {
        "name": "mine",
        "data": {"params": {"root": Path("images")}, "hold_out": ["striped"], "partition": "by_domain"},
        "model": TOY,
        "method": "fedclip",
        "rounds": {"versions": 4, "in_flight": 2, "quorum": 2, "floor": 1},
        "evaluate": {"every": 2},
        **changes,
    }


def asked(**changes: Any) -> dict[str, Any]:
    """No domain is held out, and the owners fit no models of their own."""
    return {
        "name": "mine",
        "data": {"params": {"root": "images"}, "partition": "by_domain"},
        "model": TOY,
        "method": "fedclip",
        "rounds": {"versions": 2, "in_flight": 3, "quorum": 3, "floor": 1},
        "evaluate": {"alone": False},
        **changes,
    }
