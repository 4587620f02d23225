"""Notices that the text of a search is the path of an image."""

import os
import re
from pathlib import Path

from quorate.infra.terminal.formatting import print_note, print_warning
from quorate.pixels import image_files
from quorate.schemas.advice import Flag, Wording

IMAGE_NAME = re.compile(r".*\w\.(png|jpe?g|gif|bmp|webp|tiff?|avif|heic|dcm)", re.IGNORECASE)
BY_IMAGE = Wording(Flag("like"), python="archive.like")


def image_meant_by(query: str | os.PathLike[str]) -> Path | None:
    """Return the image that a query names, or None for a text. Says so unless the query is plainly a text."""
    text = os.fspath(query)
    path = Path(os.path.expanduser(text.strip()))
    has_image_name = IMAGE_NAME.fullmatch(text.strip())
    if not isinstance(query, str):
        return path
    if os.path.isfile(path) and (has_image_name or image_files.is_image(path)):
        print_note(f"{text} is an image, so this finds images like it, as " + BY_IMAGE + " does")
        return path
    if has_image_name:
        print_warning(f"there is no file {text}, so this searches for that text (" + BY_IMAGE + " takes an image)")
    return None
