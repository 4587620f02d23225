"""Small experiments on drawn images, and the modes of their rounds."""

from pathlib import Path
from typing import Any

from quorate.schemas.base import Choice
from quorate.schemas.experiment import Data, Experiment
from quorate.schemas.run_records import Event
from tests.support.toys import experiment

SYNC = {"versions": 3, "in_flight": 4, "quorum": 4, "floor": 4, "grace_s": 0, "max_staleness": 0}
QUORUM = {"versions": 8, "in_flight": 4, "quorum": 2, "floor": 1, "grace_s": 0.2, "deadline_s": 30, "max_staleness": 2}
SLOW = {"latency": {"name": "lognormal", "params": {"median_s": 1, "sigma": 1.2}}, "dropout": 0.0}
JOINT_ONLY = {"alone": False, "personal": False}


def small(images: Path, **changes: Any) -> Experiment:
    """Four owners and one that is held out. They fit no models of their own, unless `evaluate` asks for these."""
    partition = Choice(name="by_domain", params={"clients_per_domain": 2})
    data = Data(params={"root": str(images)}, hold_out=("striped",), partition=partition)
    evaluate = JOINT_ONLY | changes.pop("evaluate", {})
    return experiment(images, **{"rounds": SYNC, "data": data, "evaluate": evaluate, **changes})


def in_mode(images: Path, mode: dict[str, Any]) -> Experiment:
    """A small experiment in a mode. Its codec keeps a residual that a crash must not lose, unless the mode has one."""
    return small(images, **{"codec": {"name": "fp16"}, **mode})


def events(of: list[Event], *names: str) -> list[Event]:
    return [e for e in of if e.event in names]


FEDBUFF = {"versions": 5, "in_flight": 3, "quorum": 2, "floor": 1, "refill": "at_arrival", "max_staleness": 5}
FEDASYNC = {**FEDBUFF, "quorum": 1, "apply": "mix", "server_lr": 0.6}
FROM_INIT = {"versions": 6, "in_flight": 4, "quorum": 3, "floor": 2, "min_updates": 3, "grace_s": 0.2, "deadline_s": 2}
"""The counts that `init` writes for four owners. The times are short, so that slow owners miss rounds and deadlines."""
MODES = {
    "init's averaging": {"rounds": {**FROM_INIT, "versions": 3}, "simulate": {**SLOW, "dropout": 0.1}},
    "init's fedclip": {
        "rounds": {**FROM_INIT, "min_updates": 1, "keep_latest": True, "max_staleness": 3, "staleness": "constant"},
        "simulate": {**SLOW, "dropout": 0.1},
        "method": {"name": "fedclip", "params": {"preset": "narrow", "epochs": 1}},
        "codec": {"name": "raw"},
    },
    "init's logistic": {
        "rounds": {**FROM_INIT, "tolerance": 0.05, "max_staleness": 20, "staleness": "constant"},
        "simulate": SLOW,
        "method": {"name": "logistic"},
        "codec": {"name": "raw"},
    },
    "synchronous": {"rounds": {**SYNC, "versions": 2}},
    "k of n": {"rounds": {**QUORUM, "versions": 4}, "simulate": {**SLOW, "dropout": 0.2}},
    "expiring": {
        "rounds": {**QUORUM, "versions": 3, "quorum": 3, "floor": 3, "deadline_s": 2, "retries": 20},
        "simulate": {**SLOW, "dropout": 0.4},
    },
    "fedbuff": {"rounds": FEDBUFF, "simulate": SLOW},
    "fedbuff at once": {"rounds": FEDBUFF},
    "fedasync": {"rounds": FEDASYNC, "simulate": SLOW},
    "shared tasks": {"rounds": {**SYNC, "versions": 3, "clients_per_task": 3}},
    "refined": {
        "rounds": FEDBUFF,
        "simulate": {**SLOW, "dropout": 0.1},
        "method": {"name": "tests.support.plugins:Refining", "params": {"last": 3}},
    },
    "distilled from other groups": {
        "rounds": {**FEDBUFF, "versions": 6},
        "simulate": SLOW,
        "public": {"name": "shapes", "params": {"per_class": 3}},
        "method": {"name": "feddf", "params": {"adapters": {"all": {}, "one": {"clients": ["flat-0"]}}, "steps": 5}},
    },
    "groups": {
        "rounds": {**FEDBUFF, "versions": 8},
        "simulate": SLOW,
        "method": {"name": "tests.support.plugins:Halves", "params": {"right": ["noisy-0"], "moves": {"3": "noisy-0"}}},
    },
}
HINGE = {"name": "hinge", "params": {"a": 2, "b": 1}}
POLYNOMIAL = {"name": "polynomial", "params": {"a": 0.5}}
EVERY_MODE: dict[str, dict[str, Any]] = {
    **{name: mode for name, mode in MODES.items() if name != "expiring"},
    "over-selection": {"rounds": {**QUORUM, "quorum": 3, "grace_s": 0, "max_staleness": 0}, "simulate": SLOW},
    "polynomial": {"rounds": {**FEDBUFF, "staleness": POLYNOMIAL}, "simulate": SLOW},
    "hinge": {"rounds": {**FEDASYNC, "staleness": HINGE}, "simulate": SLOW},
}
PARAMS: dict[str, dict[str, Any]] = {
    "perada": {"adapter": "gate", "steps": 3, "distilled": 1}, "krum": {"hostile": 0}, "median": {"hostile": 0},
    "trimmed_mean": {"hostile": 0}, "adafl": {"start": 1.0, "end": 1.0}, "oort": {"window": 1},
    "tripleplay": {"generator_steps": 3}, "feddf": {"steps": 3, "distilled": 2},
    "zoopfl": {"pretrain_versions": 1, "pretrain_epochs": 1, "latent": 4},
}  # fmt: skip
