"""Recognises FedCLIP's preset `narrow` in a method's parameters, without loading the method."""

from collections.abc import Mapping


def has_narrow_preset(params: Mapping[str, object]) -> bool:
    """Whether they choose that preset, whose updates hold the means and deviations of an owner's features."""
    return params.get("preset") == "narrow"
