"""Makes version 0 of a run with `start_from` out of the earlier model, and records what the run takes over."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from functools import cached_property

from quorate.compute.tensors import pack
from quorate.infra.clock import Clock
from quorate.learning.inference.adapter_file import Adapter, by_group
from quorate.learning.method import Method, State
from quorate.orchestrator.experiment import _earlier_classes, starting_model
from quorate.orchestrator.experiment.renamed_classes import Renames
from quorate.orchestrator.experiment.start_differences import Differences
from quorate.orchestrator.storage import _lineage, whole_models
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.journal import Journal
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import _EARLIER, ALL, BlobRef, Description
from quorate.schemas.scores.class_changes import AS_TRAINED, EARLIER_MODEL, ClassChanges, EarlierClasses, EarlierFacts


@dataclass(frozen=True)
class Continuation:
    """initial: version 0 as a worker has made it. Everything raises ConfigError if the earlier model is unfit."""

    initial: State
    agreed: Setting
    method: Method
    descriptions: Collection[Description]
    commits: Commits

    def state(self) -> State:
        """Version 0, with what keeps the classes that the data lack."""
        server = _earlier_classes.server_tensors(self._places.places, len(self._classes), self.method, self._stored)
        return replace(self._started, server=server)

    def put_earlier_models(self) -> dict[str, BlobRef]:
        """Store the earlier model for the comparison. Returns it by `<input>/<group>`."""
        if self._differs:
            return {}
        stored = {}
        suits_all = self._differences.keeps_meaning()
        for group, model in starting_model.unchanged_models(
            self.initial, self._adapter, self.agreed.experiment
        ).items():
            stored[f"{AS_TRAINED}/{group}"] = blob = self.commits.put_earlier_model(pack(model, self._metadata(group)))
            if suits_all and not self._changes.has_other_classes:  # for sites that may not load the earlier method
                stored[f"{_EARLIER}/{group}"] = self.commits.put_model(0, self._started.tensors[group])
            elif suits_all and not self.method.traits.mixed:
                stored[f"{EARLIER_MODEL}/{group}"] = blob
        return stored

    def _metadata(self, group: str) -> dict[str, str]:
        facts = self._adapter.facts
        earlier_group = facts.group or (group if group in by_group(self._adapter) else ALL)
        needed = EarlierFacts.model_validate(
            facts.model_dump(include=set(EarlierFacts.model_fields)) | {"group": earlier_group}
        )
        return {AS_TRAINED: needed.model_dump_json(), EARLIER_MODEL: self._places.model_dump_json()}

    def record(self, journal: Journal, clock: Clock) -> None:
        """Record where the run starts, what has become of the classes, and the warnings."""
        earlier = self._adapter.facts
        experiment = self.agreed.experiment
        facts = earlier.model_dump(mode="json", include={"run", "version"}) | {"sha256": earlier.first_sha256}
        if self._differs:
            facts["differs"] = self._differs
        elif not self._differences.keeps_meaning():
            facts["other_settings"] = True
        if self._changes.has_other_classes:
            facts["class_changes"] = self._changes.model_dump(mode="json")
        if earlier.thresholds and experiment.objective == "multi_label":
            names = (self._changes.renamed.get(name, name) for name in earlier.classes)
            facts["thresholds"] = dict(zip(names, earlier.thresholds, strict=True))
        ancestors = _lineage.recorded(str(experiment.start_from), earlier)
        journal.record("continued", clock.now(), 0, **facts, ancestors=ancestors)
        for text in self._changes.sentences():
            journal.record("noted", clock.now(), 0, text=text)
        for reason in self._warnings():
            journal.record("warned", clock.now(), 0, reason=reason)

    def _warnings(self) -> Iterator[str]:
        adapter = self._adapter
        experiment = self.agreed.experiment
        method = self.method
        yield from self._differences.warnings()
        yield from self._differences.renamed_texts(self._changes)
        yield from starting_model.lost_gate(self.initial, adapter, method)
        yield from starting_model.lost_folds(adapter, experiment)
        yield from _earlier_classes.warnings(adapter.facts.run, self._renames, method, lacks_sums=self._stored is None)

    @cached_property
    def _adapter(self) -> Adapter:
        return whole_models.whole(starting_model.read(str(self.agreed.experiment.start_from)), self.commits.blobs)

    @cached_property
    def _stored(self) -> State | None:
        facts = self._adapter.facts
        experiment = self.agreed.experiment
        return _earlier_classes.stored_state(facts, experiment, self.method, self.commits.blobs)

    @cached_property
    def _started(self) -> State:
        return starting_model.with_model(self.initial, self._adapter, self.agreed, self.method, self._renames.clear)

    @cached_property
    def _differs(self) -> str:
        """Why the run cannot be compared with the earlier model; empty if it can."""
        return self._differences.why_not_compared(self._started.assignment)

    @cached_property
    def _differences(self) -> Differences:
        return Differences(self._adapter, self.agreed.experiment, self.method)

    @property
    def _classes(self) -> tuple[str, ...]:
        return self.agreed.classes or ()

    @cached_property
    def _renames(self) -> Renames:
        return Renames.of(self.agreed.experiment, self._adapter.facts.classes, self.descriptions)

    @cached_property
    def _places(self) -> EarlierClasses:
        return EarlierClasses.among(self._classes, self._adapter.facts.classes, self._renames.clear)

    @cached_property
    def _changes(self) -> ClassChanges:
        return self._places.changes(self._classes)
