"""Says why a run cannot go on with another experiment: what the user has changed, and what its budget allows."""

from collections.abc import Sequence

from quorate.infra.terminal.formatting import counted, listed
from quorate.orchestrator.experiment.draft import is_within, leaves
from quorate.orchestrator.experiment.loader import normalised
from quorate.orchestrator.storage import more_versions
from quorate.protection.budget import another_run
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.privacy import PrivacySpent

SWITCHES = ("privacy", "secure_aggregation")
LEADING = (
    "privacy.unit", "objective", "start_from", "method.name", "aggregator.name", "codec.name",
    "selector.name", "model.backbone.name", "data.name",
)  # fmt: skip
"""Like the switches, these keys decide the values of many others."""

VERSIONS, PARTICIPATIONS = "rounds.versions", "privacy.participations"


def refusal(run: str, known: Experiment, asked: Experiment, spent: PrivacySpent | None = None) -> ConfigError:
    """Return the error for an experiment that the run cannot go on with. spent: if it is known."""
    keys = changed_keys(known, asked.continuing(known))
    message = f"run {run} exists with another experiment" + (f", which differs in {listed(keys)}" if keys else "")
    if not (privacy := known.privacy):
        return ConfigError(message, hint="choose another " + Flag("name"))
    used = f"has spent {spent}" if spent else f"spends up to epsilon {privacy.epsilon:g}"
    cost = another_run(privacy, asked.privacy, spent, at_sites=bool(known.sites))
    hint = advise("with another {}, {}", Flag("name"), cost)
    return ConfigError(f"{message}: it {used}{_why_fixed(known, asked, keys)}", hint=hint)


def cost_of_repeating(experiment: Experiment, spent: PrivacySpent | None) -> str:
    """Say what a second run of this experiment costs; empty unless its budget forbids more versions."""
    privacy = experiment.unit_privacy
    return another_run(privacy, privacy, spent, at_sites=bool(experiment.sites)) if privacy else ""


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
    if PARTICIPATIONS in keys and asked.unit_privacy:
        cause = PARTICIPATIONS if PARTICIPATIONS in written else VERSIONS
        keys = list(dict.fromkeys(cause if key == PARTICIPATIONS else key for key in keys))
    return [key for key in keys if key == VERSIONS or any(is_within(own, [key]) for own in written)] or keys


def _why_fixed(known: Experiment, asked: Experiment, keys: Sequence[str]) -> str:
    if VERSIONS in keys and known.privacy and known.privacy.is_per_unit:
        more = ", so more would exceed the budget" if asked.rounds.versions > known.privacy.participations else ""
        return f", and its noise was set for {counted(known.privacy.participations, 'version')} when it began{more}"
    return ", and its budget and noise were set when it began" if any(is_within(k, ["privacy"]) for k in keys) else ""
