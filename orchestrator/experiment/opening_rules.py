"""Says when a run cannot have the opening round of `model.standardise`, and takes the key out of such a run."""

from collections.abc import Iterator

from quorate.infra import plugins
from quorate.learning.method import Method
from quorate.learning.opening import can_open
from quorate.learning.privacy.routes import adds_own_noise
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.experiment.adjustments import as_reason, first_reason
from quorate.orchestrator.experiment.draft import Change, Conflict, Draft, Note
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.protection.choice import protection_of
from quorate.schemas.experiment import Experiment


def drop_opening(draft: Draft) -> Iterator[Change | Conflict | Note]:
    """Turn `model.standardise` off if the run cannot have it. Raises ConfigError, PluginError."""
    e = draft.experiment
    earlier = starting_model.read(e.start_from).facts if e.start_from else None
    reason = against_opening(e, draft.method) if e.model.standardise else ""
    if earlier and earlier.standardised:
        if not (reason or (e.model.standardise, e.model.inner_blocks) == (True, earlier.inner_blocks)):
            reason = "model.standardise or model.inner_blocks differs from that run"
        if reason:
            yield Conflict(f"start_from: the model takes standardised features, but {reason}; undo that, or start anew")
    elif earlier and e.model.standardise:
        reason = "the model of start_from has other features"
    elif reason and not draft.is_written("model.standardise"):
        yield Note(f"this run has no opening round, and may be less accurate, because {reason}")
    if reason:
        yield Change(draft.turned_off("model.standardise"), reason)


def against_opening(e: Experiment, method: Method) -> str:
    """Return why the run cannot have an opening round; empty if it can. Raises PluginError."""
    exact = "{} would change the moments of the features, which must be exact".format
    must_be_exact = not adds_own_noise(method.unwrapped, e)
    is_lossy = not plugins.load(FAMILIES["codec"], e.codec).lossless
    reasons = {
        f"method {e.method.name} cannot take standardised features here": not can_open(method.unwrapped),
        "a run on captions keeps the backbone's embedding": e.objective == "captions",
        **as_reason(protection_of(e).obstacles.exact_moments if must_be_exact else ""),
        exact("transforms"): e.transforms,
        exact(f"codec {e.codec.name}"): is_lossy and must_be_exact,
        exact(f"aggregator {e.aggregator.name}"): e.aggregator.name != "mean" and must_be_exact,
    }
    return first_reason(reasons)
