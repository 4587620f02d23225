"""Loads a method with the opening that `model.standardise` gives it: `opening_round`, or `noisy_opening`."""

from collections.abc import Collection

from quorate.infra.plugins import load
from quorate.learning.method import Method
from quorate.learning.noisy_opening import NoisyOpening
from quorate.learning.opening_round import Opening
from quorate.learning.privacy.routes import adds_own_noise
from quorate.learning.unused_params import is_bundled
from quorate.schemas.errors import PluginError
from quorate.schemas.experiment import Experiment
from quorate.schemas.method_profile import MethodProfile, profile_of


def load_method(experiment: Experiment, allowed: Collection[str] | None = None) -> Method:
    """Return the method of an experiment, with its opening round if it has one. Raises PluginError."""
    method: Method = load("quorate.learning.methods", experiment.method, allowed=allowed)
    _check_profile(method, experiment.method.name)
    if experiment.model.standardise and can_open(method) and adds_own_noise(method, experiment):
        return NoisyOpening(method, experiment)
    return with_opening(method) if experiment.model.standardise else method


def _check_profile(method: Method, name: str) -> None:
    stated = vars(type(method)).get("profile")
    if isinstance(stated, MethodProfile) and not is_bundled(method) and stated != profile_of(name):
        hint = "write `profile = MethodProfile(...)` with literal values, and name the module that defines the class"
        raise PluginError(f"the profile of {name} cannot be read from its source", hint=hint)


def with_opening(method: Method) -> Method:
    """Return the method with an opening round; unchanged if it cannot have one."""
    return Opening(method) if can_open(method) else method


def can_open(method: Method) -> bool:
    """Whether the method, with its parameters, can take standardised features."""
    traits = method.traits
    is_special = traits.mixed or traits.inner_blocks or traits.incremental or traits.clips or method.learns_words
    return traits.standardised and traits.trains and traits.cached and not is_special
