"""Latencies read from a file."""

import json
import re
from collections.abc import Sequence
from math import isfinite
from pathlib import Path
from random import Random
from typing import Annotated, Any

from pydantic import AfterValidator, Field

from quorate.infra.disk.files import read_whole
from quorate.infra.formats.tables import TOP, Row, Table, open_table
from quorate.infra.formats.text_encoding import text_encoding
from quorate.infra.formats.yaml_files import read_mapping
from quorate.learning.orchestrator_plugins import Latency
from quorate.schemas.base import Frozen
from quorate.schemas.errors import DataError, PluginError
from quorate.schemas.names import normalise_name

LARGEST = 16_000_000
"""The largest JSON file, in bytes."""
LONGEST_S = 1e6
"""The longest latency, in seconds."""
MAPPINGS = (".yaml", ".yml", ".json")
"""Suffixes of files that map clients to numbers; all other files are tables."""

DECIMAL_COMMA = re.compile(r"[-+]?[0-9]*,[0-9]+")
THOUSANDS = re.compile(r"[-+]?[1-9][0-9]{0,2}([.,][0-9]{3})+")


class Trace(Latency):
    """Reads each owner's seconds from a file: one number, or a list that is cycled, the n-th for version n.

    YAML and JSON map an owner to a number or a list. A row of a table (CSV or workbook) has an owner and its numbers.
    Owners that the file does not name take `default_s`. Use it to replay measured times, or to make an owner slow.
    """

    class Params(Frozen):
        """file: null for none. default_s: seconds of the owners that the file does not name.

        encoding: of a table without a byte order mark, e.g. cp1252; null is UTF-8.
        """

        file: Path | None = None
        default_s: float = Field(default=1.0, ge=0, le=LONGEST_S)
        encoding: Annotated[str, AfterValidator(text_encoding)] | None = None

    def __init__(self, params: Params) -> None:
        self.default_s = params.default_s
        self.known = _read(params.file, params.encoding) if params.file else {}
        self.named = frozenset(self.known)

    def seconds(self, client: str, base: int, owner: Random, task: Random) -> float:
        """The client's seconds for version `base`."""
        known = self.known.get(client)
        return known[base % len(known)] if known else self.default_s


def _read(path: Path, encoding: str | None) -> dict[str, list[float]]:
    try:
        rows = _mapping(path) if path.suffix.lower() in MAPPINGS else _rows(path, encoding)
    except DataError as e:
        raise PluginError(e.message, hint=e.hint) from None
    if not rows:
        raise PluginError(f"{path} names no owner", hint="e.g. a row `clinic-0,1.5,2`")
    latencies: dict[str, list[float]] = {}
    for client, value in rows.items():
        if (name := normalise_name(str(client))) in latencies:
            raise PluginError(f"{path} names {name[:80]} twice")
        latencies[name] = _numbers(path, client, value)
    return latencies


def _numbers(path: Path, client: object, value: Any) -> list[float]:
    numbers: list[Any] = value if isinstance(value, list) else [value]
    wrong = [x for x in numbers if isinstance(x, bool) or not isinstance(x, int | float) or not isfinite(x)]
    if not numbers or wrong or not all(0 <= x <= LONGEST_S for x in numbers):
        problem = f"{str(wrong[0])[:40]!r} is not a number" if wrong else f"needs seconds between 0 and {LONGEST_S:g}"
        raise PluginError(f"{path}: {str(client)[:80]}: {problem}", hint="e.g. `clinic-0: [1.5, 2]`")
    return [float(x) for x in numbers]


def _mapping(path: Path) -> dict[str, Any]:
    """The mapping in a YAML or JSON file. JSON may be long, because it is read a hundred times as fast."""

    def once(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        if len(dict(pairs)) < len(pairs):
            raise ValueError("duplicate key")
        return dict(pairs)

    try:
        mapping = (
            json.loads(read_whole(path, LARGEST), object_pairs_hook=once) if path.suffix.lower() == ".json" else None
        )
    except OSError, ValueError, RecursionError:
        mapping = None  # the YAML reader reports what is wrong
    return mapping if isinstance(mapping, dict) else read_mapping(path)


def _rows(path: Path, encoding: str | None) -> dict[str, Any]:
    """The rows of a table. A row `client, ...` without numbers is a header; rows above it are titles."""
    table = open_table(path, _fit, encoding)
    rows = [(number, _without_end(cells)) for number, cells in table.rows()]
    titled = (
        i for i, (_, cells) in enumerate(rows[:TOP], start=1) if cells[0].casefold() == "client" and not _fit(cells)
    )
    rows = rows[next(titled, 0) :]
    if not table.ended:
        _refuse_cut(path, rows)
    mark = _decimal_mark(table, [cell for _, cells in rows for cell in cells[1:]])
    by_client: dict[str, Any] = {}
    for number, (client, *cells) in rows:
        if not client or client in by_client:
            problem = f"{client[:80]} has a row already" if client else "no owner in the first column"
            raise PluginError(f"{path}: row {number}: {problem}")
        by_client[client] = [_number(cell, mark, f"{path}: row {number}: ") for cell in cells]
    return by_client


def _fit(cells: Sequence[str]) -> int:
    """The number of numbers after the client; 0 for a row that has another separator."""
    if any(";" in cell or "\t" in cell for cell in cells):
        return 0
    return sum(bool(re.fullmatch(r"[-+]?[0-9.,]+([eE][-+]?[0-9]+)?", cell)) for cell in cells[1:])


def _without_end(cells: list[str]) -> list[str]:
    """The row without the empty cells at its end, which a spreadsheet adds to make all rows equally long."""
    while len(cells) > 1 and not cells[-1]:
        cells = cells[:-1]
    return cells


def _refuse_cut(path: Path, rows: Sequence[Row]) -> None:
    """Refuse a last row that has no line end and is shorter than the others, if these are all equally long."""
    *others, (number, last) = rows or [(0, [])]
    lengths = {len(cells) for _, cells in others}
    if len(others) > 1 and len(lengths) == 1 and len(last) < lengths.pop():
        hint = "is the file complete? If so, add a line end"
        raise PluginError(f"{path}: row {number}: the file ends in the middle of a row", hint=hint)


def _decimal_mark(table: Table, cells: Sequence[str]) -> str:
    """The decimal mark of a table: a point, a comma, or "" if no number shows which."""
    clear = [cell for cell in cells if not THOUSANDS.fullmatch(cell)]
    if any(DECIMAL_COMMA.fullmatch(cell) for cell in clear):
        return ","
    return "." if table.separator == "," or any("." in cell for cell in clear) else ""


def _number(cell: str, mark: str, at: str) -> object:
    if THOUSANDS.fullmatch(cell) and (mark or "?") not in cell:
        one, many = re.sub("[.,]", ".", cell, count=1), re.sub("[.,]", "", cell)
        raise PluginError(f"{at}{cell} may mean {one} or {many}", hint="write one of these")
    try:
        return float(cell.replace(",", ".") if mark == "," else cell)
    except ValueError:
        return cell
