"""A loop for tests that do the workers' part by hand, between its steps."""

from quorate.orchestrator.engine.core.actions import Read, Step, Wait
from quorate.orchestrator.engine.core.decide import _overdue, react
from quorate.orchestrator.engine.core.state import Phase
from quorate.orchestrator.engine.loop import Loop


class HandLoop(Loop):
    """One step reads all that has arrived, and goes on until the rounds have asked, closed, retried or listened."""

    has_taken_turn = False

    def step(self) -> bool:
        """The step also ends when the loop has adopted another loop's commit."""
        self.replay()
        self.state.observation = None  # the test may have done anything since
        self.has_taken_turn = False
        while not self.has_taken_turn and self.state.phase is Phase.ROUNDS:
            if not super().step():
                return False
            self._settle()
        return True

    def follow(self, step: Step) -> None:
        seen = self.state.observation
        is_up_to_rounds = seen is not None and seen.is_drained and not self.state.has_last_version()
        if isinstance(step, Wait) or (is_up_to_rounds and not self._has_urgent_work()):
            self.has_taken_turn = True
        super().follow(step)

    def replay(self) -> None:
        """Apply the stream after the commit, and send what may not have been sent."""
        while self.state.phase is not Phase.ROUNDS:
            super().step()
        self._settle()

    def drain(self) -> None:
        """Take in all that has arrived."""
        self.follow(Read())
        self._settle()

    def _settle(self) -> None:
        while self.state.phase is Phase.ROUNDS and self._has_urgent_work():
            super().step()

    def _has_urgent_work(self) -> bool:
        """Whether there are tasks to send or to give up."""
        return bool(react(self.state, self.context.clock.now()) or _overdue(self.state))
