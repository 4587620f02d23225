"""A plugin of pytest that compares a text with a file in the folder `snapshots` beside the test.

`pytest tests/smoke --update-snapshots` rewrites the files. Read their differences before you commit them.
"""

from difflib import unified_diff

import pytest

UPDATE = "--update-snapshots"


def pytest_addoption(parser):
    parser.addoption(UPDATE, action="store_true", help="write the snapshots instead of comparing with them")


@pytest.fixture
def snapshot(request):
    """Fails the test unless the text equals the snapshot with this name."""

    def compare(name, text):
        file = request.path.parent / "snapshots" / f"{name}.txt"
        if request.config.getoption(UPDATE):
            file.parent.mkdir(exist_ok=True)
            file.write_text(text, encoding="utf-8")
        stored = file.read_text(encoding="utf-8") if file.exists() else ""
        if text != stored:
            lines = unified_diff(stored.splitlines(True), text.splitlines(True), file.name, "now")
            pytest.fail(f"{''.join(lines)}\nIf the change is right, run: pytest tests/smoke {UPDATE}", pytrace=False)

    return compare
