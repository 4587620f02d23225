"""Says why a run cannot go on with another experiment: what the user has changed, and what its budget allows."""

from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.experiment.draft import is_within, leaves
from quorate.orchestrator.experiment.loader import normalised
from quorate.orchestrator.storage import more_versions
from quorate.protection.choice import protection_of
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.privacy import PrivacySpent

SWITCHES = ("privacy", "secure_aggregation")
LEADING = (
    "privacy.unit", "objective", "start_from", "method.name", "aggregator.name", "codec.name",
    "selector.name", "model.backbone.name", "data.name",
)  # fmt: skip
"""Like the switches, these keys decide the values of many others."""

VERSIONS = "rounds.versions"


def refusal(run: str, known: Experiment, asked: Experiment, spent: PrivacySpent | None = None) -> ConfigError:
    """Return the error for an experiment that the run cannot go on with. spent: if it is known."""
    keys = changed_keys(known, asked.continuing(known))
    message = f"run {run} exists with another experiment" + (f", which differs in {listed(keys)}" if keys else "")
    return protection_of(known).refusal(message, asked, keys, spent)


def changed_keys(known: Experiment, asked: Experiment) -> list[str]:
    """Return the keys that a run cannot follow, without those that differ only because another one does."""
    keys = more_versions.conflicts(normalised(known), normalised(asked))
    leading = [key for key in SWITCHES if bool(getattr(known, key)) != bool(getattr(asked, key))]
    leading += [key for key in keys if key in LEADING and not is_within(key, leading)]
    is_other_form = any(a.method_profile.private_form == b.method.name for a, b in ((known, asked), (asked, known)))
    if is_other_form and leading != ["method.name"]:
        leading.remove("method.name")  # in a private run, a method's name stands for its private form
    if leading:
        return leading
    if "sites" in keys:  # the counts follow from them
        keys = [key for key in keys if key.removeprefix("rounds.") not in more_versions.COUNTS]
    written = [key for key, _ in leaves(asked, only_set=True)]
    causes = {key: cause for key, cause in protection_of(asked).derived_keys.items() if key not in written}
    keys = list(dict.fromkeys(causes.get(key, key) for key in keys))
    return [key for key in keys if key == VERSIONS or any(is_within(own, [key]) for own in written)] or keys
