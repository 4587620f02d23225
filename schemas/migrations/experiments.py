"""Experiments of formats 1 to 11, whose key `defaults` chose among the settings of several releases.

They leave out keys that are off. The schema's plain defaults are those values, apart from that of `min_updates`.
"""

from collections.abc import Mapping
from typing import Any

from quorate.schemas.migrations.messages import without

LAST_DEFAULTS = "0.39"
"""The value of `defaults` that stood for the latest settings. A file with it gets no note."""


def stored(values: Any) -> Any:
    """Return today's form of an experiment that a run or a site has stored. Any other value stays as it is."""
    if not isinstance(values, Mapping) or _is_complete(values):
        return values
    return submitted(values) | {"legacy": [*_legacy(values), *_of_noise(values.get("privacy")), *_of_rounds(values)]}


def submitted(values: Any) -> Any:
    """Return today's form of an experiment that waits for its loop."""
    if not isinstance(values, Mapping):
        return values
    today = without(dict(values), "defaults")
    if isinstance(rounds := values.get("rounds"), Mapping):
        today["rounds"] = {"min_updates": 0, **rounds}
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
    """Releases up to 0.3 did not store the key `defaults`."""
    return ["defaults", "split", "steps"] if values.get("defaults", "0.3") == "0.3" else ["defaults"]


def _of_rounds(values: Mapping[str, Any]) -> list[str]:
    """With `min_updates`, a round that took no late update waited for every live owner, whatever its quorum."""
    match values.get("rounds"):
        case {"min_updates": updates, "max_staleness": 0} if updates:
            return ["synchronous"]
    return []


def _of_noise(privacy: object) -> list[str]:
    """With privacy per owner, the coordinator added the noise by default."""
    if not isinstance(privacy, Mapping) or privacy.get("unit", "client") != "client":
        return []
    return [] if privacy.get("noise_by") == "clients" else ["server_noise"]


def _is_complete(values: Mapping[str, Any]) -> bool:
    """Format 12 writes every key. Earlier ones wrote `pause_s` only together with `defaults`."""
    return "pause_s" in values and "defaults" not in values
