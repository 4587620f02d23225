"""How the bandwidth is measured, and when it is too low: on a clock of the test's own."""

from types import SimpleNamespace

import pytest

from quorate.workers.execution import bandwidth
from quorate.workers.execution.bandwidth import BandwidthMeter, too_slow
from quorate.workers.execution.failures import failure_code, public_message
from tests.support.policies import site_data
from tests.support.product import Data, Site

MBIT = 1_000_000 / 8


class Clock:
    """Seconds that pass while bytes are moved."""

    def __init__(self) -> None:
        self.now = 1000.0

    def monotonic(self) -> float:
        return self.now

    def move(self, on: BandwidthMeter, rate: float, seconds: float, done: int = 0) -> int:
        """Blocks of a tenth of a second; how many bytes have been moved in all."""
        for _ in range(round(10 * seconds)):
            self.now += 0.1
            done += round(rate / 10)
            on.update(done)
        return done


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    made = Clock()
    monkeypatch.setattr(bandwidth, "time", SimpleNamespace(monotonic=made.monotonic))
    return made


def test_a_line_is_judged_after_a_tenth_of_the_time_that_there_is(clock: Clock) -> None:
    found = BandwidthMeter(within_s=60.0)
    done = clock.move(found, 10 * MBIT, 5.0)
    assert found.rate is None and found.can_transfer(10**12, 1.0)
    clock.move(found, 10 * MBIT, 1.1, done)
    assert found.rate == pytest.approx(10 * MBIT, rel=0.01)
    assert not found.can_transfer(351_000_000, 54.0)
    assert found.can_transfer(351_000_000, 281.0)
    assert found.can_transfer(3_000_000, 10.0)


def test_standing_still_is_not_held_against_a_line(clock: Clock) -> None:
    found = BandwidthMeter(within_s=60.0)
    done = clock.move(found, 10 * MBIT, 0.1)
    clock.now += 25.0
    done = clock.move(found, 10 * MBIT, 5.0, done)
    assert found.can_transfer(20_000_000, 29.0)
    clock.move(found, 10 * MBIT, 2.0, done)
    assert found.can_transfer(20_000_000, 27.0)


def test_a_line_that_was_slow_for_a_moment_may_become_faster(clock: Clock) -> None:
    found = BandwidthMeter(within_s=60.0)
    done = clock.move(found, 2 * MBIT, 3.0)
    clock.move(found, 100 * MBIT, 3.5, done)
    assert found.can_transfer(351_000_000, 50.0)  # 28 s at its usual speed


def test_a_transfer_that_begins_again_is_measured_anew(clock: Clock) -> None:
    found = BandwidthMeter(within_s=60.0)
    clock.move(found, 1 * MBIT, 20.0)
    clock.move(found, 100 * MBIT, 5.0)
    assert found.rate is None


@pytest.mark.parametrize(("size", "fits"), [(12_000_000, True), (20_000_000, False), (38_000_000, False)])
@pytest.mark.parametrize("buffered", [0, 1_000_000])
def test_a_line_of_a_fifth_of_a_megabit_is_judged_within_two_minutes(clock, size, fits, buffered) -> None:
    """The task has 600 s, which suffice for 15 MB. A buffer fills first, and then a block needs 2.6 s."""
    found, block = BandwidthMeter(within_s=600.0), 65_536
    done, end = clock.move(found, buffered / 2, 2.0), clock.now + 598.0
    while done < size and found.can_transfer(size - done, end - clock.now):
        clock.now, done = clock.now + block / (0.2 * MBIT), done + block
        found.update(done)
    assert done >= size if fits else end - clock.now > 480
    assert found.rate == pytest.approx(0.2 * MBIT, rel=0.1)


def test_what_is_said_names_the_reason_and_the_cure() -> None:
    said = too_slow(351_000_000, 10 * MBIT, 60.0, "rounds.deadline_s", other_s=281.0)
    assert str(said) == (
        "transferring 351 MB takes about 280 s at 10 Mbit per second, but the deadline is 60 s "
        "(raise rounds.deadline_s to at least 710)"
    )


def test_a_site_may_say_it_too() -> None:
    said = too_slow(351_000_000, 10 * MBIT, 60.0, "rounds.deadline_s", other_s=281.0)
    assert public_message(said, Site("clinic", site_data(data=Data()))) == str(said)
    assert failure_code(said) == "infra"  # another worker may have a better line
