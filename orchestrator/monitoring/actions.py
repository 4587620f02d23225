"""Says who has to do what. `runs`, `site list`, `watch` and Prometheus all show this list. Never imports torch."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Literal

from quorate.infra.terminal.formatting import one_line
from quorate.schemas.advice import Command
from quorate.schemas.disk_faults import DiskFault
from quorate.schemas.protocol import WIRE, mismatch
from quorate.schemas.waiting import COORDINATOR, KEY_HOLDER, Trouble

HERE = "this site"
"""Who has to act, as a site's own commands say it."""

RESTART = "restart the site, whose worker hangs"
CHOOSE = "choose or confirm the protection of the site, as its log says"

Kind = Literal["absence", "approval", "disk", "failure", "refusal", "upgrade"]


@dataclass(frozen=True)
class Action:
    """Something that a person has to do. who: the party that it is about. run: empty if it is about no single run."""

    kind: Kind
    who: str
    text: str
    run: str = ""

    def __str__(self) -> str:
        return f"to do at {COORDINATOR if self.kind == 'refusal' else self.who}: {self.text}"


def actions(
    runs: Mapping[str, Mapping[str, Trouble]],
    protocols: Mapping[str, int | None] | None = None,
    full_disks: Mapping[str, str] | None = None,
    *,
    undecided: Collection[str] = (),
    faults: Mapping[str, DiskFault] | None = None,
) -> list[Action]:
    """What has to be done, the most urgent first.

    runs: the troubles of each open run, by site. protocols: that of each other party, if known.
    full_disks: for each party that has one, how it shows. undecided: the sites that run, but wait for their owners.
    faults: of the sites that cannot write, also if no run has noticed.
    """
    disks = [Action("disk", who, f"make room on the disk: {how}") for who, how in (full_disks or {}).items()]
    troubles = [
        _cure(run, site, trouble, is_undecided=site in undecided)
        for run in sorted(runs)
        for site, trouble in sorted(runs[run].items())
    ]
    named = {action.who for action in (*disks, *troubles) if action.kind == "disk"}
    disks += [_for_disk(site, fault) for site, fault in (faults or {}).items() if site not in named]
    return [*disks, *troubles, *_upgrades(protocols or {})]


def lines_of(found: Iterable[Action]) -> list[str]:
    """Say each once. Several runs may ask the same of a site."""
    return list(dict.fromkeys(map(str, found)))


def after_failure(run: str, reason: str) -> Action:
    """What a failed run asks of the coordinator. Its reason names the cure."""
    cause = one_line(reason, 400)
    return Action("failure", COORDINATOR, f"repeat or delete run {run}, which has failed: {cause}", run)


def _for_disk(site: str, fault: DiskFault, run: str = "") -> Action:
    return Action("disk", site, f"{fault.cure}: the site can send nothing, because {fault.words}", run)


def _cure(run: str, site: str, trouble: Trouble, *, is_undecided: bool) -> Action:
    if trouble.fault:
        return _for_disk(site, trouble.fault, run)
    party = "it" if site == KEY_HOLDER else "the site"
    start = RESTART if trouble.is_hung else f"start {party}"
    texts = {
        "absence": f"{CHOOSE if is_undecided else start}, because run {run} waits for it; or {trouble.reason}",
        "approval": f"approve or refuse run {run} with " + Command("approve").quoted,
        "disk": f"make room on the disk: tasks of run {run} fail",
        "refusal": f"talk to {site}, which takes no part in run {run}: {one_line(trouble.reason)}",
    }
    return Action(trouble.kind, site, texts[trouble.kind], run)


def _upgrades(protocols: Mapping[str, int | None]) -> Iterator[Action]:
    """Of two parties with different protocols, the one with the lower number must be upgraded."""
    for party, wire in sorted(protocols.items()):
        if wire is not None and wire != WIRE:
            cause = mismatch(COORDINATOR, party, wire).message
            yield Action("upgrade", party if wire < WIRE else COORDINATOR, f"upgrade Quorate, because {cause}")
