"""The defaults of earlier releases, which the key `defaults` of an experiment selects.

Code whose default has changed asks `experiment.defaults` which value holds.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator

Release = Annotated[Literal["0.3", "0.4", "0.29", "0.31", "0.32", "0.36"], BeforeValidator(str)]
"""A release that has its own defaults. To YAML, 0.3 without quotes is a number, and so there is no release 0.30."""

METHOD_DEFAULTS: Release = "0.29"
"""With these defaults, each method brings its best settings, and a written value is used or refused."""

NEWEST_DEFAULTS: Release = "0.36"
"""What `init` writes. Since 0.31, FedCLIP ends sooner, and runs wait less for slow and dead sites. Since 0.32, private
runs have better settings, and `lora` is faster. Since 0.36, `lora` without masks starts without a slow site."""

WITH_METHOD_DEFAULTS = (METHOD_DEFAULTS, "0.31", "0.32", NEWEST_DEFAULTS)


def is_since(defaults: Release, release: Release) -> bool:
    """Whether these defaults are those of the release or of a later one."""
    return int(defaults.removeprefix("0.")) >= int(release.removeprefix("0."))


def as_stored(experiment: Any) -> Any:
    """The values of an experiment that a run has stored. Releases up to 0.3 did not store `defaults`."""
    return {"defaults": "0.3", **experiment} if isinstance(experiment, Mapping) else experiment
