"""Checks the descriptions that sites send of their data. A site that answers only after version 0 joins late.

It is asked until the run ends. If its description does not fit the run, a refusal is recorded.
"""

import re
import time
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from pydantic import ValidationError

from quorate import __version__
from quorate.infra.object_store.blobs import BlobStore
from quorate.old_paths import keep_released_names
from quorate.orchestrator.engine import sum_width
from quorate.orchestrator.engine.decision_log import DecisionLog
from quorate.orchestrator.engine.early_start import against_late_site
from quorate.orchestrator.engine.events import site_facts
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.experiment import label_rules, masked_folds
from quorate.orchestrator.privacy.mechanism import tried_at_key_holder
from quorate.orchestrator.storage import keys
from quorate.schemas._site_classes import unknown_class
from quorate.schemas.decisions import Joined, Postponed
from quorate.schemas.errors import BlobCorrupt, BlobMissing
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import BlobRef, Description, Manifest, TaskFailure
from quorate.schemas.names import alike, difference, reading
from quorate.schemas.run_records import Commit, Event, OpenTask
from quorate.schemas.worker_needs import Need, lacking, obstacles

PAUSE_S, LONGEST_PAUSE_S = 5.0, 30.0
"""The pause before a site that is not ready is asked again, by which each further one is longer; and the longest."""

UNKNOWN_PRECISION = "open_clip: precision: Input should be 'fp32', 'bf16' or 'fp16'"
"""What workers before 0.7 say of the experiment that `quorate init` writes."""

CURES_OF_OLD_WORKERS = {
    UNKNOWN_PRECISION: "set model.backbone.params.precision: fp32",
    "open_clip: precision: Input should be 'fp32', 'bf16', 'fp16' or 'auto'": (
        "set model.backbone.params.precision: auto"
    ),
    "open_clip: unknown key 'reduced_decoding'": (
        "set model.backbone.params: {precision: auto, reduced_decoding: false}"
    ),
    "open_clip: unknown key 'inspect_tower'": "do without inspect_tower, inner blocks and int8",
}
"""What older workers say of a backbone's newer parameters, and how the experiment can do without them."""

OLDER_GATE = "its worker is too old for FedCLIP's newer settings: upgrade it, or start a new run while it is online"
REASONS_OF_OLD_WORKERS: dict[tuple[str, ...], str] = {
    ("the setting is not understood: experiment.evaluate.thresholds",): label_rules.OLD_WORKER,
    ("fedclip: preset: Input should be 'default' or 'paper'", "fedclip: unknown key 'hidden'"): (
        "its worker is too old for preset narrow: upgrade it, or set method.params: {preset: default}"
    ),
    ("fedclip: unknown key 'track_error'", "fedclip: hidden: Input should be a valid integer"): OLDER_GATE,
    ("no methods plugin 'cca'",): "its worker is too old for method cca: upgrade it, or use method fedavg",
}
"""How their messages begin for other newer settings, and what the run says instead."""

OTHER_VERSION = "the run uses "
"""How the message of a worker begins that does not know a key of the experiment."""

EARLIER_REFUSALS = ("this site sends only ", "this site needs sums of ", "this site is enrolled with ", OTHER_VERSION)
"""How the messages begin with which sites up to release 0.5 refuse every task of a kind."""


