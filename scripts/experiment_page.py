"""The page docs/reference/experiment.md: the keys of `quorate list experiment`, and the methods' best settings."""

import json
from typing import Any

from benchmarks.markdown import table
from quorate.infra.plugins import load
from quorate.models._recommended import SIGLIP
from quorate.orchestrator.experiment import key_list
from quorate.orchestrator.experiment.best_settings import (
    FEWER_UPDATES,
    NARROW_ENDING,
    NARROW_GATE,
    STANDARDISED,
    TUNING_IMAGES,
    Setup,
    Size,
    best_settings,
)
from quorate.schemas.base import Choice
from quorate.schemas.experiment import TEST_SHARE
from quorate.schemas.rounds import PROPORTIONAL_GRACE
from scripts.plugin_pages import GENERATED

METHODS = ("logistic", "fedclip", "lora", "fedavg", "gda")
NEXT_HEADING = "## Keys of the file"

SECTION = """\
### The best values

These hold for sites, SigLIP and one class per image. An empty cell stands for the plain default.

{table}
- Other methods that train in rounds are like `fedavg`, and `ridge` is like `gda`.
- With [standardised features](../methods.md#standardised-features), `fedins`, `perada` and `zoopfl` get other
  parameters. `quorate check FILE --verbose` shows them.
- With secure aggregation and without `privacy`, the averaging methods get a [running sum](rounds.md#masked-sums).
- `in_flight`, `quorum` and `floor` [follow the number of owners](../rounds.md#how-many-owners-a-round-needs).
- A bundled backbone gets no preset, and none of the values under `model`. FedCLIP then has no folds either, and the
  rounds of `fedavg`.
- A simulation keeps the plain grace period. It counts its images, and so decides on
  [cross-validation](limits.md#when-cross-validation-is-off) at once. Up to {images:,} images, it needs no
  `tuning_images`.
- With `start_from`, the backbone's parameters are those of the earlier run. So are `standardise` and `inner_blocks`, if
  that run's method could use them.
- A written `grace_s` gets no `grace_factor`.
- A best value gives way to what you write, such as [a protection](combinations.md) or `evaluate.patience`.

"""


def pages() -> dict[str, str]:
    """Return the page by its path below docs/."""
    start, keys = key_list.as_markdown().rpartition("<!--")[0].split(NEXT_HEADING)
    section = SECTION.format(table=_table(), images=4 * TUNING_IMAGES)
    return {"reference/experiment.md": f"{start}{section}{NEXT_HEADING}{keys}{GENERATED}\n"}


def _table() -> str:
    columns = [_settings(method) for method in METHODS]
    keys = sorted({key for column in columns for key in column})
    rows = [[f"`{key}`", *(f"`{json.dumps(c[key])}`" if key in c else "" for c in columns)] for key in keys]
    return table(["key", *(f"`{method}`" for method in METHODS)], rows)


def _settings(method: str) -> dict[str, Any]:
    backbone = Choice(name="open_clip", params={"repo": SIGLIP})
    takes_stand_ins = load("quorate.learning.methods", Choice(name=method)).takes_stand_ins
    setup = Setup(Choice(name=method), takes_stand_ins, backbone, "single_label", Size(), has_sites=True)
    of_run = {
        "logistic": FEWER_UPDATES | PROPORTIONAL_GRACE,
        "fedclip": NARROW_GATE | NARROW_ENDING,
        "fedavg": STANDARDISED | TEST_SHARE,
    }
    return best_settings(setup) | of_run.get(method, {})
