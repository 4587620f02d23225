"""A loop that dies between any two operations and is started again ends in the same bytes, ledger and traffic."""

from pathlib import Path

import pytest

from tests.support.crashes import assert_survives_crashes
from tests.support.embedded import Fuse, Killed, run
from tests.support.product import Experiment, Report
from tests.support.small_runs import MODES, in_mode, small
from tests.support.sweeps import Sweep
from tests.support.toys import paint


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


@pytest.mark.parametrize("mode", ["expiring", "shared tasks"])  # test_steps.py does this in the other modes
def test_killed_anywhere_a_run_ends_as_if_undisturbed(images: Path, tmp_path: Path, mode: str, sweep: Sweep) -> None:
    made = in_mode(images, MODES[mode])
    many = 40 if mode == "expiring" else 14  # what tells there is a crash between two tasks that expire together
    assert_survives_crashes(made, tmp_path, sweep, many)


REMEMBERING = {
    "fedlalr": {}, "pfedmac": {"outer_steps": 2}, "tripleplay": {"generator_steps": 3, "rare": 1}, "user_centric": {},
    "zoopfl": {"pretrain_versions": 1, "latent": 4}, "fedmd": {"images": 8}, "fedins": {"inside": True},
}  # fmt: skip
"""Methods whose clients or server remember something from one version to the next."""


@pytest.mark.parametrize("method", ["fedclip", *REMEMBERING])
def test_killed_again_and_again_a_run_still_ends_the_same(images: Path, tmp_path: Path, method: str) -> None:
    mode, params = ("k of n", {}) if method == "fedclip" else ("synchronous", REMEMBERING[method])
    chosen = {"name": method, "params": params}
    public = {"name": "folder", "params": {"root": str(images)}}
    more = {"public": public} if method == "fedmd" else {"codec": {"name": "fp16"}}
    made = small(images, method=chosen, **more, **MODES[mode])
    undisturbed = run(made, tmp_path / "undisturbed").report
    report = _through_crashes(made, tmp_path / "killed", every=7)
    assert report.adapter_sha256 == undisturbed.adapter_sha256
    assert report.ledger == undisturbed.ledger


def _through_crashes(made: Experiment, root: Path, every: int) -> Report:
    for lives in range(1, 200):
        try:
            return run(made, root, fuse=Fuse(every + lives % 5)).report
        except Killed:
            continue
    raise AssertionError("no life came to an end")