class Registration:
    """The sites that join one run after version 0."""

    def __init__(self, state: RunState, decisions: DecisionLog, blobs: BlobStore, key_holder: str = "") -> None:
        self.state, self.decisions, self.blobs, self.key_holder = state, decisions, blobs, key_holder

    def receive(self, manifest: Manifest) -> None:
        """Handle the answer of a late site: it joins, or is refused."""
        task, commit = self.state.open[manifest.task_id], self.state.commit
        found = received(self.blobs, commit.run, task, manifest)
        if isinstance(found, Description):
            found = tried_at_key_holder(found, self.decisions.plan.experiment, commit.run, self.key_holder)
        if isinstance(found, str):
            return self._join(task, None, found)
        agreed = self.decisions.versions.setting()
        classes = (*(agreed.classes or ()), *agreed.left_out_labels)
        refused = (
            objection(found, commit.descriptions, fingerprint=agreed.fingerprint, classes=classes)
            or label_rules.against_worker(agreed.experiment, found)
            or against_late_site(self.decisions.plan, agreed, commit.descriptions, found)
            or masked_folds.against_late_site(agreed, commit.descriptions, found, self.decisions.plan.least)
            or sum_width.against_late_site(self.state, found)
        )
        self._join(task, None if refused else found, refused)

    def fail(self, failure: TaskFailure) -> None:
        """Refuse a site that says it cannot take part."""
        reason = why_refused(failure.message, self.decisions.versions.setting())
        self._join(self.state.open[failure.task_id], None, reason)

    def _join(self, task: OpenTask, found: Description | None, refused: str) -> None:
        site, version = task.site or "pool", self.state.version
        self.decisions.decide(
            Joined(version=version, task_id=task.task_id, site=site, description=found, refused=refused[:500])
        )


def sites_joined_later(known: Collection[str], last: Commit) -> list[Event]:
    """An event for each site that joined after version 0, for watchers that start in the middle of a run.

    known: clients and held-out clients of version 0. last: the last commit.
    """
    found = [d for d in last.descriptions if set(known).isdisjoint(names := {*d.clients, *d.held_out}) and names]
    facts = [site_facts(d.site or "pool", d) for d in found]
    return [Event(event="joined", at=last.at, wall=time.time(), version=last.version, facts=f) for f in facts]


LARGEST: Final = 16 * 1024 * 1024
"""Most bytes of a description: the counts and names of very many clients."""
LARGEST_OF_POOL: Final = 16 * LARGEST
"""That of the pool also holds the record of the split, with 16 to 24 bytes per image."""


@dataclass
class CheckedDescriptions:
    """fitting: descriptions that fit together. refused: by site, why the others do not."""

    fitting: list[Description] = field(default_factory=list)
    refused: dict[str, str] = field(default_factory=dict)

    @property
    def older(self) -> list[str]:
        """The sites whose workers do not know a key of the experiment."""
        return [site for site, reason in self.refused.items() if reason.startswith(OTHER_VERSION)]


def received(blobs: BlobStore, run: str, task: OpenTask, manifest: Manifest) -> Description | str:
    """The description in the answer of a site, or what is wrong with it."""
    blob = manifest.outputs.get("description")
    if blob is None or manifest.run != run or not keys.is_output(blob, run, task):
        return "no description under a key that was granted"
    return read_description(blobs, task, blob)


def read_description(blobs: BlobStore, task: OpenTask, blob: BlobRef) -> Description | str:
    """The description that a site has uploaded for a task, or what is wrong with it."""
    if blob.size > (LARGEST if task.site else LARGEST_OF_POOL):
        return f"an unreadable description: {blob.size} bytes are too many"
    try:
        found = Description.model_validate_json(blobs.get(blob))
    except ValidationError as e:
        return f"an unreadable description: {e.errors()[0]['msg']}"
    except (BlobMissing, BlobCorrupt) as e:
        return f"an unreadable description: {e}"
    return found if found.site == task.site else f"it described itself as {found.site or 'the pool'}"


def postponed(task: OpenTask, version: int, reason: str) -> Postponed:
    """The decision to ask a site again after a pause."""
    delay_s = min(PAUSE_S * task.attempt, LONGEST_PAUSE_S)
    return Postponed(
        version=version, task_id=task.task_id, attempt=task.attempt + 1, reason=reason[:500], delay_s=delay_s
    )


def is_refusal(failure: TaskFailure, site: str) -> bool:
    """Whether a site says with a final failure that it does not work for this run."""
    return failure.refused or failure.message.startswith((*EARLIER_REFUSALS, f"site.yaml has no token for {site} "))


