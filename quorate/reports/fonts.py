"""Finds fonts on this machine for names in any script."""

from functools import cache

from matplotlib import font_manager

DEFAULT = "DejaVu Sans"
"""Comes with matplotlib. Has Latin, Greek, Cyrillic, Arabic and Hebrew letters, among others."""
LAST_RESORT = "Last Resort"
"""Fonts whose names begin like this show a box for every letter."""


@cache
def families(letters: frozenset[str]) -> tuple[tuple[str, ...], str]:
    """Fonts that together have these letters, the default one first, and the letters that no font has."""
    fonts, missing = [DEFAULT], set(letters) - _letters(font_manager.findfont(DEFAULT))
    regular = (f for f in font_manager.fontManager.ttflist if f.style == "normal" and f.weight in (400, "normal"))
    for font in regular if missing else ():
        if not font.name.startswith(LAST_RESORT) and (more := missing & _letters(font.fname)):
            fonts.append(font.name)
            missing -= more
    return tuple(fonts), "".join(sorted(missing))


def _letters(path: str) -> set[str]:
    try:
        return {chr(code) for code in font_manager.get_font(path).get_charmap()}
    except OSError, RuntimeError:  # the font was removed or is damaged
        return set()
