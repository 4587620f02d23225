"""The names that `quorate.api.hints` had while it reworded finished text. Hints now hold values instead."""

from collections.abc import Iterable, Iterator

from quorate.api.hints import Datasets, Python
from quorate.schemas.advice import render

REWORDED: dict[str, str] = {}
FOR_DATASETS: dict[str, str] = {}


def for_python(text: str) -> str:
    """A hint with Python's arguments in place of the options of a command."""
    return render(text, Python())


def for_datasets(lines: Iterable[str]) -> Iterator[str]:
    """The lines for a caller who has passed datasets."""
    return filter(None, (render(line, Datasets()) for line in lines))
