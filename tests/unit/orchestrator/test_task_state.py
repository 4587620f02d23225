"""What falls due next, and who is away: the same as looking at everything, whatever was put in and taken out."""

from math import inf

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from quorate.infra.timer_queue import TimerQueue
from quorate.orchestrator.simulation.simulator import Simulator
from tests.support.product import OpenTask, plan
from tests.support.toys import experiment

SLOW = (HealthCheck.too_slow,)
"""A busy machine is no fault of the code."""

NAMES = st.sampled_from("abcdef")
MOMENTS = st.one_of(st.integers(0, 9).map(float), st.just(inf))


def test_what_is_due_is_named_in_the_order_of_its_moments_and_stays_until_it_is_taken() -> None:
    timed = TimerQueue(float, {"late": 7.0, "b": 3.0, "a": 3.0, "never": inf})
    assert (timed.next_due(), timed.due(2.9), timed.due(3), timed.due(8)) == (3, [], ["a", "b"], ["a", "b", "late"])
    timed["a"] = 9.0
    assert timed.pop("b") == 3.0
    assert (timed.next_due(), timed.due(8), list(timed)) == (7, ["late"], ["late", "a", "never"])


class Changes(RuleBasedStateMachine):
    """Open tasks under any sequence of changes."""

    def __init__(self) -> None:
        super().__init__()
        self.open = TimerQueue[OpenTask](lambda task: task.asked_at)

    @rule(name=NAMES, at=MOMENTS)
    def put(self, name: str, at: float) -> None:
        self.open[name] = OpenTask.model_construct(task_id=name, asked_at=at)

    @precondition(lambda self: self.open)
    @rule(data=st.data())
    def take(self, data: st.DataObject) -> None:
        del self.open[data.draw(st.sampled_from(sorted(self.open)))]

    @invariant()
    def what_is_due_is_so_by_its_moment(self) -> None:
        tasks = list(self.open.values())
        assert self.open.next_due() == min((o.asked_at for o in tasks), default=inf)
        assert self.open.due(5.0) == [
            o.task_id for o in sorted(tasks, key=lambda o: (o.asked_at, o.task_id)) if o.asked_at <= 5
        ]


Changes.TestCase.settings = settings(deadline=None, suppress_health_check=SLOW, max_examples=60, stateful_step_count=30)
test_open_tasks_fall_due_as_they_change = Changes.TestCase


@settings(deadline=None, suppress_health_check=SLOW, max_examples=40)
@given(moments=st.lists(st.floats(0, 200), min_size=1, max_size=30), joins=st.integers(0, 30))
def test_who_is_away_is_who_would_have_to_come_back_whenever_it_is_asked(moments: list[float], joins: int) -> None:
    """The clock may also go back, and clients may join."""
    comes_and_goes = {"name": "sessions", "params": {"on_s": 9, "off_s": 9, "comes": {"a": 30}, "goes": {"b": 70}}}
    made = plan(experiment(simulate={"presence": comes_and_goes}))
    simulator, fresh = Simulator.of(made, virtual=True), Simulator.of(made, virtual=True)
    for i, at in enumerate(moments):
        clients = "abcd" if i < joins else "abcdef"
        assert simulator.away(clients, at) == {c: back for c in clients if (back := fresh.back(c, at)) > at}
