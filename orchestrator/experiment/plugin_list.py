"""Which folder holds which family of plugins. `quorate list` and the generated docs show them in this order."""

import json
import textwrap
from collections.abc import Iterator

from quorate.infra.plugins import About, about, plugin_class
from quorate.orchestrator.experiment.key_list import SECTIONS, section_as_text
from quorate.orchestrator.experiment.parameters import WIDTH, parameter_table, parameters, parameters_as_text
from quorate.schemas.errors import PluginError
from quorate.schemas.validation_errors import shorten, suggestion

FAMILIES = {
    "method": "quorate.learning.methods",
    "adapter": "quorate.learning.adapters",
    "codec": "quorate.learning.codecs",
    "transform": "quorate.learning.transforms",
    "aggregator": "quorate.orchestrator.aggregators",
    "selector": "quorate.orchestrator.selectors",
    "backbone": "quorate.models",
    "dataset": "quorate.data.datasets",
    "partition": "quorate.data.partitions",
    "latency": "quorate.orchestrator.simulation.latencies",
    "presence": "quorate.orchestrator.simulation.presences",
}

USE = {"when": "When to use it", "costs": "What it costs", "sends": "What it sends"}
"""Attributes of a plugin, and what the page calls them."""


def as_text() -> str:
    """One line per plugin."""
    return "\n".join(f"{family:11} {a.name:12} {a.summary}" for family, a in _all())


def details(name: str) -> str:
    """A plugin with its parameters, the plugins of a family, or keys of the experiment file. Raises PluginError."""
    if name in SECTIONS:
        return section_as_text(name)
    if name in FAMILIES:
        return "\n".join(f"{plugin.name:12} {plugin.summary}" for plugin in about(FAMILIES[name]))
    found = [(family, plugin) for family, package in FAMILIES.items() for plugin in about(package, only=name)]
    if not found:
        hint = suggestion(name, {*FAMILIES, *SECTIONS, *(plugin.name for _, plugin in _all())})
        raise PluginError(f"there is no plugin {shorten(name)!r}", hint=hint)
    return "\n\n".join(_described(family, plugin) for family, plugin in found)


def _described(family: str, plugin: About) -> str:
    params = plugin_class(FAMILIES[family], plugin.name).Params
    lines = [f"{family} {plugin.name}", "", plugin.text, ""]
    for fact, words in USE.items():
        lines += [textwrap.fill(f"{words}: {plugin.facts[fact]}", WIDTH), ""] if plugin.facts.get(fact) else []
    lines += [textwrap.fill(line, WIDTH, subsequent_indent="  ") for line in _source(plugin)]
    return "\n".join([*lines, parameters_as_text(params) or "It has no parameters."])


def as_json() -> str:
    """[{family, name, summary, paper, deviations}]."""
    rows = [{"family": f, "name": a.name, "summary": a.summary, "paper": a.facts.get("paper", ""),
             "deviations": a.facts.get("deviations", ())} for f, a in _all()]  # fmt: skip
    return json.dumps(rows, indent=2, ensure_ascii=False)


def as_markdown() -> str:
    """Everything about all plugins, on one page."""
    parts = ["# Methods and other plugins", ""]
    for family, package in FAMILIES.items():
        parts += [f"## {family}", "", f"`{package.removeprefix('quorate.').replace('.', '/')}/`", ""]
        for plugin in about(package):
            parts += _section(family, plugin)
    return "\n".join(parts).rstrip()


def _section(family: str, plugin: About) -> list[str]:
    lines = [f"### {plugin.name}", "", plugin.text, ""]
    for name, words in USE.items():
        if plugin.facts.get(name):
            lines += [f"*{words}.* {plugin.facts[name]}", ""]
    return lines + _source(plugin) + _parameters(family, plugin.name)


def _source(plugin: About) -> list[str]:
    lines = []
    if plugin.facts.get("paper"):
        lines += [f"Source: {plugin.facts['paper']}.", ""]
    if plugin.facts.get("deviations"):
        lines += ["Different from the source:", "", *(f"- {d}" for d in plugin.facts["deviations"]), ""]
    return lines


def _parameters(family: str, name: str) -> list[str]:
    """The parameters as a table. What a method shares with `fedavg` stands only there."""
    params = plugin_class(FAMILIES[family], name).Params
    shared = plugin_class(FAMILIES["method"], "fedavg").Params
    known = () if params is shared else parameters(shared)
    own = [p for p in parameters(params) if p not in known]
    same = [f"`{p.name}`" for p in parameters(params) if p in known]
    lines = [*parameter_table(own), ""] if own else []
    return lines + ([f"{', '.join(same)}: as in [fedavg](#fedavg).", ""] if same else [])


def _all() -> Iterator[tuple[str, About]]:
    return ((family, plugin) for family, package in FAMILIES.items() for plugin in about(package))
