"""A proposed experiment as the dict that `quorate.init` returns."""

from typing import Any

import yaml

from quorate.discovery.show.new_experiment import Proposal
from quorate.schemas.experiment import Model
from quorate.schemas.input_parsing import parse_input


def as_dict(proposal: Proposal) -> dict[str, Any]:
    """Return the file's keys, with backbone and method in the long form, to which a program can add `params`."""
    values: dict[str, Any] = yaml.safe_load(proposal.text)
    model = parse_input(Model, {"backbone": values["model"]["backbone"]}, lambda _: None)
    values["model"]["backbone"] = model.backbone.model_dump(exclude_defaults=True)
    values["method"] = {"name": values["method"]}
    return values
