"""Ends a simulation as soon as the evaluation of version 0 shows that owners have exchanged two labels."""

from quorate.orchestrator.engine.core.actions import Action, Actions, Fail
from quorate.orchestrator.engine.core.errors import exchange_error
from quorate.orchestrator.engine.core.facts import Scored
from quorate.orchestrator.engine.core.mode import Mode
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.engine.modes import Setup


class ExchangedLabels(Mode):
    """The worker looks for an exchange only if all owners train one model."""

    def after(self, state: RunState, action: Action) -> Actions:
        """Fail with the owners and the labels."""
        found = action.result.exchanges if isinstance(action, Scored) else ()
        return [Fail(exchange_error(found))] if found else ()


def modes(setup: Setup) -> list[Mode]:
    """A site has no say in whether the others go on."""
    return [] if setup.plan.experiment.sites else [ExchangedLabels()]
