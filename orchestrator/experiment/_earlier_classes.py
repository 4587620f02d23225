"""What becomes of the classes of the model in `start_from` if the new data lack them.

A method may keep them with the help of the sums that the earlier run has left in the store. Adapters hold no such sums.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Protocol, runtime_checkable

from quorate.compute.tensors import Tensors
from quorate.infra.object_store.blobs import BlobStore
from quorate.learning.method import Method, State
from quorate.orchestrator.experiment.renamed_classes import Renames
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.whole_models import stored_tensors
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.errors import BlobCorrupt, BlobMissing
from quorate.schemas.experiment import Experiment
from quorate.schemas.names import first_names

MOST_NAMED = 5
"""Classes that a warning names."""


@runtime_checkable
class KeepsClasses(Protocol):
    """A method that keeps the classes of an earlier model without their images."""

    def memory_of(self, earlier: State | None, places: Sequence[int | None], classes: int) -> Tensors:
        """The server's tensors at version 0. places: of the earlier classes among those of the run."""


def stored_state(facts: AdapterFacts, experiment: Experiment, method: Method, blobs: BlobStore) -> State | None:
    """The last state of the run that made an adapter, if the store has it and the method can use it."""
    if not isinstance(method, KeepsClasses) or facts.method.name != experiment.method.name:
        return None
    if facts.objective != "single_label":  # labels do not compete, so each can simply keep its weights
        return None
    commits = Commits(facts.run, blobs)
    with suppress(BlobMissing, BlobCorrupt):
        last = commits.last()
        if last and last.server and stored_tensors(facts, blobs) is not None:
            tensors = {group: commits.get_model(blob) for group, blob in last.models[last.version].items()}
            return State(tensors=tensors, server=commits.get_server(last))
    return None


def server_tensors(places: Sequence[int | None], classes: int, method: Method, earlier: State | None) -> Tensors:
    """What the server begins with. places: of the earlier classes among those of the new run."""
    return method.memory_of(earlier, places, classes) if isinstance(method, KeepsClasses) else {}


def warnings(run: str, renames: Renames, method: Method, *, lacks_sums: bool = False) -> Iterator[str]:
    """Which classes of the earlier run the data lack or have under other names, and what that means."""
    yield from renames.warnings()
    experiment, lacking = renames.experiment, renames.lacking
    if not lacking or not method.traits.trains or not experiment.rounds.versions:
        return
    cause = f"start_from: the data have no images of {first_names(lacking, MOST_NAMED)}, which run {run} knew"
    drop = "to drop them, list the others in model.classes"
    if not isinstance(method, KeepsClasses):
        cure = "add some of their images, or use logistic for both runs"
        yield f"{cause}; with {experiment.method.name} the model may never name them again ({cure}; {drop})"
    elif experiment.objective == "multi_label":
        yield f"{cause}; such a label keeps its weights and its threshold, and no score of this run covers it"
    elif lacks_sums:
        yield (
            f"{cause}; the store has no sums of that run, so they are kept only roughly (start where that run is "
            f"stored, or add some of their images; {drop})"
        )
    else:
        yield (
            f"{cause}; the model keeps them only for images like that run's, and no score of this run covers them (add "
            f"some of their images, above all if these data come from another owner or camera; {drop})"
        )
