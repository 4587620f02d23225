"""Decides which classes of the model in `start_from` go on under another name, and warns where that is unclear.

Two classes may exchange their names, and new images under an old name form a new class. In a multi-label run, a renamed
label keeps its threshold, but merged labels stay in the model, with a warning. A site tells no new names if its policy
has `min_count` or `per_class: false`, or if the run has `privacy`.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple, Self

from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Description
from quorate.schemas.names import reading, unknown_names
from quorate.schemas.scores.class_changes import MOST_NAMED, some
from quorate.schemas.splits import SplitChanges


class Holding(NamedTuple):
    """The classes of a site or of the pool, and how its data have changed."""

    classes: Sequence[str]
    changes: SplitChanges | None


class _Names(NamedTuple):
    """The names that the images of a class have now. is_hint: these images do not speak for the class."""

    now: list[str]
    is_hint: bool


@dataclass(frozen=True)
class Renames:
    """earlier: the classes of the model that the experiment starts from."""

    experiment: Experiment
    earlier: Sequence[str]
    holdings: Sequence[Holding]

    @classmethod
    def of(cls, experiment: Experiment, earlier: Sequence[str], descriptions: Collection[Description]) -> Self:
        """Those that the descriptions of a run show."""
        return cls(experiment, earlier, [Holding(d.classes, d.split_changes) for d in descriptions])

    @cached_property
    def clear(self) -> dict[str, str]:
        """The new name of each class that has one, unless `model.classes` keeps the old name without images."""
        sole = {old: now[0] for old, (now, is_hint) in self._names.items() if len(now) == 1 and not is_hint}
        listed = set(map(reading, unknown_names(self.experiment.model.classes or (), self._found)))
        return {old: new for old, new in sole.items() if reading(old) not in listed}

    @cached_property
    def lacking(self) -> list[str]:
        """The classes that the run keeps although the data have neither them nor any of their images."""
        absent = unknown_names(self._kept, self._found) if self.holdings else []
        return [name for name in absent if name not in self._names]

    def warnings(self) -> Iterator[str]:
        """Name the classes that stay in the model although they may have been renamed."""
        unclear = [old for old in self._kept if old in self._names and old not in self.clear]
        for old in unclear[:MOST_NAMED]:
            now, is_hint = self._names[old]
            cause = f"the images of {old} are now labelled {some(now)}"
            if is_hint:
                cause = f"what is left of {old} is now labelled {some(now)}, which does not prove a rename"
            yield f"start_from: {cause}{self._outcome(old)}"
        if more := unclear[MOST_NAMED:]:
            yield f"start_from: the images of {some(more)} have other labels too, and the model keeps these classes"
        is_unknown = any(not own.changes or own.changes.relabelled is None for own in self.holdings)
        if self.lacking and is_unknown and not self.experiment.evaluate.all_images:
            yield (
                f"start_from: {some(self.lacking)} may have been renamed or merged; the run cannot tell, because the "
                "earlier labels are not on record or a site withholds them (if so, list only the present classes in "
                "model.classes, or the model keeps giving the old name)"
            )

    def _outcome(self, old: str) -> str:
        if not unknown_names([old], self._found):
            return (
                f", and the data still have {old}, so the model keeps it (if you have renamed it, use the new name at "
                "every owner)"
            )
        if self.experiment.model.classes:
            return f", but model.classes still lists {old}, so the model may give that name (remove it from the list)"
        return f", so the model keeps {old} and may give that name (to drop it, list the others in model.classes)"

    @cached_property
    def _found(self) -> set[str]:
        return {name for holding in self.holdings for name in holding.classes}

    @property
    def _kept(self) -> list[str]:
        dropped = set(unknown_names(self.earlier, self.experiment.model.classes or self.earlier))
        return [name for name in self.earlier if name not in dropped]

    @cached_property
    def _names(self) -> dict[str, _Names]:
        """For each class with relabelled images, all names that they have now.

        A site that is silent keeps its own. Hints count only if nobody has more to say.
        """
        firm: dict[str, dict[str, str]] = {reading(old): {} for old in self.earlier}
        hints: dict[str, dict[str, str]] = {old: {} for old in firm}
        for classes, changes in self.holdings:
            own = {reading(name): name for name in classes}
            told = {reading(old): new for old, new in ((changes and changes.relabelled) or {}).items()}
            for old in firm:
                keys = set(map(reading, told.get(old, [old])))
                found = hints if old in keys and old not in own else firm
                found[old] |= {key: own[key] for key in keys if key in own}
        names = {old: firm[reading(old)] or hints[reading(old)] for old in self.earlier}
        changed = (old for old in self.earlier if names[old].keys() - {reading(old)})
        return {old: _Names(sorted(names[old].values()), is_hint=not firm[reading(old)]) for old in changed}
