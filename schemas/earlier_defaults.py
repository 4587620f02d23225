"""The defaults of earlier releases, which the key `defaults` of an experiment selects.

Code whose default has changed asks `experiment.defaults` which value holds.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator

Release = Annotated[Literal["0.3", "0.4", "0.29"], BeforeValidator(str)]
"""A release that has its own defaults. To YAML, 0.3 without quotes is a number."""

METHOD_DEFAULTS: Release = "0.29"
"""With these defaults, each method brings its best settings, and a written value is used or refused."""


def as_stored(experiment: Any) -> Any:
    """The values of an experiment that a run has stored. Releases up to 0.3 did not store `defaults`."""
    return {"defaults": "0.3", **experiment} if isinstance(experiment, Mapping) else experiment
