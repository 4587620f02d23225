"""Accuracy against epsilon in experiments/private.yaml."""

from functools import partial
from pathlib import Path

from benchmarks import icon_owners, process
from benchmarks.study import Arm, Study

BUDGETS = {f"epsilon {epsilon}": (f"privacy.epsilon={epsilon}", "rounds.floor=100") for epsilon in (8, 3, 1)}
TWELVE = ("data={name: icons, hold_out: [emoji]}", "rounds={versions: 5, in_flight: 12, quorum: 12, floor: 12}")
PLAIN_ROUNDS = ("rounds.min_updates=0", "rounds.keep_latest=false", "secure_aggregation={running_sum: false}")
"""So *no noise* has the rounds of the private arms."""
OVERRIDES: dict[str, tuple[str, ...]] = {
    "zero-shot": ("rounds.versions=0",),
    "no noise": ("privacy=null", "transforms=[{name: clip, params: {norm: 0.2}}]"),
    **BUDGETS,
    "epsilon 8, floor 75": (),
    "12 clients, zero-shot": (*TWELVE, "rounds.versions=0"),
    "12 clients, epsilon 8": TWELVE,
}


def arm(overrides: tuple[str, ...], seed: int, cache: Path) -> dict[str, float]:
    """Accuracies in percent."""
    asked = process.read("private", *overrides, *PLAIN_ROUNDS, f"seed={seed}")
    report = process.run(asked, cache)[1].report
    return {name: icon_owners.numbers(report)[name] for name in ("own tests", "held out")}


ARMS: dict[str, Arm] = {name: partial(arm, overrides) for name, overrides in OVERRIDES.items()}
PAIRS = (
    *((name, "zero-shot", "own tests") for name in ("no noise", *BUDGETS, "epsilon 8, floor 75")),
    ("12 clients, epsilon 8", "12 clients, zero-shot", "own tests"),
)

STUDY = Study(
    claim="Differential privacy per client costs little accuracy if many clients take part (docs/privacy.md).",
    setting="`experiments/private.yaml`: the demo's icons dealt to 100 clients, a linear head, 5 versions with secure "
    "aggregation, delta 1e-5. *no noise* only clips. The clipping norm was chosen on the validation images of seed 9. "
    "The floor is 100 unless it is named, so the owners' shares add up to just the noise that is needed. "
    "The *12 clients* are the design teams, with the same settings.",
    arms=ARMS,
    pairs=PAIRS,
    notes="The noise does not follow from the seed, so a repetition gives other numbers. Among the 100 clients, one "
    "may train on a variant of a drawing that another tests on. Except with floor 75, the figures were measured with "
    "one draw of the same noise on the sum, instead of the owners' shares.",
)
