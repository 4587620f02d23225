"""Takes the preset `narrow` out of an experiment that cannot use it, and says so.

`init` writes that preset for FedCLIP. Users then change the file, and such changes work with the preset `default`.
"""

from collections.abc import Collection

from quorate.infra import plugins
from quorate.infra.terminal.formatting import print_warning
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.objective import IN_WORDS
from quorate.schemas.presets import has_narrow_preset


def for_its_method(experiment: Experiment, known: Collection[str]) -> Experiment:
    """The experiment without the preset if its method has been replaced by one without presets. known: its params."""
    if not is_narrow(experiment.method) or "preset" in known:
        return experiment
    print_warning(f"method {experiment.method.name} has no preset narrow, so this run does without it")
    return _without_preset(experiment)


def for_its_settings(experiment: Experiment) -> Experiment:
    """The experiment with the preset `default` if `narrow` would fail in it. Raises ConfigError, PluginError."""
    if not (is_narrow(experiment.method) and (reason := _against_narrow(experiment))):
        return experiment
    if experiment.start_from and is_narrow(starting_model.read(experiment.start_from).facts.method):
        hint = "leave out that setting, or start_from"
        raise ConfigError(f"start_from: the model has preset narrow, which {reason}", hint=hint)
    split = " and a plain split" if experiment.use_all_labels else ""
    print_warning(f"this run takes FedCLIP's preset default{split}, because preset narrow {reason}")
    return _without_preset(experiment)


def is_narrow(method: Choice) -> bool:
    """Whether a method has that preset. It may be a subclass of FedCLIP."""
    return has_narrow_preset(method.params)


def _against_narrow(experiment: Experiment) -> str:
    """Its updates hold means and deviations, which must reach the model as they are."""
    exact = "needs exact means and deviations, and {} would change them".format
    earlier = starting_model.read(experiment.start_from).facts if experiment.start_from else None
    reasons = {
        exact("privacy"): experiment.privacy,
        exact("transforms"): experiment.transforms,
        exact(f"codec {experiment.codec.name}"): not plugins.load(FAMILIES["codec"], experiment.codec).lossless,
        exact("rounds.server_lr"): experiment.rounds.server_lr != 1,
        f"cannot learn from {IN_WORDS[experiment.objective]}": experiment.objective != "single_label",
        "cannot start from a model of another kind": earlier and not is_narrow(earlier.method),
    }
    return next((reason for reason, holds in reasons.items() if holds), "")


def _without_preset(experiment: Experiment) -> Experiment:
    params = {name: value for name, value in experiment.method.params.items() if name not in ("preset", "hidden")}
    return experiment.model_copy(update={"method": Choice(name=experiment.method.name, params=params)})
