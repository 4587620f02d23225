"""Results of several states of the code in one file, the newest last.

So an interrupted measurement can go on, and the page shows the old results until the new ones are complete.
"""

import json
from collections.abc import Callable
from pathlib import Path

from benchmarks.machine import Where
from quorate.schemas.base import Frozen


class Kept(Frozen):
    """The results of one state of the code. All other fields need a default that means: nothing measured yet."""

    where: Where


def read[Found: Kept](path: Path, model: type[Found]) -> list[Found]:
    """All results in a file, the newest last."""
    return (
        [model.model_validate(each) for each in json.loads(path.read_text(encoding="utf-8"))] if path.exists() else []
    )


def begun[Found: Kept](path: Path, model: type[Found], where: Where) -> Found:
    """The results of this state of the code so far."""
    return next((f for f in read(path, model) if f.where.commit == where.commit), model(where=where))


def keep(path: Path, found: Kept) -> None:
    """Replace the results of the same state of the code. Writes atomically, because runs get interrupted."""
    others = [f for f in read(path, type(found)) if f.where.commit != found.where.commit]
    whole = path.with_suffix(".part")
    whole.write_text(
        json.dumps([f.model_dump(mode="json") for f in (*others, found)], indent=1) + "\n", encoding="utf-8"
    )
    whole.replace(path)


def newest[Found: Kept](path: Path, model: type[Found], complete: Callable[[Found], bool]) -> Found | None:
    """The newest complete results."""
    return next((f for f in reversed(read(path, model)) if complete(f)), None)
