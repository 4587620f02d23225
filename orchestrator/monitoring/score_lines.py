"""The lines about a run's scores in the progress display."""

from collections.abc import Iterator, Sequence

from quorate.infra.terminal.formatting import listed, percent
from quorate.schemas.early_model import EarlyModel
from quorate.schemas.events import DeliveredEvent
from quorate.schemas.from_events.evaluations import Evaluations, mean
from quorate.schemas.from_events.measure import measured
from quorate.schemas.from_events.version_scores import newest_scores, scores_of
from quorate.schemas.messages import Split

PATIENCE = 2
"""So many versions later, the scores of a version get their line even if some owners are missing from them."""


def _figures(average: float | None, worst: float | None, left_out: Sequence[str]) -> str:
    lacking = f", not counting {listed(left_out, 3)}" if left_out else ""
    return f"mean {percent(average)}, worst {percent(worst)}{lacking}"


class ScoreLines:
    """Makes each line once. shown: the versions that had their last line. seen: those that had any chance of one."""

    def __init__(self, evaluations: Evaluations) -> None:
        self.evaluations, self.shown, self.seen = evaluations, set[int](), set[int]()

    def complete(self, version: int) -> Iterator[str]:
        """Yield the line of a version once all owners with test images have evaluated it."""
        accuracies = self.evaluations.accuracies[version]
        tested = {client for client, split in self.evaluations.clients.items() if Split.model_validate(split).tested}
        if version in self.shown or not tested or any(accuracies.get(client) is None for client in tested):
            return
        # Version 0 is a new adapter, which may be a little less accurate than CLIP without it.
        zero_shot = [a for client, a in measured(self.evaluations, version)[1].zero_shot.items() if client in tested]
        compared = f"; zero-shot {percent(mean(zero_shot))}" if zero_shot and not self.shown else ""
        self.shown.add(version)
        yield from (line + compared for line in self._line(version))

    def overdue(self, version: int) -> Iterator[tuple[int, str]]:
        """Yield the versions well before this one that have had no line, each with the scores that it has."""
        for earlier in sorted(self.evaluations.accuracies.keys() - self.shown - self.seen):
            if earlier <= version - PATIENCE:
                self.seen.add(earlier)
                yield from ((earlier, line) for line in self._line(earlier))

    def delivered(self, version: int, facts: DeliveredEvent) -> Iterator[str]:
        """Yield the line of the last version, whose scores come ahead of the verdict."""
        if facts.mean is not None and version not in self.shown:
            self.shown.add(version)
            yield f"{facts.measure} {_figures(facts.mean, facts.worst, facts.left_out)}"

    def status(self) -> str:
        """Return the newest scores, for the panel."""
        if found := newest_scores(self.evaluations):
            return f"{found.measure} of version {found.version}: {_figures(found.mean, found.worst, found.left_out)}"
        return f"accuracy of version {max(self.evaluations.accuracies, default=0)}: not yet known"

    def _line(self, version: int) -> Iterator[str]:
        if found := scores_of(self.evaluations, version):
            yield f"{found.measure} {_figures(found.mean, found.worst, found.left_out)}"


def ready_to_use(model: str) -> str:
    """Return the words for a delivered model. model: the run, with or without a version."""
    return f"ready to use, as in `quorate predict {model} NEW_IMAGES`"


def early_model_line(run: str, model: EarlyModel | None, expected: Sequence[str]) -> str:
    """Return the line for a model that is delivered while the run waits for the expected sites.

    model: None if all of them have been in the rounds. The command has no version, which the store may not keep.
    """
    said = [ready_to_use(run), str(model or "")]
    if away := [site for site in expected if not model or site not in model.lacks]:
        said.append(f"it lacks the latest updates of {listed(away)}, for which the run waits")
    return "; ".join(filter(None, said))
