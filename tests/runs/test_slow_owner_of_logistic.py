"""Beside a slow site, `logistic` ends by the change that another round is expected to bring. In virtual time."""

import pytest

from quorate.orchestrator.engine.core import stragglers
from tests.support.four_sites import images, joint  # noqa: F401
from tests.support.hospitals import Federation
from tests.support.product import Logistic, Stop

FAST = (0.7, 0.2, 0.12, 0.06, 0.04)
SLUGGISH = (0.25, 0.2, 0.12, 0.06, 0.04)
"""The change of each version. They differ only in the first, so no tolerance could tell them apart at the third."""


@pytest.mark.parametrize(
    ("changes", "seconds", "versions", "answers"),
    [
        pytest.param(FAST, 20, 4, 2, id="a fast solver needs two answers"),
        pytest.param(SLUGGISH, 4, 5, 3, id="a sluggish one goes on"),
        pytest.param(FAST, 0, 5, 5, id="nobody is slow"),
        pytest.param((0.02,) * 3, 0, 3, 3, id="a good start"),
    ],
)
def test_a_run_ends_sooner_only_beside_a_slow_site_and_if_it_converges_fast(
    images,  # noqa: F811
    tmp_path,
    monkeypatch,
    *,
    changes,
    seconds,
    versions,
    answers,
):
    left = iter(changes)
    monkeypatch.setattr(Logistic, "model_change", lambda *_: next(left))
    monkeypatch.setattr(stragglers, "_needs_all_moments", lambda state: state.is_first_round)  # one change of all sites
    evaluate = {"every": 0, "final": False, "alone": False}
    rounds = {"grace_s": 2}  # the other sites take no time, so a proportional grace period would be none
    experiment = joint(method="logistic", evaluate=evaluate, rounds=rounds)
    report = Federation(tmp_path, images, seconds={"west": seconds}).run(experiment).report
    entry = report.ledger["west"]
    assert (report.reason, report.version, entry.accepted + entry.late) == (Stop.SETTLED.words(), versions, answers)
