"""Marks the notes on a model that are long, and the same at every use."""

from typing import Self


class Background(str):
    """Such a note. `quorate predict` prints only its gist, a few words, unless it has --verbose."""

    gist: str

    def __new__(cls, text: str, gist: str = "") -> Self:
        """`copy` and `pickle` give only the text, and set the gist afterwards."""
        note = super().__new__(cls, text)
        note.gist = gist
        return note
