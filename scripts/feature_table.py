"""The page docs/reference/combinations.md. Each cell comes from planning an experiment, which downloads nothing."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from benchmarks.markdown import table
from quorate.infra import plugins
from quorate.infra.formats.yaml_files import Document
from quorate.models._recommended import SIGLIP
from quorate.orchestrator.experiment import loader
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.orchestrator.experiment.presets import is_narrow
from quorate.schemas.base import Choice
from quorate.schemas.errors import Conflicts
from scripts.plugin_pages import CHOICES, GENERATED

Keys = Mapping[str, Any]

SITES: Keys = {"sites": ["a", "b", "c", "d", "e"]}
"""With fewer, the floor of a run with masks may need them all."""
SIMULATION: Keys = {"data": {"name": "folder", "params": {"root": "never-read"}}}

FEATURES: dict[str, Keys] = {
    "secure aggregation": {"secure_aggregation": True},
    "privacy per owner": {"privacy": {"epsilon": 3, "unit": "client"}},
    "privacy per image": {"privacy": {"epsilon": 3, "unit": "image"}},
    "multi-label data": {"objective": "multi_label"},
    "captions": {"objective": "captions"},
    "cross-validation": {"use_all_labels": True},
}
"""What each column adds to the experiment."""

PAGE = """\
# What works with which method

Each cell shows what Quorate makes of an experiment with {sites} sites, SigLIP, the method's default parameters, and
that one feature. `no` means that it refuses the experiment. For other combinations, run `quorate check`, which lists
all conflicts at once.

{table}
After a `yes`, the cell names what the feature changes:

- **rounds wait:** each round waits for the [slowest site](../rounds.md#slow-sites). `quorate check` says why.
- **no folds:** the run does without [cross-validation](how-logistic-works.md#cross-validation).
- **preset `default`:** [FedCLIP](../methods/fedclip.md) cannot use its preset `narrow`. It takes the less accurate one,
  which reads no [inner blocks](../accuracy.md#inner-blocks).

## What the table leaves out

- The others go on only if they [reach the floor](../rounds.md#how-many-owners-a-round-needs).
- With secure aggregation, the methods with an opening round go on without a site if you set
  `model.standardise: false`.
- Privacy per patient works wherever privacy per image does.
- With privacy per image, `logistic` also takes secure aggregation.

{generated}
"""


def pages() -> dict[str, str]:
    """Return the page by its path below docs/."""
    methods = plugins.names(FAMILIES["method"])
    ordered = [name for name in dict.fromkeys([*CHOICES, *methods]) if name in methods]
    rows = [[f"[`{name}`](../methods/{name}.md)", *cells(name).values()] for name in ordered]
    page = PAGE.format(
        table=table(["method", "slow sites", *FEATURES], rows),
        sites=len(SITES["sites"]),
        generated=GENERATED,
    )
    return {"reference/combinations.md": page}


def cells(method: str) -> dict[str, str]:
    """Return a method's row by the titles of the columns. Raises Conflicts if the method runs nowhere."""
    owners = SITES if _accepted(method, SITES) else SIMULATION
    plain = _plan(method, owners)
    features = {title: _cell(plain, _accepted(method, {**owners, **keys})) for title, keys in FEATURES.items()}
    masked_and_private = {**owners, **FEATURES["secure aggregation"], **FEATURES["privacy per image"]}
    if features["secure aggregation"] == "no" and _accepted(method, masked_and_private):
        features["secure aggregation"] = "only with privacy per image"
    return {"slow sites": _slow_sites(plain)} | features


def _plan(method: str, keys: Keys) -> Plan:
    values = {"name": "table", "model": {"backbone": SIGLIP}, "method": method, **keys}
    traits = plugins.load(FAMILIES["method"], Choice(name=method)).traits
    values.setdefault("objective", traits.objectives[0])
    if traits.needs_public:
        values["public"] = "shapes"
    return loader.plan(loader.parse_experiment(Document(values, "the table"), Path(__file__).parent))


def _accepted(method: str, keys: Keys) -> Plan | None:
    """Only a conflict counts as a refusal. Any other error is a fault of this script."""
    try:
        return _plan(method, keys)
    except Conflicts:
        return None


def _cell(plain: Plan, found: Plan | None) -> str:
    """Whether the feature works, and how the run then differs from the plain one."""
    if found is None:
        return "no"
    before, after = plain.experiment.method, found.experiment.method
    changes = {
        f"as `{after.name}`": after.name != before.name,
        "preset `default`": is_narrow(before) and not is_narrow(after),
        _slow_sites(found): _slow_sites(found) != _slow_sites(plain),
        "no folds": _has_folds(plain) and not _has_folds(found),
    }
    named = ", ".join(change for change, holds in changes.items() if holds)
    return f"yes: {named}" if named else "yes"


def _slow_sites(plan: Plan) -> str:
    if not plan.experiment.sites:
        return "simulation only"
    if not plan.method.traits.trains:
        return "no rounds"
    return "rounds wait" if _why_rounds_wait(plan) else "others go on"


def _why_rounds_wait(plan: Plan) -> str:
    policy = plan.straggler_policy
    reason = policy.why_rounds_wait(len(SITES["sites"]))
    return policy.explain(reason) if reason else ""


def _has_folds(plan: Plan) -> bool:
    """With privacy, `use_all_labels` only trains on the validation images too."""
    return bool(plan.experiment.use_all_labels and not plan.experiment.privacy)
