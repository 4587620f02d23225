"""Which tests run when there is no time for all."""

import os
import re
import subprocess
import sys

from tests.support.tiers import TESTS
from tests.support.time_limit import rank

FILES = ["tests/releases/test_old.py", "tests/unit/test_changed.py", "tests/papers/test_other.py"]


def test_each_of_the_other_files_is_the_first_for_some_seed():
    others = {f"tests/unit/test_{letter}.py" for letter in "abcde"}
    assert {min((rank(file, set(), str(seed)), file) for file in others)[1] for seed in range(50)} == others


def test_important_files_come_first_and_only_a_time_in_the_past_skips_any(tmp_path):
    env = {"PATH": os.environ["PATH"], "PYTHONPATH": str(TESTS.parent), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}

    def run(*command):
        return subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True, check=True).stdout

    def passed(*options):
        said = run(
            sys.executable, "-m", "pytest", "-v", "-ptests.support.tiers", "-ptests.support.time_limit", *options
        )
        return re.findall(r"(\S+)::test_it PASSED", said)

    for file in FILES:
        (tmp_path / file).parent.mkdir(parents=True)
        (tmp_path / file).write_text("def test_it(): pass")
    run("git", "init")
    run("git", "add", FILES[1])
    run("git", "-c", "user.name=a", "-c", "user.email=a@example.org", "commit", "--message=change")
    assert passed("--stop-at=inf") == FILES
    assert passed("--stop-at=0") == FILES[:1]
