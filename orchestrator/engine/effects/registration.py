"""Reads the descriptions that sites send of their data. A site that answers only after version 0 joins late.

It is asked until the run ends. If its description does not fit the run, a refusal is recorded.
"""

import time
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Final

from pydantic import ValidationError

from quorate.infra.object_store.blobs import BlobStore
from quorate.orchestrator.engine.core.actions import Register
from quorate.orchestrator.engine.core.descriptions import objection
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.engine.effects.events import adapters, late_site_warnings, site_facts
from quorate.orchestrator.engine.effects.protected_rounds import after_trial
from quorate.orchestrator.engine.effects.versions import Versions
from quorate.orchestrator.storage import keys
from quorate.protection.label_rules import against_late_site
from quorate.schemas.decisions import Joined
from quorate.schemas.errors import BlobCorrupt, BlobMissing
from quorate.schemas.messages import BlobRef, Description, Manifest, TaskFailure
from quorate.schemas.run_records import Commit, Event, OpenTask

LARGEST: Final = 16 * 1024 * 1024
"""Most bytes of a description: the counts and names of very many clients."""
LARGEST_OF_POOL: Final = 16 * LARGEST
"""That of the pool also holds the record of the split, with 16 to 24 bytes per image."""


@dataclass(eq=False)
class Registration:
    """The sites that join one run after version 0."""

    context: Context
    versions: Versions

    def register(self, register: Register) -> Iterator[Joined]:
        """Yield the decision on a late site: it joins, or is refused."""
        task = register.task
        answer = self._read(task, register.answer)
        refused = answer if isinstance(answer, str) else self._objection(answer)
        yield Joined(
            version=self.context.state.version,
            task_id=task.task_id,
            site=task.site or "pool",
            description=None if refused or isinstance(answer, str) else answer,
            refused=refused[:500],
        )

    def welcome(self, joined: Joined) -> None:
        """Introduce the clients of a site that has joined, and record what it brings."""
        context = self.context
        if joined.description is None or joined.at is None:
            return
        self.versions.introduce_clients()
        self.versions.store_last_setting()
        facts = site_facts(joined.site, joined.description) | adapters(context.plan.method, joined.description.clients)
        context.journal.record("joined", joined.at, context.state.version, **facts)
        for reason in late_site_warnings(context.plan, context.state.descriptions):
            context.warn(reason, joined.at)

    def _read(self, task: OpenTask, answer: Manifest | TaskFailure) -> Description | str:
        context = self.context
        if isinstance(answer, TaskFailure):
            return answer.message
        description = received(context.runtime.blobs, context.run, task, answer)
        if isinstance(description, str):
            return description
        return after_trial(context, description)

    def _objection(self, late: Description) -> str:
        context = self.context
        state = context.state
        agreed = self.versions.setting()
        classes = (*(agreed.classes or ()), *agreed.left_out_labels)
        return (
            objection(late, state.descriptions, fingerprint=agreed.fingerprint, classes=classes)
            or next(filter(None, (mode.against_site(state, late) for mode in state.rules.modes)), "")
            or against_late_site(agreed, state.descriptions, late)
        )


def sites_joined_later(known: Collection[str], last: Commit) -> list[Event]:
    """An event for each site that joined after version 0, for watchers that start in the middle of a run.

    known: clients and held-out clients of version 0. last: the last commit.
    """
    later = [d for d in last.descriptions if set(known).isdisjoint(names := {*d.clients, *d.held_out}) and names]
    facts = [site_facts(d.site or "pool", d) for d in later]
    return [Event(event="joined", at=last.at, wall=time.time(), version=last.version, facts=f) for f in facts]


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
        description = Description.model_validate_json(blobs.get(blob))
    except ValidationError as e:
        return f"an unreadable description: {e.errors()[0]['msg']}"
    except (BlobMissing, BlobCorrupt) as e:
        return f"an unreadable description: {e}"
    return description if description.site == task.site else f"it described itself as {description.site or 'the pool'}"
