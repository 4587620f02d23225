"""Only `schemas/migrations` knows the past. No other source names a release of Quorate, or compares releases."""

import re

import pytest

from tests.support.sources import product_files

PAST = re.compile(
    r"""
    \b (releases?|Quorate) \s+ ((before|up\sto)\s+)? 0\.\d
    | \b (workers?|sites?|runs?|coordinators?|holders?|loops?) \s+ (of|on|from|before|up\sto) \s+ 0\.\d+ \b
    | \b (before|since|older\sthan|as\sin) \s+ 0\.\d+ \b
    | (?<!buildx\s) \b 0\.\d+ \s+ (or|and) \s+ (later|older|newer|earlier)
    | \b (earlier|old|older|later|newer|first) \s+ releases? \b (?! \s of \s (?!Quorate))
    | \b older \s+ (workers?|sites?|coordinators?|loops?|Quorate) \b
    """,
    re.VERBOSE | re.IGNORECASE,
)


def test_only_the_migrations_name_a_release():
    files = {name: file for name, file in product_files().items() if not name.startswith("schemas.migrations")}
    assert len(files) > 100
    found = {name: match[0] for name, file in files.items() if (match := PAST.search(file.read_text()))}
    assert found == {}


@pytest.mark.parametrize(
    "text",
    ["Workers before\n    0.39", "needs Quorate 0.33", "releases up to 0.11", "sites on 0.9 or later", "as in 0.16",
     "an earlier release", "older workers"],
)  # fmt: skip
def test_a_release_would_be_found(text):
    assert PAST.search(text)


@pytest.mark.parametrize("text", ["a number from 0.01", "one Gaussian release", "Older releases of PEFT", "torch 2.16"])
def test_other_numbers_and_releases_pass(text):
    assert not PAST.search(text)
