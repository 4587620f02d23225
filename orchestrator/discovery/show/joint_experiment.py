"""Proposes the experiment of a coordinator, who sees no images: a YAML text with comments."""

import json
from collections.abc import Sequence
from pathlib import Path

import yaml

from quorate.infra.formats.yaml_files import Document
from quorate.orchestrator.discovery.show import new_experiment
from quorate.orchestrator.experiment.loader import parse_experiment
from quorate.schemas.experiment import Experiment
from quorate.schemas.objective import Objective
from quorate.workers.models._recommended import SIGLIP

MASKS_FROM = 3
"""Of a sum of two, each site could work out the other's update."""

VERSIONS, VERSIONS_WITH_FOLDS = 20, 12
"""What releases up to 0.15 wrote. Programs may import them."""

OTHER_PARAMS = new_experiment.OTHER_PARAMS

PER_IMAGE = ("logistic", "clipped_logistic")
"""The methods that allow privacy per image."""
PRIVACY = "\n# privacy: {epsilon: 3, unit: image}  # limits what the sums show of one image, at a cost in accuracy"
EACH_COUNTS = "\n  min_updates: 1  # wait for a slow site"

TEXT = """\
# `quorate check --verbose` shows all other settings with their defaults.
name: {name}
sites: {sites}
model:
  backbone: {backbone}{inner_blocks}
  # classes: [CLASS, CLASS]  # then a site with another class cannot take part
{method}
secure_aggregation: {masks}  # with masks the coordinator sees only sums over several sites{privacy}
rounds:  # each round asks all sites, and quorum and floor follow their number
{ending}{min_updates}
{evaluate}"""


def joint_experiment(
    name: str,
    sites: Sequence[str],
    backbone: str | None,
    *,
    masks: bool,
    classes: int = 0,
    method: str = "logistic",
    objective: Objective = "single_label",
) -> tuple[str, Experiment]:
    """The text and its experiment. backbone: a bundled one or one on the hub; by default that for photographs.

    classes, objective: as the sites have announced them. Raises ConfigError.
    """
    text = TEXT.format(
        name=json.dumps(name),
        sites=json.dumps(list(sites)),
        masks=json.dumps(masks),
        privacy=PRIVACY if method in PER_IMAGE and objective == "single_label" else "",
        min_updates="" if method == "logistic" else EACH_COUNTS,
        **new_experiment.training_texts(method, backbone or SIGLIP, classes, objective=objective),
    )
    return text, parse_experiment(Document(yaml.safe_load(text), name), Path())
