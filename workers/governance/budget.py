"""Whether a run fits into a site's privacy budget. The owner is asked if it does not, or takes much of it."""

from dataclasses import replace

from quorate.protection.accounting import cost_of
from quorate.schemas.errors import Refused
from quorate.schemas.experiment import Experiment, SiteData
from quorate.schemas.policy import Policy
from quorate.schemas.privacy import Privacy, rounded_up
from quorate.schemas.site_terms import rounded_down
from quorate.workers.governance.questions import Questions
from quorate.workers.governance.spending import ROUNDING, RunKey, RunSpending, Spending


def check(site: SiteData, spending: Spending, run: RunKey, experiment: Experiment, kind: str) -> None:
    """Check a task of this kind. Raises Refused (ApprovalPending), StoreError.

    The owner's yes holds for this run. A yes to exceed the budget ends when another run begins to spend, or when the
    budget changes.
    """
    policy = site.policy
    privacy = experiment.privacy
    is_exact = policy.accounting == "exact"
    if not (policy.epsilon and privacy) or (is_exact and kind == "evaluate"):  # it brings the model that is paid for
        return

    def ask(topic: str, facts: object, lack: str) -> None:
        total = rounded_up(_at_most(policy, spending, run, privacy))
        question = f"Budget: for run {run[0]}, this site {lack}. If you approve, all runs spend up to {total:g}."
        reason = f"this site {lack}, so its owner is asked"
        Questions(site.private).require(run[0], experiment, topic, facts, question=question, reason=reason)

    left = _left(policy, spending, run, privacy)
    if privacy.epsilon > left * ROUNDING:
        facts = [run, policy.epsilon, sorted(spending.runs.keys() - {run})]
        lack = f"has epsilon {rounded_down(left):g} of {policy.epsilon:g} left, and the run needs {privacy.epsilon:g}"
        ask("budget", facts, lack)
        return
    if privacy.epsilon > policy.run_epsilon and not policy.approve:  # which asks about every experiment
        ask(
            "epsilon",
            [run],
            f"allows epsilon {policy.run_epsilon:g} for one run, and the run needs {privacy.epsilon:g}",
        )
    if is_exact and kind == "describe" and run not in spending.runs:
        _check_beside_active_runs(policy, spending, run, privacy)


def _left(policy: Policy, spending: Spending, run: RunKey, privacy: Privacy) -> float:
    """The largest epsilon that the run may have beside all others."""
    if policy.accounting == "exact" and run in spending.runs and spending.runs[run].is_charged_whole:
        return max(0.0, (policy.epsilon or 0.0) - spending.charged(policy) + privacy.epsilon)
    return spending.only(spending.runs.keys() - {run}).left(policy, privacy.delta)


def _at_most(policy: Policy, spending: Spending, run: RunKey, privacy: Privacy) -> float:
    """The epsilon of all runs together, if each makes all its rounds."""
    own = spending.runs.get(run, RunSpending(privacy.epsilon))
    whole = replace(own, updates={"all": cost_of(privacy.epsilon, privacy.delta)})
    return Spending({key: other.completed() for key, other in spending.runs.items()} | {run: whole}).charged(policy)


def _check_beside_active_runs(policy: Policy, spending: Spending, run: RunKey, privacy: Privacy) -> None:
    """A new run must also fit when those that are under way have ended. If not, it would pay and then wait."""
    active = {key: other.completed() for key, other in spending.runs.items() if other.is_active}
    if privacy.epsilon > _left(policy, Spending(spending.runs | active), run, privacy) * ROUNDING:
        names = ", ".join(name for name, _ in active)
        hint = "try again a minute after it has ended, or lower privacy.epsilon"
        raise Refused(f"this site has too little epsilon left beside what run {names} may still spend", hint=hint)
