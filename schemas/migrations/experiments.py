"""Experiments of formats 1 to 11, whose key `defaults` chose among the settings of several releases.

They leave out keys that are off. The schema's plain defaults are those values, so nothing has to be filled in.
"""

from collections.abc import Mapping
from typing import Any

from quorate.schemas.migrations.messages import without

LAST_DEFAULTS = "0.39"
"""The value of `defaults` that stood for today's settings."""


def stored(values: Any) -> Any:
    """Return today's form of an experiment that a run or a site has stored. Any other value stays as it is."""
    if not isinstance(values, Mapping) or _is_complete(values):
        return values
    return submitted(values) | {"legacy": [*_legacy(values), *_of_noise(values.get("privacy"))]}


def submitted(values: Any) -> Any:
    """Return today's form of an experiment that waits for its loop."""
    if not isinstance(values, Mapping):
        return values
    today = without(dict(values), "defaults")
    if isinstance(privacy := values.get("privacy"), Mapping):
        today["privacy"] = {"unit": "client", **without(dict(privacy), "noise_by")}
    return today


def written(values: Mapping[str, Any]) -> tuple[dict[str, Any], list[str]]:
    """Return the values of a user's file without the keys that concern the past, and a note if they had an effect.

    The file may be the experiment.yaml of a migrated run. A new run from it has today's behaviour.
    """
    return without(dict(values), "defaults", "legacy"), about_defaults(values.get("defaults"))


def written_privacy(values: Any) -> Any:
    """Return the key `privacy` without `noise_by: clients`, which always holds. Raises ValueError for another value."""
    if isinstance(values, dict) and values.get("noise_by", "clients") != "clients":
        raise ValueError("the coordinator no longer adds noise: leave out noise_by, and the owners add it")
    return without(values, "noise_by")


def about_defaults(value: object) -> list[str]:
    """Return a note if this value of `defaults` chose other settings than today's."""
    if value is None or str(value) == LAST_DEFAULTS:
        return []
    return [f"defaults: {str(value)[:20]!r} no longer applies, because a new run has today's defaults; leave it out"]


def _legacy(values: Mapping[str, Any]) -> list[str]:
    """The last defaults are today's, except with privacy or masks, and that a file without a backbone got `tiny`."""
    match {"defaults": "0.3", **values}:  # releases up to 0.3 did not store the key
        case {"defaults": "0.3"}:
            return ["defaults", "split", "steps"]
        case {"privacy": dict()} | {"secure_aggregation": dict()}:
            return ["defaults"]
        case {"defaults": "0.39", "model": {"backbone": {"name": name}}} if name != "tiny":
            return ["approval"]
    return ["defaults"]


def _of_noise(privacy: object) -> list[str]:
    """With privacy per owner, the coordinator added the noise by default."""
    if not isinstance(privacy, Mapping) or privacy.get("unit", "client") != "client":
        return []
    return [] if privacy.get("noise_by") == "clients" else ["server_noise"]


def _is_complete(values: Mapping[str, Any]) -> bool:
    """Format 12 writes every key. Earlier ones wrote `pause_s` only together with `defaults`."""
    return "pause_s" in values and "defaults" not in values
