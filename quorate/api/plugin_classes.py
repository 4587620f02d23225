"""Names the plugin classes that a program passes, because an experiment holds only names."""

import sys
from itertools import count
from typing import Any

from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.schemas.errors import PluginError


def name_of(plugin: type[Any]) -> str:
    """The name under which this process loads exactly this class. Raises PluginError if it is no plugin.

    A class that its module lacks, such as one of a function, is added there under a name with a dot, which hides no
    variable. A number tells it from an earlier class of that name.
    """
    if not hasattr(plugin, "Params"):
        hint = "inherit from a class of quorate.plugin, such as LocalMethod, and give it an inner class Params"
        raise PluginError(f"{plugin.__name__} is not a plugin", hint=hint)
    package, _, stem = plugin.__module__.rpartition(".")
    if package in FAMILIES.values() and not stem.startswith("_") and "Params" in vars(plugin):
        return stem
    module = plugin.__module__ if plugin.__module__ in sys.modules else "__main__"
    variables = vars(sys.modules[module])
    if variables.get(plugin.__name__) is plugin:
        return f"{module}:{plugin.__name__}"
    numbered = (f"{plugin.__name__}.{number}" for number in count(1))
    return f"{module}:{next(name for name in numbered if variables.setdefault(name, plugin) is plugin)}"
