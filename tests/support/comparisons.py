"""The events of made-up runs, and the lines that their comparison prints."""

import io
from typing import Any

from rich.console import Console

from quorate.reports.comparison_text import print_comparison
from quorate.schemas.from_events.comparison import Comparison
from quorate.schemas.run_records import Event


def event(name: str, at: float, version: int, client: str | None = None, /, **facts: Any) -> Event:
    return Event(event=name, at=at, wall=at, version=version, client=client, facts=facts)


def shown(found: Comparison, width: int = 80) -> list[str]:
    out = io.StringIO()
    print_comparison(found, Console(file=out, width=width))
    return [line.rstrip() for line in out.getvalue().splitlines()]
