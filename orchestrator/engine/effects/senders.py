"""With keys, an answer counts only for a task of the site that has signed it, and with that site's weight."""

from collections.abc import Iterable
from math import inf

from quorate.infra.state_store.stream import Entry, SignedEntry
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.messages import Description, Manifest, TaskFailure


def why_foreign(entry: Entry, answer: object, state: RunState, descriptions: Iterable[Description] = ()) -> str:
    """Why the signer of an entry may not give the answer in it; else empty.

    A manifest for a task that is over makes the loop delete the uploads of the clients that it names. So these must
    be the signer's own.
    """
    if not isinstance(entry, SignedEntry) or not isinstance(answer, Manifest | TaskFailure):
        return ""
    if task := state.find(answer):
        may_answer = task.site == entry.site
    else:
        of_signer = {client for d in descriptions if d.site == entry.site for client in (*d.clients, *d.held_out)}
        may_answer = isinstance(answer, Manifest) and all(result.client in of_signer for result in answer.results)
    return "" if may_answer else f"{entry.site or 'the pool'} has no open task {answer.task_id}"


def with_own_weights(entry: Entry, manifest: Manifest, descriptions: Iterable[Description]) -> Manifest:
    """The manifest of a site with keys, in which no client weighs more than the training images that it joined with.

    One that has not told them sends a noisy count.
    """
    if not isinstance(entry, SignedEntry) or entry.site is None:
        return manifest
    splits = (pair for d in descriptions if d.site == entry.site for pair in d.clients.items())
    images = {client: inf if split.uncounted else split.train for client, split in splits}
    results = (r.model_copy(update={"weight": min(r.weight, float(images.get(r.client, 0)))}) for r in manifest.results)
    return manifest.model_copy(update={"results": tuple(results)})
