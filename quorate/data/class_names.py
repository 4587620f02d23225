"""What can be said of the names of classes without a backbone, and so without torch."""

import re
from collections.abc import Iterator, Sequence

from quorate.data.findings import Finding
from quorate.models._recommended import SIGLIP
from quorate.schemas.advice import Flag, Wording
from quorate.schemas.names import separator_variants

MAX_NAMED = 6
"""Class names that a message lists."""

PUBLISHED = SIGLIP
"""The recommended backbone, by its name on the Hugging Face hub."""

NUMBERED = r"\W*(class|category|type|kind|group|label|cluster|id|klasse|typ|gruppe|classe|clase|tipo)?[\W\d_]*"
"""Names that only number something. `Boeing 737` is not one of them: CLIP knows what it means."""

LATIN = 0x24F
"""The last letter of the Latin alphabets. In other scripts a single letter may be a word."""

RENAME = Flag("rename", {"OLD": "NEW"}) + " names them"
USE_WORDS = Wording(
    "use words as names, in folders or labels, or by `classes` in the params of the data", datasets=RENAME
)


def name_warnings(classes: Sequence[str]) -> list[str]:
    """Return the sentences of `name_findings`."""
    return [f"{finding.text}: {finding.fix}" for finding in name_findings(classes)]


def name_findings(classes: Sequence[str]) -> Iterator[Finding]:
    """Warn of class names that mean nothing to any backbone, or that are spelled in two ways."""
    for names in separator_variants(classes):
        fix = "if they are one, give them one name with `classes` in the params of the data"
        text = f"{join_quoted(names)} count as different classes"
        yield Finding("separators", text, Wording(fix, datasets=RENAME), RENAME)
    if names := names_without_words(classes):
        text = f"CLIP cannot know what the classes {join_quoted(names)} mean, because they are not words"
        yield Finding("not words", text, USE_WORDS, RENAME)


def names_without_words(classes: Sequence[str]) -> list[str]:
    """Names that are numbers or ids (`7`, `n02951358`), or that number something (`class 1`)."""
    return [name for name in classes if not _has_word(name) or re.fullmatch(NUMBERED, name.casefold())]


def _has_word(name: str) -> bool:
    """Whether there are two letters or more on their own, three among digits, or one that is not Latin."""
    alone = any(re.fullmatch(r"[^\W\d]{2,}", part) for part in re.split(r"[\W_]+", name))
    return alone or bool(re.search(r"[^\W\d_]{3,}", name)) or any(c.isalpha() and ord(c) > LATIN for c in name)


def join_quoted(names: Sequence[str]) -> str:
    """The names in quotes, joined by commas and "and"; of many, the first few."""
    shown = [repr(name) for name in names[:MAX_NAMED]]
    if len(names) > MAX_NAMED:
        return f"{', '.join(shown)} and {len(names) - MAX_NAMED} more"
    return " and ".join(filter(None, [", ".join(shown[:-1]), *shown[-1:]]))
