"""Names of owners for queues, keys and files, made from domains with any name: `Real World`, `Süd`, `素描`."""

import re
import unicodedata
from collections.abc import Container, Iterable

from quorate.schemas.base import digest
from quorate.schemas.errors import DataError

MAX_LENGTH = 64
"""Characters of a Name."""

MIN_ROOM = 12
"""Characters that must be left for an owner's own name after that of its site."""

_LATIN = re.compile(r"LATIN (SMALL|CAPITAL) (?:LETTER|LIGATURE) (?:DOTLESS |SHARP )?([A-Z]{1,2})\b.*")


def owner_names(texts: Iterable[str], site: str | None, taken: Container[str] = ()) -> dict[str, str]:
    """A unique name for each text, beginning with the site's. A text that is a safe name already stays as it is.

    taken: names of clients, which owners of held-out domains cannot have. Raises DataError.
    """
    prefix, result, used = f"{site}." if site else "", dict[str, str](), set[str]()
    room, texts = MAX_LENGTH - len(prefix), list(texts)
    if room < MIN_ROOM and any(len(safe_name(text)) > room for text in texts):
        raise DataError(
            f"the name of site {site} is too long, because the names of its owners begin with it",
            hint=f"use at most {MAX_LENGTH - MIN_ROOM - 1} characters",
        )
    plain = {text: safe_name(text, room) for text in texts}
    for text, name in sorted(plain.items(), key=lambda item: (item[0] != item[1], item)):
        own = name if name.lower() not in used else _with_suffix(name, digest(text.encode())[:6], room)
        used.add(own.lower())  # a site keeps a folder for each, and Windows and macOS ignore case in names
        result[text] = prefix + own if prefix + own not in taken else prefix + _with_suffix(own, "held-out", room)
    return result


def safe_name(text: str, max_length: int = MAX_LENGTH) -> str:
    """A text as ASCII letters, digits and `_.-`: `Real World` becomes Real_World, `Süd` becomes Sud.

    Letters without an ASCII form are replaced with six digits of their hash, and so is the end of a long text.
    """
    latin = "".join(map(_latin, unicodedata.normalize("NFC", text)))
    letters = re.sub(r"[^\W\x00-\x7f]+", lambda found: digest(found[0].encode())[:6], latin)
    name = re.sub(r"[^a-zA-Z0-9_.-]+", "_", letters).replace("_-", "-").lstrip("_.-") or digest(text.encode())[:6]
    return name if len(name) <= max_length else _with_suffix(name, digest(text.encode())[:6], max_length)


def _latin(char: str) -> str:
    """A letter without its marks: `é` becomes e, `ß` becomes s."""
    if char.isascii():
        return char
    if letter := _LATIN.fullmatch(unicodedata.name(char, "")):
        return letter[2].lower() if letter[1] == "SMALL" else letter[2]
    return "" if unicodedata.category(char) in ("Mn", "Cf") else char


def _with_suffix(name: str, suffix: str, max_length: int) -> str:
    return f"{name[: max_length - len(suffix) - 1]}-{suffix}"
