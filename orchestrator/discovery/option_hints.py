"""Rewords advice on the keys of an experiment for users of `quorate init`, who have options instead."""

import re

REWORDED = {
    r"(?:set )?`encoding: ([\w-]+)`": r"--encoding \1",
    r"use words as names, .* of the data": "--rename OLD=NEW names them",
    r"`classes` in (data\.params|the params of the data)": "--rename OLD=NEW",
    r'set `layout: "\{class\}/\{group\}/\*"`': "choose them with --role class=FIELD --role group=FIELD",
    r"`columns: \{group: (\w+)\}`": r"--role group=\1",
    r"with `exclude` or `layout`": "with --exclude or --layout",
    r"with `exclude`": "with --exclude",
}


def with_options(text: str) -> str:
    """A hint or a warning that names options."""
    for key, option in REWORDED.items():
        text = re.sub(key, option, text)
    return text
