"""The batches of all labellers, as images of the archive. A batch follows its files like a row."""

from collections.abc import Set
from pathlib import Path

from quorate.use.labelling.batches import Plan
from quorate.use.labelling.events import Assignment, Event, Picture
from quorate.use.labelling.labellers import PAGE, is_held
from quorate.use.labelling.labels import Labels, Target


class Assignments:
    """Reads and logs batches for one labeller. Its methods need `Labels.updating`."""

    def __init__(self, labels: Labels, table: Path, labeller: str) -> None:
        self.labeller = labeller
        self._labels = labels
        self._claims = labels.history.claims
        self._table = table
        self._plans: dict[Assignment, Plan] = {}

    def last(self) -> Assignment:
        """Return the batch to go on with: the labeller's own, or else that of the page. Others may have taken it."""
        claim = self._claims.get(self.labeller) or self._claims.get(PAGE)
        return claim.batch if claim and not self.is_taken(self.plan(claim.batch)) else Assignment()

    def plan(self, batch: Assignment) -> Plan:
        """Return the images of a batch that are still there."""
        if batch not in self._plans:
            targets = self._labels.targets((*batch.images, *batch.turns))
            images, turns = (
                tuple(dict.fromkeys(image for own in pictures if (image := targets[own].image) is not None))
                for pictures in (batch.images, batch.turns)
            )
            self._plans[batch] = Plan(images, turns, batch.test)
        return self._plans[batch]

    def unfinished(self) -> list[Assignment]:
        """Return the batches that wait for answers, the newest last."""
        return [claim.batch for claim in self._claims.values() if claim.waiting]

    def of_others(self) -> dict[str, Plan]:
        """Return the batches that other labellers hold."""
        others = ((name, claim) for name, claim in self._claims.items() if claim.waiting and name != self.labeller)
        return {name: self.plan(claim.batch) for name, claim in others if is_held(self._table, name, claim)}

    def is_taken(self, plan: Plan) -> bool:
        """Return whether another labeller holds an open image of a batch."""
        held = {image for own in self.of_others().values() for image in own.images}
        return any(not any(self._labels.entry(image)) for image in held.intersection(plan.images))

    def is_turn(self, picture: Picture) -> bool:
        """Return whether the random order has put a picture into a batch that waits."""
        return any(picture in batch.turns for batch in self.unfinished() if not batch.test)

    def is_for_test(self, target: Target) -> bool:
        """Return whether the batch that has last asked for an image is one for the test."""
        for batch in reversed(self.unfinished()):
            if target.picture in batch.images or target.image in self.plan(batch).images:
                return bool(batch.test)
        return False

    def keep(self, batch: Assignment, plan: Plan) -> None:
        """Log the labeller's batch. Raises StoreError."""
        self._labels.append(Event(kind="batch", by=self.labeller, batch=batch))
        self._plans[batch] = plan

    def release(self, file: str, answered: Set[Picture]) -> None:
        """Free the open images of the batch that has come back in a file. Raises StoreError.

        Several labellers may use one name, so the answers say whose batch it is.
        """
        for name, claim in list(self._claims.items()):
            is_back = not answered.isdisjoint(claim.batch.images) if answered else name == file
            if is_back and claim.batch.file == file and claim.waiting and name != self.labeller:
                self._labels.append(Event(kind="batch", by=name, batch=Assignment()))
