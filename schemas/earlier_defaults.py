"""The defaults of earlier releases, which the key `defaults` of an experiment selects.

To change the default of a key, enter its old value in EARLIER. Methods ask `setting.experiment.defaults` instead.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import BaseModel, BeforeValidator

Release = Annotated[Literal["0.3", "0.4"], BeforeValidator(str)]
"""A release that has its own defaults. To YAML, 0.3 without quotes is a number."""

EARLIER: dict[str, dict[str, dict[str, object]]] = {
    "0.3": {"data": {"split": "stratified"}},
}
"""By release, section and key: the values that are no longer the default."""


def as_stored(experiment: Any) -> Any:
    """The values of an experiment that a run has stored. Releases up to 0.3 did not store `defaults`."""
    return {"defaults": "0.3", **experiment} if isinstance(experiment, Mapping) else experiment


def with_earlier_defaults(experiment: Mapping[str, Any]) -> dict[str, Any]:
    """The values of an experiment, with the defaults of the release that it names for the keys that it leaves unset."""
    values = dict(experiment)
    for name, earlier in EARLIER.get(str(values.get("defaults")), {}).items():
        section = values.get(name, None if name == "data" else {})  # a run with sites has no data
        if isinstance(section, BaseModel):
            section = {key: getattr(section, key) for key in section.model_fields_set}
        if isinstance(section, Mapping):
            values[name] = {**earlier, **section}
    return values
