"""Reads the title of a column together with the group above it: `Class` below `Image quality` is no diagnosis."""

import re
from enum import IntEnum
from typing import NamedTuple

from quorate.data.reading.tables import plain
from quorate.discovery.propose.sheets import Sheet

LABEL_WORDS = (
    *("label", "class", "classification", "diagnosis", "dx", "category"),
    *("target", "finding", "defect", "choice", "species"),
)
"""Words in the name of a column with labels, the likeliest first."""

RELATIVE = re.compile(
    r"(class(es|ification)?|categor(y|ies)|target|choice|site|cent(er|re)|owner|domain|group|part|serial)"
    r"( (id|name|no|number|code))?"
)
"""A title that may mean something else below a group: `Lesion / Site`, `Age / Group`."""

NEUTRAL = re.compile(
    r"((data|metadata|meta|info|information|details|general|other|image|images|ground|truth|annotations?|reading"
    r"|results?|origin|source|provenance|acquisition|study|trial|recruiting|hospital|clinic|institution"
    r"|clinical|expert|reader|reference|consensus|final) ?)*"
)
"""A group that leaves such a title as it is."""

FOREIGN = re.compile(
    r"\b(lesion|tumou?r|disease|patholog|histolog|diagnos|finding|defect|tissue|specimen|sampl|biops|anatom|body|skin"
    r"|wound|fracture|surg|age\b|blood|risk|treatment|camera|scanner|device)"
)
"""A group below which it names no owner or patient. Any other may be a mere remark above the table."""

SHOWN = re.compile("lesion|tumou?r|disease|pathology|histology|cell|tissue|object|product|sample|specimen")
"""A group whose class is what an image shows."""

ASIDE = re.compile(
    r"\b(image|photo|picture|scan) quality|^date |\b(date|time|by|comments?|notes?|confidence|checked|confirmed)$"
)
"""Words of a column that says something about the labels or the picture, but not what that shows."""


class Fit(IntEnum):
    """How well a title suits the column with the labels, the best first."""

    EXACT = 1
    QUALIFIED = 2
    WEAK = 3
    DOUBTFUL = 4
    NONE = 5


class Title(NamedTuple):
    """own: the lowest row of a column's header. group: what stands above it; may be empty."""

    own: str
    group: str = ""

    def __str__(self) -> str:
        return f"{self.group} {self.own}".strip()

    @property
    def names(self) -> list[str]:
        """The plain texts by which the column may have a role."""
        is_owner = _text(self.own).startswith(("cent", "owner"))  # also in `Treatment / Centre`
        needs_group = self._is_relative and not is_owner and FOREIGN.search(_text(self.group))
        return [plain(str(self)), *([] if needs_group else [plain(self.own)])]

    @property
    def fit(self) -> Fit:
        """`diagnosis` and `Diagnosis / Histology` fit exactly, and `diagnosis type` is qualified.

        `label checked` and `Scanner / Class` are weak, and `Image quality / Class` is doubtful.
        """
        ranks = list(filter(None, map(label_rank, self)))
        if not ranks:
            return Fit.NONE
        if ASIDE.search(_text(str(self))):
            return Fit.DOUBTFUL if self.group else Fit.WEAK
        if self._is_relative and not (self.is_of_image or NEUTRAL.fullmatch(_text(self.group))):
            return Fit.WEAK
        return Fit.EXACT if min(ranks)[0] == 1 else Fit.QUALIFIED

    @property
    def is_of_image(self) -> bool:
        """Whether its group is about what an image shows."""
        return bool(label_rank(self.group) or SHOWN.fullmatch(_text(self.group)))

    @property
    def _is_relative(self) -> bool:
        return bool(RELATIVE.fullmatch(_text(self.own)))


def title_of(sheet: Sheet, column: int) -> Title:
    """The title of a column."""
    text = sheet.header[column]
    group = sheet.groups.get(text, "")
    return Title(text.removeprefix(f"{group} ") if group else text, group)


def label_rank(name: str) -> tuple[int, int] | None:
    """How much the name of a column suggests labels: the lower, the more. None if it does not."""
    words = title_words(name)
    ranks = [i for i, known in enumerate(LABEL_WORDS) if {known, f"{known}s"} & set(words)]
    return (len(words), ranks[0]) if ranks else None


def title_words(name: str) -> list[str]:
    """The words of a title, in lower case."""
    return re.findall(r"[^\W_]+", plain(re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name)))


def _text(name: str) -> str:
    return " ".join(title_words(name))
