"""Experiments that come with the package and start by their name, e.g. `quorate run pacs`."""

import os
import re
from itertools import takewhile
from pathlib import Path

import quorate
from quorate.schemas.advice import Command

NAMES = {"pacs_hub": "pacs", "pacs": "pacs_folder"}
"""Experiments that are not called like their file."""


def shipped_files() -> dict[str, Path]:
    """The file of each experiment, by its name."""
    files = (file.resolve() for folder in quorate.__path__ for file in Path(folder).glob("experiments/*.yaml"))
    return dict(sorted((NAMES.get(file.stem, file.stem), file) for file in files))


def shipped(name: str) -> Path | None:
    """The file for `lora`, or for `experiments/lora.yaml` outside a checkout.

    None if there is no such experiment, or if the user may mean a file of their own.
    """
    if Path(name).parent == Path("experiments") and not os.path.exists("experiments"):
        return next((file for file in shipped_files().values() if file.name == Path(name).name), None)
    is_own = any(os.path.isfile(name + suffix) for suffix in ("", ".yaml", ".yml"))
    return None if is_own else shipped_files().get(name)


def as_text() -> str:
    """One line per experiment, and how to use one."""
    files = shipped_files()
    lines = [f"{name:13} {_first_sentence(file)}" for name, file in files.items()]
    advice = Command("run", "NAME") + f" runs one; their files are in {files['demo'].parent}"
    return "\n".join([*lines, "", advice])


def _first_sentence(file: Path) -> str:
    comments = takewhile(lambda line: line.startswith("#"), file.read_text(encoding="utf-8").splitlines())
    return re.split(r"(?<=\.) ", " ".join(line.lstrip("# ") for line in comments))[0]
