"""Loads the templates of this folder, without the libraries for plots."""

import re
from collections.abc import Callable, Iterable, Sequence
from functools import cache
from pathlib import Path

from jinja2 import Environment, PackageLoader, StrictUndefined, Template

from quorate.infra.disk.files import os_errors, write_whole
from quorate.infra.terminal import formatting
from quorate.reports.document import capital, sentence
from quorate.schemas.errors import ConfigError

_FORMATS = ("counted", "path_text", "percent", "plain", "share", "size")


@cache
def template(name: str, **filters: Callable[..., str]) -> Template:
    """A template that escapes all text. filters: those that it needs beside the usual ones."""
    environment = Environment(
        loader=PackageLoader("quorate.reports.html", "."), autoescape=True, undefined=StrictUndefined,
        trim_blocks=True, lstrip_blocks=True,
    )  # fmt: skip
    environment.filters |= {name: getattr(formatting, name) for name in _FORMATS}
    environment.filters |= {
        "capital": lambda text: formatting.plain(capital(text)),
        "sentence": _sentence,
        "unbroken": _unbroken,
    }
    environment.filters |= {"with_interval": _with_interval, "columns_with_intervals": _columns_with_intervals}
    environment.filters |= filters
    return environment.get_template(name)


def save_page(path: Path, text: str) -> None:
    """Write a file that only its owner may read. Raises ConfigError."""
    with os_errors(ConfigError, f"cannot write {path}"):
        write_whole(path, text.encode(errors="replace"))


def _sentence(text: str) -> str:
    return _unbroken(formatting.plain(sentence(text)))


def _unbroken(text: str) -> str:
    """The text with spaces that do not break before a percent sign and within an interval."""
    return text.replace(" %", "\u00a0%").replace(" ± ", "\u00a0±\u00a0")


def _with_interval(cell: str) -> tuple[str, str]:
    """A cell such as `91.2 (88.0-93.6)`, `+2.1 ± 1.5` or `+2.1, unclear` as its value and the rest, if any."""
    value, *interval = re.split(r" (?=[(±])|, (?=unclear$)", cell, maxsplit=1)
    return value, "".join(interval)


def _columns_with_intervals(rows: Iterable[Sequence[str]]) -> set[int]:
    return {place for row in rows for place, cell in enumerate(row) if _with_interval(cell)[1]}
