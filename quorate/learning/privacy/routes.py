"""Says on which route a method's images may reach its update, when noise hides each patient or image.

A method from outside supplies its model, its recipe and its server's half. Quorate takes the local steps: it shows the
model one image at a time, and clips and noises the gradients. No trait that the method states changes that.
"""

from dataclasses import replace

from quorate.learning.local import LocalMethod
from quorate.learning.method import Method, Traits
from quorate.learning.subclasses import SERVER_HOOKS, bundled_base, replaced_hooks
from quorate.learning.unused_params import is_bundled
from quorate.schemas.experiment import Experiment

TRAINING = frozenset({"train", "train_many"})
"""The hooks of every method that get an owner's images."""

WITHOUT_IMAGES = SERVER_HOOKS | {"init", "refines", "refine", "model_warnings", "recipe_for", "cautious_recipe"}
"""The hooks that no `train` lets near an image. Any other may be, even `build`: its model might get all at once."""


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
    traits = method.traits
    if unsafe_hooks(method) or method.against_noise or traits.pools or not traits.cached:
        return replace(traits, clips=False, noisy_steps=False, noisy_state=False)
    if _trains_by_local(method):
        return replace(traits, clips=False, noisy_steps=_has_plain_steps(method), noisy_state=True)
    base = _as_bundled(method)
    vouched = base.traits if base else Traits()
    is_clipped = vouched.clips and traits.clips
    return replace(traits, clips=is_clipped, noisy_steps=vouched.noisy_steps, noisy_state=vouched.noisy_state)


def unsafe_hooks(method: Method) -> list[str]:
    """Return the names of those functions of a method from outside that might get several of an owner's images."""
    replaced = replaced_hooks(method)
    return sorted(replaced & TRAINING if _trains_by_local(method) else replaced - WITHOUT_IMAGES)


def _trains_by_local(method: Method) -> bool:
    """Whether the `train` of its bundled class only takes the steps that `local` describes."""
    if bundled_base(method).train is LocalMethod.train:
        return True
    base = _as_bundled(method)
    return bool(base and base.trains_together)


def _as_bundled(method: Method) -> Method | None:
    """Its bundled class with the same parameters, which may rule a route out; None if that class has no route."""
    base = bundled_base(method)
    return base(method.params) if base.traits.noisy_steps or base.traits.clips else None


def _has_plain_steps(method: Method) -> bool:
    """Whether each owner only trains one model, and sends the change."""
    traits = method.traits
    is_special = traits.mixed or traits.incremental or traits.probes or method.learns_words
    return traits.trains and traits.lossy and not is_special
