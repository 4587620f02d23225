"""The three forms in which `quorate predict` prints: text, CSV and JSON. Each prints an answer as soon as it has it."""

import json
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import TYPE_CHECKING, Any

import click

from quorate.infra.formats.safe_csv import BYTE_ORDER_MARK, Cell, csv_line
from quorate.infra.terminal.formatting import counted, percent, plain, print_error
from quorate.schemas._prediction import GroupPrediction, Prediction
from quorate.schemas.adapter import AdapterFacts
from quorate.use.predicting.given_images import AHEAD, column_width

if TYPE_CHECKING:
    from quorate.use.predicting.rows import Row

FLAGS = ("unfamiliar", "unsure")
COUNTS = ("images", "unfamiliar_images", "unsure_images")
"""What an answer for a group has in addition."""


def print_text(rows: Iterable["Row"], facts: AdapterFacts, width: int) -> None:
    """Print a line for each answer. width: to which names are padded."""
    for name, result in rows:
        if isinstance(result, str):
            print_error(result)
            continue
        cells = [f"{name:<{width}}"]
        if isinstance(result, GroupPrediction):
            cells.append(f"{counted(result.images, 'image'):>10}")
        cells += _classes(result, facts)
        cells += [f"[{flag}]" for flag in FLAGS if getattr(result, flag)]
        if flagged := [f"{count:,} {flag}" for flag in FLAGS if (count := getattr(result, f"{flag}_images", 0))]:
            cells.append(f"({', '.join(flagged)})")
        click.echo("  ".join(cells))


def _classes(result: Prediction, facts: AdapterFacts) -> list[str]:
    """With several labels and thresholds, the labels come first: a likelier class may be below its threshold."""
    cells, labels = {one.name: f"{one.name} {percent(one.probability)}" for one in result.top}, result.labels or ()
    if not facts.thresholds:
        return list(cells.values())
    if facts.objective != "multi_label":
        return [*cells.values(), f"labels: {', '.join(labels) or 'none'}"]
    least = dict(zip(facts.classes, facts.thresholds, strict=True))
    above = ", ".join(f"{cells[name]} > {percent(least[name], '')}" for name in labels)
    below = ", ".join(f"{cell} < {percent(least[name], '')}" for name, cell in cells.items() if name not in labels)
    return [f"labels: {above or 'none'}", *([f"not: {below}"] if below else [])]


def print_group_text(rows: Iterator["Row"], facts: AdapterFacts) -> None:
    """Like `print_text`. The first groups set the width."""
    first = list(islice(rows, AHEAD))
    names = (name for name, result in first if not isinstance(result, str))
    print_text(chain(first, rows), facts, column_width(names))


def print_csv(rows: Iterable["Row"], *, top: int, has_labels: bool, is_grouped: bool) -> None:
    """Print a table in UTF-8. An unreadable image has a row too, with the reason in the last column."""
    ranks = [f"{column}{f'_{n}' if n > 1 else ''}" for n in range(1, top + 1) for column in ("class", "probability")]
    others = [*(["labels"] if has_labels else []), *FLAGS, *(COUNTS if is_grouped else ())]
    header = ["group" if is_grouped else "image", *ranks, *others, "error"]
    click.echo((BYTE_ORDER_MARK + csv_line(header)).encode(), nl=False)
    for name, result in rows:
        cells: list[Cell]
        if isinstance(result, str):
            print_error(result)
            cells = [*[None] * (len(header) - 2), plain(result)]
        else:
            values = dict(result) | {"labels": "|".join(result.labels or ())}
            cells = [cell for one in result.top[:top] for cell in (one.name, one.probability)]
            cells += [*(values[column] for column in others), None]
        click.echo(csv_line([name, *cells]).encode(), nl=False)


def print_json(rows: Iterable["Row"], facts: AdapterFacts, left_out: Sequence[str], *, is_grouped: bool) -> None:
    """Print one document. left_out: is read after the last row."""
    key, unreadable, separator = "group" if is_grouped else "image", list[dict[str, str]](), ""
    model = facts.model_dump(mode="json", include={"run", "version", "sha256", "classes", "thresholds"})
    click.echo(f'{{\n{_members(model)},\n  "{key}s": [', nl=False)
    for name, result in rows:
        if isinstance(result, str):
            unreadable.append({"image": name, "why": result})
        else:
            click.echo(f"{separator}\n{textwrap.indent(_json({key: name, **result.as_json()}), '    ')}", nl=False)
            separator = ","
    click.echo(f"\n  ],\n{_members({'unreadable': unreadable, 'left_out': left_out})}\n}}")


def _json(value: Any) -> str:
    return json.dumps(value, indent=2, ensure_ascii=False)


def _members(values: dict[str, Any]) -> str:
    """A JSON object without its braces."""
    return _json(values).removeprefix("{\n").removesuffix("\n}")
