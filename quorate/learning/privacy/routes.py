"""Says on which route a method's images may reach its update, when noise hides each patient or image.

Only Quorate's own code reads the images on either route. A method from outside supplies the model, the recipe and the
server's half. Quorate takes its local steps, and clips and noises each gradient. No trait that it states changes that.
"""

from dataclasses import replace

from quorate.learning.local import LocalMethod
from quorate.learning.method import Method, Traits
from quorate.learning.unused_params import is_bundled
from quorate.schemas.experiment import Experiment

TRAINING = ("train", "train_many")
"""The hooks of every method that get an owner's images."""


def takes_noisy_steps(method: Method) -> bool:
    """Whether its images reach its update only through `Client.noise`, so that each update is private by itself."""
    return vouched_traits(method).noisy_steps and not method.traits.clips


def clips_each_unit(method: Method) -> bool:
    """Whether its update is a sum to which no patient or image adds more than a norm of 1."""
    return vouched_traits(method).clips


def adds_own_noise(method: Method, experiment: Experiment) -> bool:
    """Whether the owners of this experiment take noisy steps."""
    return bool(experiment.unit_privacy) and takes_noisy_steps(method)


def vouched_traits(method: Method) -> Traits:
    """Return the method's traits, with `clips`, `noisy_steps` and `noisy_state` as Quorate's own code guarantees."""
    if is_bundled(method):
        return method.traits
    if own_training_hooks(method) or method.against_noise:
        return replace(method.traits, clips=False, noisy_steps=False, noisy_state=False)
    if type(method).train is LocalMethod.train:
        return replace(method.traits, clips=False, noisy_steps=_has_plain_steps(method), noisy_state=True)
    base = _traits_of_base(method)
    is_clipped = base.clips and method.traits.clips
    has_steps = base.noisy_steps and method.traits.cached
    return replace(method.traits, clips=is_clipped, noisy_steps=has_steps, noisy_state=base.noisy_state)


def _traits_of_base(method: Method) -> Traits:
    """Those that the bundled class whose `train` it inherits has with these parameters, which may rule a route out."""
    base = _bundled_base(method)
    return base(method.params).traits if base.traits.noisy_steps or base.traits.clips else base.traits


def own_training_hooks(method: Method) -> list[str]:
    """Return the names of those functions of a method from outside that would get an owner's images."""
    base = _bundled_base(method)
    classes = [kind for kind in type(method).__mro__ if kind not in base.__mro__]
    replaced = {name for scope in (method, *classes) for name in vars(scope) if _is_function(base, name)}
    is_plain = base.train is LocalMethod.train  # it calls nothing with the images that a subclass could replace
    return sorted(name for name in replaced if name in TRAINING or not (is_plain or hasattr(LocalMethod, name)))


def _bundled_base(method: Method) -> type[Method]:
    methods = (kind for kind in type(method).__mro__ if issubclass(kind, Method))
    return next(kind for kind in methods if kind.__module__.startswith("quorate."))


def _is_function(kind: type, name: str) -> bool:
    found = getattr(kind, name, None)
    return callable(found) and not isinstance(found, type)


def _has_plain_steps(method: Method) -> bool:
    """Whether each owner only trains one model on its own cached features, and sends the change."""
    traits = method.traits
    is_special = traits.pools or traits.mixed or traits.incremental or traits.probes or method.learns_words
    return traits.trains and traits.cached and traits.lossy and not is_special
