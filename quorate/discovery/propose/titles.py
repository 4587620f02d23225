"""Reads the title of a column together with the group above it: `Class` below `Image quality` is no diagnosis."""

import re
from typing import NamedTuple

from quorate.data.reading.tables import plain
from quorate.discovery.propose.sheets import Sheet

LABEL_WORDS = (
    *("label", "class", "classification", "diagnosis", "dx", "category"),
    *("target", "finding", "defect", "choice", "species", "truth"),
)
"""Words in the name of a column with labels, the likeliest first."""

RELATIVE = re.compile(r"(class(es|ification)?|categor(y|ies)|target|choice|site|group|part|serial)( \w+)?")
"""A title that may mean something else below a group: `Scanner / Class`, `Age / Group`."""

BODY = re.compile(r"\b(lesion|tumou?r|disease|patholog|histolog|diagnos|tissue|specimen|biops|anatom|body|skin|age\b)")
"""A group below which such a title names no owner or patient."""

ASIDE = re.compile(
    r"\b(image|photo|picture|scan) quality|^date "
    r"|\b(date|time|by|comments?|notes?|source|confidence|checked|confirmed|verified|present|status)$"
)
"""Words of a column that says something about the labels or the picture, but not what that shows."""

OF_A_MODEL = re.compile(r"predict|suggest|\bpreds?\b")


class Title(NamedTuple):
    """own: the lowest row of a column's header. group: what stands above it; may be empty."""

    own: str
    group: str = ""

    def __str__(self) -> str:
        return f"{self.group} {self.own}".strip()

    @property
    def names(self) -> list[str]:
        """The plain texts by which the column may have a role."""
        needs_group = RELATIVE.fullmatch(_text(self.own)) and BODY.search(_text(self.group))
        return [plain(str(self)), *([] if needs_group else [plain(self.own)])]

    @property
    def names_labels(self) -> bool:
        """Whether it or its group says that the column has labels."""
        if ASIDE.search(_text(str(self))):
            return False
        is_relative = self.group and RELATIVE.fullmatch(_text(self.own))
        return bool(label_rank(self.group) or (label_rank(self.own) and not is_relative))

    @property
    def is_of_a_model(self) -> bool:
        """Whether it says that a model has filled the column."""
        return bool(OF_A_MODEL.search(_text(self.own)))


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
