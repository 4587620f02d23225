"""Recognises FedCLIP's preset `narrow` in a method's parameters, without loading the method."""

from collections.abc import Mapping

NARROW_PARAMS = {"hidden": "auto", "track_error": True}
"""The parameters that only this preset has, with their best values."""

HIDDEN_UNITS = "members.0.hidden.bias"
"""A tensor of its model that has one number for each hidden unit."""


def has_narrow_preset(params: Mapping[str, object]) -> bool:
    """Whether they choose that preset, whose updates hold the means and deviations of an owner's features."""
    return params.get("preset") == "narrow"
