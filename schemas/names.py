"""Normalises names that users type, finds names that look the same, and lists names in sentences."""

import re
import unicodedata
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import lru_cache

SPACES = re.compile("[\t \u00a0\u1680\u2000-\u200a\u202f\u205f\u3000]+")
"""Spaces of any width, as keyboards, spreadsheets and web pages produce them."""

INVISIBLE = re.compile("[\u00ad\u061c\u180e\u200b\u200e\u200f\u202a-\u202c\u2060-\u206f\ufeff]")
"""Soft hyphen, zero-width space, byte-order mark and direction marks, which copied text often contains."""

JOINERS = re.compile(
    "[\u034f\u0640\u180b-\u180d\u180f\u200c\u200d\ufe00-\ufe0f\U000e0020-\U000e007f\U000e0100-\U000e01ef]"
)
"""Characters that Arabic, Hindi, Mongolian and emoji need for their appearance. They do not change how a name reads."""

TYPED = str.maketrans("\u2018\u2019\u02bc\u201c\u201d\u2010\u2012\u2013\u2212", "'''\"\"----")
"""The quotation marks and dashes of word processors, with those of a keyboard."""


def normalise_name(text: str) -> str:
    """The name in Unicode's composed form (NFC), trimmed, with single spaces and without invisible characters.

    Case and joiners do not change. A name without visible characters becomes empty.
    """
    plain = text if text.isascii() else INVISIBLE.sub("", unicodedata.normalize("NFC", text))
    edges = "\n\r\u200c\u200d "  # a joiner at the edge has no effect, and YAML blocks end with a line break
    return unicodedata.normalize("NFC", SPACES.sub(" ", plain).strip(edges))


@lru_cache(maxsize=8192)
def reading(name: str) -> str:
    """A key that is equal for all names that look the same."""
    if name.isascii():
        return " ".join(name.lower().split())
    seen = "".join(c for c in JOINERS.sub("", name) if unicodedata.category(c) != "Cf")
    folded = unicodedata.normalize("NFKC", unicodedata.normalize("NFKC", seen).casefold()).translate(TYPED)
    return " ".join(folded.replace("i\u0307", "i").split())  # the Turkish capital \u0130 in lower case


def alike(names: Iterable[str]) -> tuple[str, str] | None:
    """Two different names that read the same, or None.

    They differ only in case, spaces or Unicode encoding. CLIP reads lower case, and cannot tell them apart either.
    """
    known: dict[str, str] = {}
    for name in sorted(set(names)):
        other = known.setdefault(reading(name), name)
        if other != name:
            return other, name
    return None


def separator_variants(names: Iterable[str]) -> list[list[str]]:
    """The sets of names that differ only in case and in what separates their words: `oak tree`, `Oak_Tree`."""
    found: dict[str, list[str]] = {}
    for name in sorted(set(names)):
        spaced = re.sub(r"(?<=[^\W_])[ _-]+(?=[^\W_])", " ", reading(name))
        found.setdefault(re.sub(r"(?<!\d) | (?!\d)", "", spaced), []).append(name)  # `1 2` is not `12`
    return [variants for variants in found.values() if len(variants) > 1]


def matching_name(name: str, known: Collection[str]) -> str | None:
    """The known name that is equal, or else the first one that reads the same."""
    if name in known:
        return name
    return next((other for other in sorted(known) if reading(other) == reading(name)), None)


def unknown_names(names: Iterable[str], known: Iterable[str]) -> list[str]:
    """The names, sorted, for which no known name reads the same."""
    read = set(map(reading, known))
    return sorted(name for name in set(names) if reading(name) not in read)


def difference(one: str, other: str) -> str:
    """The difference between two names that read the same, e.g. `case` or `U+200D (ZERO WIDTH JOINER)`."""
    if one.lower() == other.lower():
        return "case"
    if SPACES.sub("", one).lower() == SPACES.sub("", other).lower():
        return "spaces"
    special = [c for c in sorted(set(one + other)) if not c.isspace() and reading(c) != c.lower()]
    different = [c for c in special if (c in one) != (c in other)] or special
    return " and ".join(f"U+{ord(c):04X} ({unicodedata.name(c, 'no name')})" for c in different[:3]) or "spelling"


def first_names(names: Sequence[str], most: int) -> str:
    """Return `a, b, c`, or `a, b and 7 more` if there are too many."""
    return joined(names, most) if len(names) > most else ", ".join(names)


def joined(names: Sequence[str], most: int | None = None) -> str:
    """Return `a, b and c`, or `a, b and 7 more` if there are too many."""
    if most is not None and len(names) > most:
        names = [*names[:most], f"{len(names) - most:,} more"]
    return " and ".join(filter(None, (", ".join(names[:-1]), *names[-1:])))


def assigned(assignment: Mapping[str, str], client: str) -> str | None:
    """The entry of a client, or else that of its site: the clients of a divided site are called `<site>.<client>`."""
    while client and client not in assignment:
        client = client.rpartition(".")[0]
    return assignment.get(client)
