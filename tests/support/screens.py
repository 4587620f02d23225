"""Masks what differs between two right screens, because of the machine, the folder, the time or a random draw."""

import re
import time
from unittest import mock

import quorate

VARYING = {
    r"\d{4}-\d\d-\d\d([ T]\d\d:\d\d(:[\d.]+Z?)?)?": "<date>",
    r"(Ended after|finished: version \d+ in) [\d.]+ (s|min|h)\b( \d+ (s|min))?": r"\1 <time>",
    r"\b(?=[0-9]*[a-f])[0-9a-f]{8,64}\b|\b[0-9]{8,64}\b": "<hash>",
    r"\b[\d.]+ [kMG]B\b": "<size>",
    rf"\b{re.escape(quorate.__version__)}\b": "<release>",
    r"(?<=\w==)\d[\w.+]*": "<version>",
}
"""Patterns with their masks."""
NUMBER = re.compile(r"(?<![\w.-])[+-]?\d+(\.\d+)?")


def masked(text, folder, figures_in=None):
    """folder: holds the test's folder. figures_in: a pattern for the start of paragraphs whose numbers vary."""
    text = re.sub(rf"{re.escape(str(folder))}/[^/\s]+", "<folder>", text)
    for pattern, mask in VARYING.items():
        text = re.sub(pattern, mask, text)
    if figures_in:
        paragraph = rf"(?m)^(?=\S)(?:{figures_in}).*(?:\n  \S.*)*|^ +(?:{figures_in}).*"
        text = re.sub(paragraph, lambda found: _without_figures(found[0]), text)
    return re.sub(r"(?m) +$", "", text)


def _without_figures(paragraph):
    """Join the lines too, because their breaks follow the figures."""
    return NUMBER.sub("#", re.sub(r"(?<=\S)\s+", " ", paragraph))


def days_later():
    """Return a context in which all that the tests have done was three days ago. A mask would not fix its column."""
    now = time.time
    return mock.patch.object(time, "time", lambda: now() + 3.1 * 24 * 3600)
