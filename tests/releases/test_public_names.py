"""The names of `quorate` and `quorate.plugin`, which the Python reference lists and later releases must keep."""

import inspect

import quorate
from quorate import plugin
from quorate.infra.plugins import plugin_class
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from tests.support.product import names


def test_every_public_name_has_a_docstring_for_the_reference():
    public = {name: getattr(front, name) for front in (quorate, plugin) for name in front.__all__}
    documented = {name: value for name, value in public.items() if inspect.isclass(value) or inspect.isfunction(value)}
    assert {"load", "Result", "Method"} <= documented.keys()
    assert [name for name, value in documented.items() if not value.__doc__] == []


def test_plugin_authors_find_every_base_class_in_one_module():
    classes = [plugin_class(family, name) for family in FAMILIES.values() for name in names(family)]
    bases = {base for found in classes for base in found.__mro__ if inspect.isabstract(base)}
    public = {base.__name__ for base in bases if "._" not in base.__module__}
    assert {"Method", "Aggregator", "Transform"} <= public <= set(plugin.__all__)
    assert {family.title() for family in FAMILIES} - set(plugin.__all__) == {"Dataset", "Partition"}
