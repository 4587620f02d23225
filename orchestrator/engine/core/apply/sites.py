"""The record of each site: its signs of life, and the decisions that change its status."""

from collections.abc import Iterator
from dataclasses import replace
from math import inf

from quorate.orchestrator.engine.core import facts, groups, owners, pauses, site_status
from quorate.orchestrator.engine.core.apply import records, stages
from quorate.orchestrator.engine.core.apply.records import change_signs, set_status, time_of
from quorate.orchestrator.engine.core.facts import JournalEntry, entry
from quorate.orchestrator.engine.core.state import Phase, RunState
from quorate.schemas.causes import Cause
from quorate.schemas.decisions import Invited, Joined, Offline, Paused
from quorate.schemas.messages import Manifest, TaskFailure
from quorate.schemas.run_records import OpenTask
from quorate.schemas.waiting import Trouble

# --- signs of life


def hear(state: RunState, heard: facts.Heard) -> None:
    """Note a failed attempt, and whether a site's answer asks for its owner. Any other ends the site's trouble."""
    answer = heard.answer
    if (task := state.find(answer)) is None:
        return
    if isinstance(answer, TaskFailure):
        records.change_notes(state, task, failed=state.notes(task).failed | {answer.attempt})
    change_signs(state, task.site, trouble=_trouble_in(answer), is_heard=state.phase is not Phase.REPLAY)


def _trouble_in(answer: Manifest | TaskFailure) -> Trouble | None:
    if isinstance(answer, Manifest):
        return None
    if answer.pending and answer.refused:
        return Trouble(kind="approval")
    return Trouble(kind="disk") if answer.cause == Cause.DISK_FULL else None


def note_silence(state: RunState, listened: facts.Listened) -> None:
    """A site or the pool is silent from when it owes an answer and works on nothing, until any sign of life."""
    if state.rules.is_instant and not state.rules.sites:
        return
    now = listened.at
    working = {task.site for task in state.open.values() if task.started_at is not None}
    owing = {task.site for task in state.unanswered() if task.asked_at <= now} - working
    for site in [*state.sites, *sorted(owing - state.sites.keys(), key=str)]:
        signs = state.signs(site)
        is_active = signs.is_heard or site in working
        silent_since = inf if is_active else signs.silent_since
        stays_offline = state.status(site).is_offline and not is_active
        if silent_since == inf and (site in owing or stays_offline):
            silent_since = now
        is_suspect = signs.is_suspect and not is_active
        change_signs(state, site, is_active=is_active, is_heard=False, is_suspect=is_suspect, silent_since=silent_since)


def observe(state: RunState, observed: facts.Observed) -> None:
    """Work out which sites seem offline, and the statuses. The start logs nothing, so it needs no decision for that."""
    state.observation = observed
    for site in [site for site in state.sites if site]:
        if observed.claims is not None:
            _note_claim(state, site, observed.claims.get(site), observed.at)
        seems_offline = _seems_offline(state, site, observed.at)
        change_signs(state, site, seems_offline=seems_offline)
        if state.start:
            set_status(state, site, replace(state.status(site), is_offline=seems_offline))
    if state.start:
        stages.reconsider(state, observed.at)
    else:
        records.derive_statuses(state, observed.at)


def _note_claim(state: RunState, site: str, renewed_at: float | None, now: float) -> None:
    if renewed_at is None or state.signs(site).is_hung:
        change_signs(state, site, is_claimed=False)
        return
    is_claimed = not site_status.notices_quickly(state) or now < renewed_at + site_status.GONE_S
    change_signs(state, site, is_claimed=is_claimed, silent_since=max(state.signs(site).silent_since, renewed_at))


def _seems_offline(state: RunState, site: str, now: float) -> bool:
    if site in state.removed and not state.status(site).has_refused:
        return True
    signs = state.signs(site)
    stays_offline = state.status(site).is_offline and not signs.is_active
    return not signs.is_claimed and (stays_offline or now >= site_status.offline_at(state, signs))


def suspect(state: RunState, suspected: facts.Suspected) -> None:
    """Stop taking the claims of these sites for signs of life."""
    for site in suspected.sites:
        change_signs(state, site, is_suspect=True)


def note_removed(state: RunState, removed: facts.Removed) -> None:
    """Note which sites cannot come back. The next observation finds them offline."""
    state.removed = removed.sites


def note_hung(state: RunState, hung: facts.Hung) -> None:
    """Note whose workers hang. Their claims are no signs of life."""
    for site in filter(None, list(state.sites)):
        change_signs(state, site, is_hung=site in hung.sites)


def note_disk_faults(state: RunState, faults: facts.DiskFaults) -> None:
    """Note which sites cannot write. That only gives their silence its name."""
    for site in filter(None, list(state.sites)):
        change_signs(state, site, disk_fault=faults.sites.get(site))


# --- decisions


def set_offline(state: RunState, offline: Offline) -> Iterator[JournalEntry]:
    """Note which sites are offline. A site that is back is not blamed for the tasks that it has lost."""
    at = time_of(offline)
    before = state.offline_sites()
    for site in sorted(before.symmetric_difference(offline.sites)):
        doubt = {"is_assumed": True} if site in offline.assumed else {}
        yield entry("offline" if site in offline.sites else "online", at, state.version, site=site, **doubt)
    for site in sorted({*before, *offline.sites, *offline.assumed}):
        set_status(state, site, replace(state.status(site), is_offline=site in offline.sites))
        change_signs(state, site, seems_offline=site in offline.sites)
        if site in offline.assumed and state.phase is not Phase.REPLAY:
            change_signs(state, site, silent_since=at)
    back = before.difference(offline.sites)
    failures = state.ledger.failures.items()
    state.ledger.failures = {client: n for client, n in failures if state.roster.sites.get(client) not in back}
    records.derive_statuses(state, at)


def pause(state: RunState, paused: Paused) -> Iterator[JournalEntry]:
    """Let the tasks of these sites wait for them."""
    return records.begin_pause(state, paused.sites, pauses.limit_s(state, paused.sites), paused.reason, time_of(paused))


def invite(state: RunState, invited: Invited) -> list[JournalEntry]:
    """Let sites take part again. Those that have not described their data are asked to."""
    at = time_of(invited)
    known = state.joined_sites() | {task.site for task in state.open.values()}
    for site in invited.sites:
        set_status(state, site, replace(state.status(site), refusal=None))
        if site not in known:
            task_id = f"v{state.version}-invite-{site}"
            state.open[task_id] = OpenTask(task_id=task_id, kind="describe", base=0, clients=(), site=site, asked_at=at)
    records.derive_statuses(state, at)
    return [entry("invited", at, state.version, sites=list(invited.sites))]


def join(state: RunState, joined: Joined) -> Iterator[JournalEntry]:
    """Let the clients of a site take part that was late for version 0, or refuse it."""
    at = time_of(joined)
    records.finish_task(state, state.open[joined.task_id])
    if joined.description is None:
        yield from records.refuse_site(state, joined.site, joined.refused, at)
    else:
        state.commit = state.commit.model_copy(update={"descriptions": (*state.descriptions, joined.description)})
        state.roster = groups.Roster.of(state.descriptions, state.commit.assignment, state.rounds)
        state.has_newcomers = owners.demand(state).excluded.isdisjoint(joined.description.clients)
    records.derive_statuses(state, at)


def refuse(state: RunState, refused: facts.Refused) -> Iterator[JournalEntry]:
    """Note that a site takes no part."""
    return records.refuse_site(state, refused.site, refused.words, refused.at)
