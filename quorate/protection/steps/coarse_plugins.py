"""Warns of a user's plugin whose numbers are too coarse for masked sums (see `learning.privacy.last_bits`).

The warning stays on the worker's machine. It depends on the owner's images, so it must not travel with the update.
"""

import logging
import sys
from collections.abc import Sequence

import structlog

from quorate.schemas.experiment import Experiment

MOST_NAMED = 5
HINT = "compute and send them in client.update_dtype; until then, random last bits hide only some of that"

log = structlog.get_logger()
_warned: set[tuple[str, str]] = set()


def warn(run: str, experiment: Experiment, tensors: Sequence[str]) -> None:
    """Warn once per run and process, if the run has a method or a transform from outside of Quorate."""
    plugins = ", ".join(choice.name for choice in (experiment.method, *experiment.transforms) if ":" in choice.name)
    if not plugins or (run, plugins) in _warned:
        return
    _warned.add((run, plugins))
    names = ", ".join(sorted(tensors)[:MOST_NAMED])
    if logging.getLogger(__name__).isEnabledFor(logging.WARNING):
        event = "a plugin's numbers are too coarse for masked sums, which can then show this owner's part"
        log.warning(event, run=run, plugins=plugins, tensors=names, hint=HINT)
    else:  # a simulation hides the workers' log, and the plugin's author must see this
        problem = f"the tensors {names} of {plugins} are too coarse for masked sums"
        sys.stderr.write(f"warning: {problem}, which can then show each owner's part ({HINT})\n")