def refusal(message: str) -> str:
    """Why a worker cannot take part. A worker of an older version only names the setting that it does not know."""
    for words, cure in CURES_OF_OLD_WORKERS.items():
        if message.startswith(words):
            return f"its worker is too old for the backbone's parameters: upgrade it, or {cure}"
    for beginnings, reason in REASONS_OF_OLD_WORKERS.items():
        if message.startswith(beginnings):
            return reason
    if ": unknown key 'penalty_unit'" in message:
        return "its worker is too old for method.params.penalty_unit: upgrade it, or leave that key out"
    if not message.startswith(("the setting is not understood: unknown key", "open_clip: unknown key")):
        return message
    run = f"Quorate {__version__}"
    return f"its worker is of an older version than this run ({run}): install the same version on both machines"


def worker_version(reason: str) -> str:
    """The version of a worker that does not understand a setting, or the newest that it can have; else this one."""
    found = re.match(rf"{OTHER_VERSION}.* this worker uses (\S+)", reason)
    return found[1] if found else "0.29" if reason == OLDER_GATE else __version__


def dispensable_needs(reason: str, setting: Setting) -> list[Need]:
    """What a run that begins must do without for a worker that gives this reason; nothing if that would not help."""
    version = worker_version(reason)
    return [] if obstacles(setting, version) else lacking(setting, version)


def why_refused(message: str, setting: Setting) -> str:
    """As `refusal`, with what an older worker lacks, and the cure."""
    reason = refusal(message)
    if needs := obstacles(setting, worker_version(reason)):
        cures = dict.fromkeys(need.cure for need in needs)
        cure = f", or {' and '.join(cures)}" if all(cures) else ""
    else:
        needs, cure = dispensable_needs(reason, setting), ", or start a new run while it is online"
    names = ", ".join(need.name for need in needs)
    return f"its worker is too old for {names}: upgrade it{cure}" if needs else reason


def objection(
    found: Description, others: Iterable[Description], *, fingerprint: str | None, classes: Collection[str] | None
) -> str:
    """Why a description does not fit the others, or nothing. fingerprint, classes: of the run, if it has them."""
    names, site = (*found.clients, *found.held_out), found.site
    taken = {name for d in others for name in (*d.clients, *d.held_out)}
    if fingerprint is not None and found.fingerprint != fingerprint:
        return "its backbone is not that of the run"
    if classes is not None and (unknown := unknown_class(found.classes, classes)):
        return unknown
    if clash := alike(found.classes):
        return "its classes {!r} and {!r} differ in {} only".format(*clash, difference(*clash))
    if twice := sorted(taken & set(names)) or sorted(found.clients.keys() & found.held_out.keys()):
        return f"the run already has an owner named {twice[0]}"
    if foreign := [name for name in names if site and name != site and not name.startswith(f"{site}.")]:
        return f"its owner {foreign[0]} is not named after the site"
    return "" if names else "it holds no data"


def classes_of(descriptions: Iterable[Description]) -> tuple[str, ...]:
    """All classes, sorted. Of equivalent spellings, such as `Boat` and `boat`, the one that most sites use."""
    count = Counter(name for d in descriptions for name in d.classes)
    found: dict[str, str] = {}
    for name in sorted(count, key=lambda name: (-count[name], name)):
        found.setdefault(reading(name), name)
    return tuple(sorted(found.values()))


def check_descriptions(
    answers: Mapping[str, Description | str], classes: Collection[str] | None
) -> CheckedDescriptions:
    """Check which answers of the sites fit together. classes: those that the experiment names.

    The backbone of the run is the one that most sites hold. If two are equally frequent, none is refused here.
    """
    found = CheckedDescriptions()
    fingerprint = _most_common(d.fingerprint for d in answers.values() if isinstance(d, Description))
    for site, answer in answers.items():
        if isinstance(answer, str):
            found.refused[site] = answer[:500]
        elif reason := objection(answer, found.fitting, fingerprint=fingerprint, classes=classes):
            found.refused[site] = reason[:500]
        else:
            found.fitting.append(answer)
    return found


def _most_common(prints: Iterable[str]) -> str | None:
    counts = Counter(prints).most_common(2)
    return counts[0][0] if counts and (len(counts) == 1 or counts[0][1] > counts[1][1]) else None


keep_released_names(__name__)
