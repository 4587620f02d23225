"""The facts about a method that other code needs without loading it.

A method's class states them as `profile = MethodProfile(...)`, with literal values. `profile_of` reads that statement
from the source: an import would load torch, and code from outside may only run with consent.
"""

import ast
import functools
import os
import re
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal

PACKAGE = "quorate.learning.methods"
"""Where a method with a plain name is."""


@dataclass(frozen=True, kw_only=True)
class MethodProfile:
    """A method's best values, and the facts about it that commands read without loading it.

    Write `profile = MethodProfile(...)` in the class, with literal values that hold for any parameters. A subclass
    does not inherit the profile, because it may train differently. These fields suit a method of your own:

    settings: best values by the dotted keys of an experiment, for those that it leaves out.
    standardised_params: the best parameters for standardised features, if the experiment sets none of them.
    is_one_shot: one update of each owner is enough.
    model_params: the parameters that give its tensors their meaning. `start_from` takes them over.
    training_only: how the names of its tensors begin that no prediction needs, besides `solver.`. No result has them.
    needs_text: its model compares images with texts, so it is refused on a backbone without a text tower.
    has_personal_models: its scores are those of each owner's own model.
    trains_shared: false if only those models learn. This sets the trait of that name.
    private_form: the method that takes its place with privacy per image or group. This sets `Method.per_unit`.

    The other fields describe parts of the bundled methods.
    """

    # Its best values.
    settings: Mapping[str, Any] = field(default_factory=dict)
    standardised_params: Mapping[str, Any] = field(default_factory=dict)
    distilling_params: Mapping[str, Any] = field(default_factory=dict)  # like those, unless all adapters are linear
    zero_shot_share: float = 0.0  # in the model for visitors, if it was measured
    has_fast_attention: bool = False  # it has that parameter
    has_narrow_gate: bool = False  # it has FedCLIP's preset `narrow`

    # Its training.
    is_one_shot: bool = False
    is_solver: bool = False  # it converges to the head of `learning.linear`, and keeps each owner's share
    sends_sums: bool = False  # its first update has the exact second moments of the features
    sums_validation_images: bool = False  # it has such sums of the validation images too, and is fitted to both alone
    tunes_by_validation: bool = False  # it chooses its penalty and its thresholds on validation images or folds
    gains_by_restart: bool = False  # going on from an early model would cost accuracy
    private_form: str = ""
    private_form_of: str = ""  # the method whose place and best values it takes in a private run
    fewest_public_images: int = 1
    unused_plugins: tuple[str, ...] = ()  # the keys that have no effect, because it sends no updates
    baseline: Literal["untrained", "alone", "pooled"] | None = None  # its results say nothing about joining

    # Its model.
    adapter: str = ""  # if it always has the same
    model_params: tuple[str, ...] | None = None
    training_only: tuple[str, ...] = ()
    variants_param: str = ""  # the parameter that says how many variants it keeps
    tunes_tower: bool = False  # its only model is a changed image tower under a fixed head
    needs_text: bool = False
    asks_black_box: bool = False
    has_personal_models: bool = False
    trains_shared: bool = True
    averages_for_visitors: bool = False  # `visitors` is a mean of the owners' models, and `all` stays the first model

    @property
    def test_share(self) -> float | None:
        """The share of test images, if its best split has no validation images."""
        return self.settings.get("evaluate.test_share")

    @property
    def always_has_constants(self) -> bool:
        """Whether its first update has exact moments of the features, also without `model.standardise`."""
        return self.sends_sums or self.tunes_tower

    @property
    def allows_privacy_per_image(self) -> bool:
        """Whether it has a private form, or is one."""
        return bool(self.private_form or self.private_form_of)


def profile_of(method: str) -> MethodProfile:
    """Return the profile of the method with this name; an empty one if it states none, or its file is not here."""
    if not re.fullmatch(r"[\w.]{1,200}:[\w.]{1,200}|\w{1,200}", method):
        return MethodProfile()
    module, _, name = method.rpartition(":")
    if not module:
        return _of_plain_name(name)
    file = _file(module)
    is_bundled = os.path.dirname(file) in _folders(PACKAGE)  # stored runs that name its class have no profile
    if is_bundled:
        return MethodProfile()
    loaded = _loaded(module).get(name)
    if isinstance(loaded, type):
        return _of_class(loaded, file, name)
    return _read(file, name)


@functools.lru_cache
def _of_class(loaded: type, file: str, name: str) -> MethodProfile:
    """An edit of the file counts from the reload on, which makes a new class. A notebook has no file."""
    stated = vars(loaded).get("profile")
    is_in_file = file and loaded.__qualname__ == name
    return stated if isinstance(stated, MethodProfile) and not is_in_file else _read(file, name)


def _loaded(module: str) -> dict[str, Any]:
    """The names of a module, if it is imported. This runs no `__getattr__` of it."""
    return vars(sys.modules[module]) if sys.modules.get(module) else {}


@functools.lru_cache
def _of_plain_name(name: str) -> MethodProfile:
    return _read(_file(f"{PACKAGE}.{name}"))


def _file(module: str) -> str:
    """Unlike `importlib.util.find_spec`, this imports no package."""
    loaded = _loaded(module).get("__file__")
    files = (stem + ending for stem in _folders(module) for ending in (f"{os.sep}__init__.py", ".py"))
    return loaded or next(filter(os.path.isfile, files), "")


def _folders(package: str) -> list[str]:
    if loaded := _loaded(package).get("__path__"):
        return list(loaded)
    parent, _, name = package.rpartition(".")
    return [os.path.join(folder, name) for folder in (_folders(parent) if parent else sys.path)]


def _read(file: str, class_name: str = "") -> MethodProfile:
    """Whoever loads the method reports a statement that cannot be read."""
    try:
        with open(file, "rb") as source:
            return _stated(source.read(), class_name)
    except OSError, SyntaxError, TypeError, ValueError:
        return MethodProfile()


@functools.lru_cache
def _stated(source: bytes, class_name: str) -> MethodProfile:
    module = ast.parse(source)
    classes = (node for node in module.body if isinstance(node, ast.ClassDef) and class_name in ("", node.name))
    for statement in (statement for node in classes for statement in node.body):
        match statement:
            case ast.Assign([ast.Name("profile")], ast.Call(ast.Name("MethodProfile"), keywords=facts)):
                return MethodProfile(**{str(fact.arg): ast.literal_eval(fact.value) for fact in facts})
    return MethodProfile()
