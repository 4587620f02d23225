"""The pages about plugins: docs/methods.md, a page for each method, and one for each other family."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from itertools import groupby

from benchmarks import study
from benchmarks.claims import CLAIMS, Claim
from benchmarks.markdown import release, table
from quorate.orchestrator.experiment.parameters import Parameter, parameters
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.workers.plugins import About, about, plugin_class

GENERATED = "<!-- Generated. -->"

CHOICES = {
    "logistic": "**start here**: pooled accuracy without tuning",
    "clipped_logistic": "privacy per image or patient",
    "fedclip": "few images per class",
    "fedavg": "any adapter, including LoRA",
    "fedprox": "many local epochs",
    "fedlalr": "owners with different classes",
    "fedins": "mixed kinds of images",
    "promptfl": "the smallest updates",
    "gda": "one round, few images",
    "ridge": "one round, many images",
    "perada": "a model per owner",
    "pfedmac": "a sparse model per owner",
    "user_centric": "owners that partly agree",
    "licfl": "unknown groups of owners",
    "feddf": "different adapters",
    "fedmd": "sharing no parameters",
    "zoopfl": "a black-box model",
    "tripleplay": "rare classes, little bandwidth",
    "zero_shot": "baseline: no training",
    "local_only": "baseline: no sharing",
    "centralised": "baseline: pooled images",
    "ca2fl": "slow owners with different data",
    "oort": "avoiding slow clients",
    "adafl": "fewer uploads",
    "cvlc": "a bit budget",
}
"""The rows of the table in their order. A method that is not here comes last, with its summary."""

WITHOUT_STUDY = {
    "logistic": ["Quorate's own method; [measured](photos.md)", ""],
    "clipped_logistic": ["[measured](photos-methods.md#differential-privacy)", ""],
    "fedclip": ["tested only with [another backbone](photos-methods.md)", "abstract, authors' code"],
    "promptfl": ["no study; [weak on photographs](photos-methods.md)", ""],
}
"""The last two cells of methods that were measured elsewhere."""

PURPOSES = {
    "adapter": "What is trained on the frozen backbone",
    "codec": "How an update is encoded",
    "transform": "Steps applied to an update before it is encoded",
    "aggregator": "How updates become one step",
    "selector": "Which clients are asked",
    "backbone": "The frozen model",
    "dataset": "Where the images come from",
    "partition": "How images are divided among simulated clients",
    "latency": "How slow simulated clients are",
    "presence": "When simulated clients are available",
}

INDEX = """\
# Methods and other plugins

`make docs` generates these pages. They give defaults in brackets; null and mappings are left out. `quorate list NAME`
adds the allowed values, the paper's title, a command to try and all details.

## Methods

[Photographs](photos-methods.md) compares the methods' accuracy. The table ends with other plugins that have a study.

{table}
No plugin is known to have been checked against the full text of its paper. The last column says what we had instead,
where that was recorded. Each page lists its deviations from the paper, except these common ones:

{common}

### How the claims were tested

Each study compares a plugin with FedAvg and with its own ablations, at equal uploads. It uses the demo's icons with the
bundled `small`, usually redistributed among 12 clients, or synthetic points with the effect built in. These are not the
papers' data, so "no" does not refute a paper.

The studies use `defaults: 0.3`, without `auto_steps`; those measured on release 0.1.0 used its defaults. Figures are
paired differences over five seeds, ± half the 95 % interval, not corrected for multiple comparisons.
`python -m benchmarks.study --stored NAME` prints a study's setting, tables and machine, and
`make bench-methods METHOD=NAME` measures it again.

### Differential privacy

{privacy}

## Other plugins

