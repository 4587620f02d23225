"""One experiment for several methods, with the same owners, test images and round rule.

Alone, each method would bring the split and the rounds that suit it best. Here all get the values below, unless the
experiment has its own. A method keeps its model, its parameters, and its test for convergence.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import dataclass
from operator import attrgetter
from pathlib import Path
from typing import Any

from quorate.infra.formats.yaml_files import Document
from quorate.orchestrator.experiment import loader
from quorate.orchestrator.experiment.adjustments import Resolved
from quorate.orchestrator.experiment.draft import leaves
from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import ConfigError, Conflicts
from quorate.schemas.experiment import Experiment
from quorate.schemas.method_profile import profile_of
from quorate.schemas.rounds import COUNTS

SPLIT = {"use_all_labels": False, "evaluate.test_share": None}
"""60/20/20 without folds, which every method can use."""

ROUNDS: dict[str, object] = {
    "rounds.keep_latest": False,
    "rounds.staleness": {"name": "constant"},
    "rounds.grace_s": 2.0,
    "rounds.grace_factor": 0.0,
}
"""Every method can do without stand-ins for slow owners, and without a discount of late updates."""

SYNCHRONOUS = {"rounds.max_staleness": 0}
"""No update may be late, so the quorum is all owners that are asked."""

_UNUSED = {"untrained": ("versions", "server_lr", "max_norm", "tolerance"), "pooled": COUNTS}
_OF_LATE_UPDATES = ("rounds.quorum", "rounds.refill", "rounds.staleness")
_EQUAL_ROUNDS = (*ROUNDS, *SYNCHRONOUS, *(f"rounds.{count}" for count in COUNTS))

Method = str | Mapping[str, Any]
"""A name, or `{name: ..., params: ...}`."""


@dataclass(frozen=True)
class _Variant:
    """The written experiment with one of the methods. folder: where its relative paths start."""

    document: Document
    folder: Path

    def writes(self, *keys: str) -> bool:
        return any(f"{path}.".startswith(f"{key}.") for path, _ in leaves(self.document.values) for key in keys)

    def with_unset(self, values: Mapping[str, object]) -> "_Variant":
        document = deepcopy(self.document)
        for path, value in values.items():
            if not self.writes(path):
                section, _, key = path.rpartition(".")
                document.change({section: {key: value}} if section else {key: value})
        return _Variant(document, self.folder)

    def resolved(self) -> Resolved:
        with _naming(_name(self.document.values["method"])):
            return loader.resolve_document(deepcopy(self.document), self.folder)


def with_common_rule(document: Document, folder: Path, methods: Sequence[Method], seed: int) -> list[Resolved]:
    """Return the experiment for each method. Raises ConfigError with the cause if one cannot follow the rule."""
    if document.values.get("sites"):
        hint = advise("use an experiment with `data`, or name finished runs to {}", Command("compare"))
        raise ConfigError("methods are compared in a simulation, as sites do not tell their test images", hint=hint)
    variants = [_Variant(_with_method(document, method, seed), folder).with_unset(SPLIT) for method in methods]
    alone = [variant.resolved().experiment for variant in variants]
    versions = max((e.rounds.versions for e in alone if _iterates(e)), default=0)
    found = [v.with_unset(_rule(v, own, versions)).resolved() for v, own in zip(variants, alone, strict=True)]
    experiments = [resolved.experiment for resolved in found]
    _require_equal(experiments, tuple(SPLIT))
    _require_equal([e for e in experiments if e.method_profile.baseline not in _UNUSED], _EQUAL_ROUNDS)
    return found


def _with_method(document: Document, method: Method, seed: int) -> Document:
    """The bare name of the experiment's own method keeps its parameters."""
    own = deepcopy(document)
    own.change({"seed": seed})
    if method != _name(own.values.get("method")):
        if not _name(method):
            raise ConfigError(f"{str(method)[:80]!r} is no method", hint="give a name, or {name: ..., params: ...}")
        own.change({"method": deepcopy(method)})
    _spare_baseline(own)
    return own


def _spare_baseline(document: Document) -> None:
    """Take out the keys that a method would refuse because it trains nothing, or has a single owner."""
    baseline = profile_of(_name(document.values["method"])).baseline
    rounds = document.values.get("rounds")
    if isinstance(rounds, dict) and (unused := _UNUSED.get(baseline or "")):
        document.values["rounds"] = {key: value for key, value in rounds.items() if key not in unused}


def _rule(variant: _Variant, alone: Experiment, versions: int) -> dict[str, object]:
    """The common values for a method. alone: the experiment with its own ones."""
    rule = ROUNDS | ({} if variant.writes(*_OF_LATE_UPDATES) else SYNCHRONOUS)
    if not variant.writes("evaluate.patience"):  # which counts evaluations
        rule["evaluate.every"] = 1
    if _iterates(alone):
        rule["rounds.versions"] = versions
    if alone.rounds.tolerance is None:  # or else it belongs to the test for convergence
        rule["rounds.min_updates"] = 1
    return rule


def _iterates(experiment: Experiment) -> bool:
    profile = experiment.method_profile
    return not profile.is_one_shot and profile.baseline != "untrained"


def _require_equal(experiments: Sequence[Experiment], keys: Sequence[str]) -> None:
    for key in keys:
        methods = {str(attrgetter(key)(e)): e.method.name for e in experiments}
        if len(methods) > 1:
            values = " and ".join(f"{value} with {method}" for value, method in methods.items())
            raise ConfigError(f"{key} would be {values}", hint="give it a value in the experiment")


@contextmanager
def _naming(method: str) -> Iterator[None]:
    try:
        yield
    except Conflicts as e:
        raise Conflicts.of(f"with method {method}: {line}" for line in e.message.splitlines()) from None


def _name(method: object) -> str:
    name = method.get("name") if isinstance(method, Mapping) else method
    return name if isinstance(name, str) else ""
