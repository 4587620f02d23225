"""Turns the parameters of a run's data back into the options that choose its classes, owners and groups."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Self

from quorate.orchestrator.discovery.options import Option
from quorate.orchestrator.discovery.propose.layout_roles import field_in
from quorate.orchestrator.discovery.reading import COLUMN_OF
from quorate.workers.data.reading.group_rules import as_tuple
from quorate.workers.data.reading.path_fields import PATH_FIELD


@dataclass(frozen=True)
class RunChoices:
    """options: that of each role, if it needs one. renames: the new name for each old name of a class.

    has_groups: also if no option stands for them. is_known: False if the name of the labels' column is not on record.
    is_final: False if the model was adapted since, maybe with other choices. file: the site's, if it has the choices.
    has_table: a table lists the images.
    """

    options: Mapping[str, Option] = field(default_factory=dict)
    renames: Mapping[str, str] = field(default_factory=dict)
    has_groups: bool = False
    is_known: bool = True
    has_table: bool = False
    is_final: bool = True
    file: str = ""

    def had(self, what: Option | str) -> str:
        """The beginning of a sentence on a choice. A site's file may have changed since the run."""
        return f"{self.file} has {what}" if self.file else f"the run had {what}"

    @classmethod
    def of(cls, params: Mapping[str, Any]) -> Self:
        """From the parameters of `folder` or `csv`."""
        options = {role: option for role in ("class", "owner", "group") if (option := _option(params, role))}
        has_groups = bool("group" in options or params.get("groups") or _columns(params, "group"))
        is_numbered = params.get("header", True) and any(map(str.isdecimal, _columns(params, "class").values()))
        return cls(options, params.get("classes") or {}, has_groups, not is_numbered, "file" in params)


def _columns(params: Mapping[str, Any], role: str) -> dict[str, str]:
    keys = ("label", "labels") if role == "class" else (COLUMN_OF[role],)
    return {key: str(name) for key, name in (params.get("columns") or {}).items() if key in keys and name}


def _option(params: Mapping[str, Any], role: str) -> Option | None:
    if any(map(PATH_FIELD.fullmatch, (columns := _columns(params, role)).values())):
        return Option(columns=columns)  # for `--role`, `name` is that of the file
    if names := tuple(dict.fromkeys(_fields(params, role))):
        return Option(roles={role: names})
    ends = (text.rpartition("/")[2] for text in as_tuple(params.get("layout") or ()))
    layout = tuple(f"**/{end}" for end in ends if "{class" in end and end != "{class}")
    return Option(layout=layout) if layout and role == "class" else None


def _fields(params: Mapping[str, Any], role: str) -> Iterator[str]:
    """The fields of a role. Usual columns and class folders are not among them, because they need no option."""
    for name in as_tuple((params.get("roles") or {}).get(role, ())):
        yield name.replace(f"{table}:", "") if (table := table_of(name, params.get("tables") or {})) else name
    for name in _columns(params, role).values():
        if not params.get("header", True):
            yield f"column{name}"
        elif name != COLUMN_OF[role] and not name.isdecimal():
            yield name
    if role == "class" and params.get("label_columns"):
        yield "+".join(params["label_columns"])
    if role == "group":
        in_layout = [field_in(text, role) for text in as_tuple(params.get("layout") or ()) if "{group" in text]
        yield from filter(None, [*in_layout, *map(_field_of_rule, as_tuple(params.get("groups") or ()))])


def _field_of_rule(rule: str | Mapping[str, Any]) -> str:
    """The field that a rule of `groups` stands for; empty if `--role` cannot say it."""
    if not isinstance(rule, str):
        return f"neighbours:{rule['neighbours']}" if "neighbours" in rule else str(rule["column"])
    if re.sub(r"\{group(:[^}]*)?\}|/|(?<![^/])\*(?![^/])", "", rule):
        return ""
    names = rule.split("/")
    places = [*(f"folder{level}" for level in range(1 - len(names), 0)), "name"]
    pairs = zip(places, names, strict=True)
    return "+".join(place + span for place, name in pairs for span in re.findall(r"\{group([^}]*)\}", name))