{families}
"""

RELATIVES = {"perada": ["feddf"], "fedmd": ["feddf"], "ridge": ["gda"]}
"""A page refers to those of these methods for the parameters and facts that are the same."""

COMMON = 3
"""A deviation of so many methods stands in the index, and not on their pages."""

LABELS = {"when": "When", "costs": "Cost", "sends": "Sends", "paper": "Source"}


def pages() -> dict[str, str]:
    """The text of each page, by its path below docs/."""
    found = {f"methods/{plugin.name}.md": _method(plugin) for plugin in about(FAMILIES["method"])}
    found |= {f"plugins/{family}.md": _family(family) for family in PURPOSES}
    found = {path: re.sub(r"\bdocs/([\w-]+)\.md\b", r"[\1](../\1.md)", text) for path, text in found.items()}
    return {path: f"{text.rstrip()}\n\n{GENERATED}\n" for path, text in (found | {"methods.md": _index()}).items()}


def _index() -> str:
    plugins = {p.name: (family, p) for family, package in FAMILIES.items() for p in about(package)}
    methods = [name for name, (family, _) in plugins.items() if family == "method"]
    rows = [_row(*plugins[name]) for name in dict.fromkeys([*CHOICES, *methods])]
    overview = table(["name", "choose it for", "paper's claim confirmed?", "built from"], rows)
    families = "\n".join(f"- [{text}](plugins/{family}.md)" for family, text in PURPOSES.items())
    common = "\n".join(f"- {_names(names)}: {text}" for text, names in _common_deviations().items())
    return INDEX.format(table=overview, common=common, privacy=_finding(CLAIMS["privacy"]), families=families)


@cache
def _common_deviations() -> dict[str, list[str]]:
    """The names of the methods, by each deviation that many of them have."""
    methods = defaultdict(list)
    for plugin in filter(_has_paper, about(FAMILIES["method"])):
        for text in plugin.facts.get("deviations", ()):
            methods[text].append(plugin.name)
    return {text: names for text, names in methods.items() if len(names) >= COMMON}


def _names(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def _row(family: str, plugin: About) -> list[str]:
    path = f"methods/{plugin.name}.md" if family == "method" else f"plugins/{family}.md#{plugin.name}"
    claim = CLAIMS.get(plugin.name)
    untested = "no study" if _has_paper(plugin) else ""
    tested = [claim.verdict, claim.sources] if claim else WITHOUT_STUDY.get(plugin.name, [untested, ""])
    return [f"[`{plugin.name}`]({path})", CHOICES.get(plugin.name, plugin.summary), *tested]


def _has_paper(plugin: About) -> bool:
    return not plugin.facts.get("paper", "none").startswith("none")


def _method(plugin: About) -> str:
    parts = [f"# {plugin.name}", plugin.text, *_facts(plugin, LABELS)]
    if _parameters(plugin.name):
        parts += ["## Parameters", *_method_parameters(plugin.name)]
    if claim := CLAIMS.get(plugin.name):
        parts += ["## Study", _study(claim)]
    deviations = [text for text in plugin.facts.get("deviations", ()) if text not in _common_deviations()]
    if _has_paper(plugin) and deviations:
        parts += ["## Deviations", "\n".join(f"- {text}" for text in deviations)]
    return "\n\n".join(filter(None, parts))


def _parameters(name: str, family: str = "method") -> Sequence[Parameter]:
    return parameters(plugin_class(FAMILIES[family], name).Params)


def _method_parameters(name: str) -> Iterator[str]:
    """The list of a method's own parameters, and a sentence about those that it shares with its relatives."""
    relatives = [] if name == "fedavg" else ["fedavg", *RELATIVES.get(name, ())]
    own, shared = list(_parameters(name)), []
    for relative in relatives:
        theirs = _parameters(relative)
        if same := [p.name for p in own if p in theirs]:
            takes_all = {p.name for p in theirs} <= {p.name for p in _parameters(name)}
            listed = "the parameters" if takes_all else _names(same)
            shared.append(f"{listed} of [`{relative}`]({relative}.md#parameters)")
        own = [p for p in own if p not in theirs]
    yield _parameter_list(own, _parameters("fedavg") if relatives else ())
    if shared:
        yield f"It takes {', and '.join(shared)}."


def _family(family: str) -> str:
    parts = [f"# {family.title()} plugins"]
    for plugin in about(FAMILIES[family]):
        given = _parameter_list(_parameters(plugin.name, family))
        parts += [f"## {plugin.name}", plugin.summary, *_facts(plugin, ["when", "paper"]), given]
        if claim := CLAIMS.get(plugin.name):
            parts.append(_study(claim))
    return "\n\n".join(filter(None, parts))


def _facts(plugin: About, names: Iterable[str]) -> list[str]:
    wanted = (name for name in names if plugin.facts.get(name) and (name != "paper" or _has_paper(plugin)))
    return [f"**{LABELS[name]}.** {_fact(plugin, name).removesuffix('.')}." for name in wanted]


def _fact(plugin: About, name: str) -> str:
    """A fact without the command to try, and with a link in the place of a paper's title."""
    text = plugin.facts[name]
    for relative in RELATIVES.get(plugin.name, ()):
        if getattr(plugin_class(FAMILIES["method"], relative), name) == text:
            return f"As for [`{relative}`]({relative}.md)"
    text = re.sub(r" Try `quorate run [^`]+`[^.]*\.$", "", text)
    return re.sub(r"(?:, [^,;]+)?, arXiv (\d+\.\d+)", r", [arXiv:\1](https://arxiv.org/abs/\1)", text)


def _parameter_list(listed: Iterable[Parameter], shared: Iterable[Parameter] = ()) -> str:
    """A line for each meaning. A parameter that differs from a shared one only by its default has just that."""
    known = {(p.name, p.meaning) for p in shared}
    lines = []
    for meaning, group in groupby(listed, lambda p: "" if (p.name, p.meaning) in known else p.meaning):
        lines.append(f"- {', '.join(map(_with_default, group))}: {meaning or 'as in `fedavg`'}.")
    return "\n".join(lines)


def _with_default(parameter: Parameter) -> str:
    if parameter.default is None:
        return f"`{parameter.name}` (required)"
    default = parameter.default.strip('"')
    is_shown = default not in ("null", "[]") and not default.startswith("{")
    return f"`{parameter.name}` ({default})" if is_shown else f"`{parameter.name}`"


def _study(claim: Claim) -> str:
    return f"**The paper claims** that {claim.claim}. {_finding(claim, '../methods.md')}"


def _finding(claim: Claim, index: str = "") -> str:
    releases = sorted({release(found.where) for name in claim.studies if (found := study.stored(name))})
    measured = f"[Measured]({index}#how-the-claims-were-tested) on release {' and '.join(releases)}"
    return f"{claim.finding}\n\n{measured} by {_names(claim.studies)}."
