"""Reads the captions in a text file beside each image, and tells captions from labels."""

import os
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import pairwise
from pathlib import Path

from quorate.data.reading.cells import parse_caption
from quorate.infra.disk.files import os_errors, read_whole
from quorate.infra.formats.tables import LONGEST
from quorate.infra.formats.text_encoding import decode, text_before
from quorate.schemas.errors import DataError

_WORD = re.compile(r"[\u0e00-\u0e7f\u3040-\u9fff]{1,2}|[^\s,;|]+")
"""Thai, Japanese and Chinese have no spaces, so two characters count as a word."""

_HEADING = re.compile(r".*[:\uff1a]$|[^\W\d]+( [^\W\d]+){0,2}(: |\uff1a)|[A-Z]+( [A-Z]+)?$")
_SENTENCE_END = re.compile(r"[.!?][\"')]?$")


def are_phrases(texts: Collection[str], fewest: int = 2) -> bool:
    """Whether most texts have so many words, and more words than numbers, unlike the boxes of YOLO or KITTI."""

    def is_phrase(text: str) -> bool:
        tokens = _WORD.findall(text)
        words = sum(any(map(str.isalpha, token)) and not any(map(str.isdigit, token)) for token in tokens)
        return words >= fewest and 2 * words > len(tokens)

    return 2 * sum(map(is_phrase, texts)) > len(texts)


def are_sentences(texts: Collection[str]) -> bool:
    """Whether most texts are whole sentences, unlike lists of labels."""
    return are_phrases(texts, 3) and 2 * sum(bool(_SENTENCE_END.search(text)) for text in texts) > len(texts)


def names_beside(image: str, suffix: str) -> tuple[str, str]:
    """Return what the file beside `7.jpg` may be called: `7.txt` or `7.jpg.txt`."""
    return os.path.splitext(image)[0] + suffix, image + suffix


def as_captions(texts: Mapping[Path, list[str]]) -> dict[Path, list[str]]:
    """Return each image's captions: the lines of its text file, or the whole of a report. Raises DataError."""
    if not are_reports(texts.values()):
        return dict(texts)
    whole = ((image, " ".join(lines)) for image, lines in texts.items() if lines)
    return {image: [parse_caption(text, f"the text file of {image}: ")] for image, text in whole}


def are_reports(texts: Iterable[Sequence[str]]) -> bool:
    """Whether most texts of several lines are reports. A few lists of captions look like one by chance."""
    votes = [_is_report(lines) for lines in texts if len(lines) > 1]
    return 2 * sum(votes) > len(votes)


def _is_report(lines: Sequence[str]) -> bool:
    """Whether several lines are one text: they have a heading, or sentences go on from a full line to the next."""
    if any(map(_HEADING.match, lines[:-1])):
        return True
    breaks = [(line, after.split()[0]) for line, after in pairwise(lines) if not _SENTENCE_END.search(line)]
    full = 0.9 * max(map(len, lines))
    are_full = all(len(line + word) >= full for line, word in breaks)
    return are_full and any(word.islower() for _, word in breaks) and bool(_SENTENCE_END.search(lines[-1]))


def lines_beside(image: Path, suffix: str) -> list[str]:
    """Return the lines of the file beside an image; none if it is missing or empty. Raises DataError."""
    if not (file := next(filter(os.path.lexists, names_beside(str(image), suffix)), None)):
        return []
    with os_errors(DataError, f"cannot read {file}"):
        data = read_whole(Path(file), LONGEST)
    try:
        text = decode(data).text
    except UnicodeDecodeError as e:
        text = text_before(e) + "\0"  # refused below, with its line
    captions = []
    for number, line in enumerate(text.splitlines(), start=1):
        if "\0" in line:
            raise DataError(f"{file}: line {number}: not UTF-8 text", hint="save it as UTF-8")
        captions.append(parse_caption(line, f"{file}: line {number}: "))
    return list(filter(None, captions))
