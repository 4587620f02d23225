"""What `init --public` checks, writes and says."""

import json
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from quorate.data.public_images import public_warnings, read_public, require_enough
from quorate.discovery.reading import Choices
from quorate.infra import settings
from quorate.infra.disk.file_status import is_dir
from quorate.infra.terminal.formatting import counted
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError, DataError


def public_lines(folder: Path, method: str) -> Iterator[str]:
    """Read the folder, and yield what to print about it. Raises DataError."""
    try:
        paths = read_public(Choice(name="folder", params={"root": str(folder)}), settings.read().cache)
    except DataError as e:  # there is no file yet in which to set a parameter
        raise DataError(e.message, hint="repair or remove it" if "public.params" in e.hint else e.hint) from None
    require_enough(len(paths), method)
    yield f"public: {counted(len(paths), 'image')} in {folder}, used without labels"
    yield from (f"warning: {warning}" for warning in public_warnings(paths))


def public_text(root: str) -> str:
    """Return the experiment's line for a folder, with the line break before it."""
    return f"\npublic: {{name: folder, params: {{root: {json.dumps(root, ensure_ascii=False)}}}}}  # without labels"


def without_public(choices: Choices, images: Path, public: Path, what: str = "the public folder") -> Choices:
    """Exclude images of no owner if they are among the owners', where they would become a class. Raises ConfigError."""
    if not is_dir(images):
        return choices
    outer = images.resolve()
    inner = public.resolve()
    hint = "keep its images in a folder of their own"
    if outer.is_relative_to(inner):
        raise ConfigError(f"{what} {public} contains the owners' images", hint=hint)
    if not inner.is_relative_to(outer):
        return choices
    below = os.path.relpath(inner, outer).replace(os.sep, "/")
    if set(below) & set("*{}\\"):  # a pattern cannot name it
        raise ConfigError(f"{what} {public} is among the owners' images", hint="move it beside them")
    return replace(choices, exclude=(*choices.exclude, f"./{below}"))
