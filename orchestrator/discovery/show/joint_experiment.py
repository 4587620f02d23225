"""Proposes the experiment of a coordinator, who sees no images: a YAML text with comments."""

import json
from collections.abc import Sequence
from pathlib import Path

import yaml

from quorate.infra.formats.yaml_files import Document
from quorate.orchestrator.discovery.show import new_experiment
from quorate.orchestrator.experiment.loader import parse_experiment
from quorate.schemas.experiment import Experiment
from quorate.workers.models._recommended import SIGLIP, pinned

MASKS_FROM = 3
"""Of a sum of two, each site could work out the other's update."""

VERSIONS, VERSIONS_WITH_FOLDS = 20, 12
"""What releases up to 0.15 wrote. Programs may import them."""

OTHER_PARAMS = "{precision: auto, reduced_decoding: true}"
"""Of another backbone than SigLIP, whose accuracy in int8 is not known."""

TEXT = """\
# `quorate check --verbose` shows all other settings with their defaults.
name: {name}
sites: {sites}
model:
{model}
  # classes: [CLASS, CLASS]  # then a site with another class cannot take part
method: logistic  # others: quorate list method
{all_labels}
secure_aggregation: {masks}  # with masks the coordinator sees only sums over several sites
# privacy: {{epsilon: 3, unit: image}}  # limits what the sums show of one image, at a cost in accuracy
rounds:  # each round asks all sites, and quorum and floor follow their number
{ending}
{evaluate}"""


def joint_experiment(
    name: str, sites: Sequence[str], backbone: str | None, *, masks: bool, classes: int = 0
) -> tuple[str, Experiment]:
    """The text and its experiment. backbone: a bundled one or one on the hub; by default that for photographs.

    classes: how many the sites have announced.
    """
    text = TEXT.format(
        name=json.dumps(name),
        sites=json.dumps(list(sites)),
        model=_model_text(backbone or SIGLIP),
        all_labels=new_experiment.labels_text(classes),
        ending=new_experiment.UNTIL_SETTLED,
        masks=json.dumps(masks),
        evaluate=new_experiment.PERSONAL,
    )
    return text, parse_experiment(Document(yaml.safe_load(text), name), Path())


def _model_text(backbone: str) -> str:
    if "/" not in backbone:
        return f"  backbone: {backbone}"
    params = new_experiment.PARAMS if backbone.partition("@")[0] == SIGLIP else OTHER_PARAMS
    chosen = f"{{name: {json.dumps(pinned(backbone))}, params: {params}}}"
    return f"  backbone: {chosen}{new_experiment._INNER_BLOCKS}"
