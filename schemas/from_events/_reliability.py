"""Adds up the sums on doubt that the owners have reported for a version."""

from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.method_profile import profile_of
from quorate.schemas.migrations import behaviours
from quorate.schemas.scores import _doubt
from quorate.schemas.scores._doubt import Answered, Confidence, Doubt, Margins, PooledDoubt, Reliability

TUNED_FOR_TWO_CLASSES = 1.25
"""The prior temperature of `lora` with two classes. It was then always about 4 points too confident, and its few test
images can seldom show a gap of that size."""


class ReportedDoubt:
    """The sums of all training clients at one version.

    _left_out: the clients that are absent or withhold their margins, if an error rate is asked for.
    _flag_uses_test: a site's own copy has too few validation images, so its test images help to set the flag.
    """

    def __init__(self, evaluations: Evaluations, version: int) -> None:
        self.evaluations = evaluations
        self._sums = [PooledDoubt.model_validate(own) for own in evaluations.reported(version, "doubt").values()]
        margins = evaluations.reported(version, "margins")
        self._margins = {owner: Margins.model_validate(own) for owner, own in sorted(margins.items())}
        asked = evaluations.clients if evaluations.spec.get("error_rate") else {}
        self._left_out = tuple(sorted(asked.keys() - margins.keys()))
        measured = [sums for sums in self._sums if sums.distances]
        self._first_unfamiliar = _first_unfamiliar(measured)
        self._flag_uses_test = self._first_unfamiliar is None and evaluations.early_start.is_own_copy
        if self._flag_uses_test:
            self._first_unfamiliar = _first_unfamiliar([*measured, *map(_test_as_validation, measured)])

    def for_model(self, error_rate: float | None = None) -> Doubt | None:
        """What the adapter file keeps; None if nobody has reported sums, and no error rate is asked for.

        error_rate: in place of the run's.
        """
        spec = self.evaluations.spec
        if not ((rate := error_rate or spec.get("error_rate")) or self._sums):
            return None
        validation = Confidence.total(list(map(self._calibrating, self._sums)))
        temperature = validation.temperature(self._prior_temperature)
        doubt = Doubt(
            temperature=1.0 if spec.get("thresholds") else temperature,  # thresholds are chosen without it
            calibrating=0 if spec.get("thresholds") else validation.images,
            unfamiliar_from=None if self._first_unfamiliar is None else _doubt.lower_edge(self._first_unfamiliar),
            left_out=len(self._left_out),
        )
        return doubt.certified(rate, Margins.total([sums.certifying for sums in self._sums])) if rate else doubt

    def for_report(self) -> Reliability | None:
        """What that does to the test images."""
        if (doubt := self.for_model()) is None:
            return None
        test = Confidence.total([sums.test for sums in self._sums])
        return Reliability(
            images=test.images,
            grouped_pairs=test.grouped_pairs,
            accuracy=test.right / test.images if test.images else None,
            confidence=test.mean(doubt.temperature) if test.images else None,
            uncalibrated=test.mean(1.0) if test.images else None,
            temperature=doubt.temperature,
            unfamiliar=self._unfamiliar_share(),
            error_rate=doubt.error_rate,
            certifying=doubt.certifying,
            left_out=self._left_out,
            no_promise=doubt.why_no_promise,
            answers=self._answers(doubt),
        )

    @property
    def _prior_temperature(self) -> float:
        """A stored run keeps its own. A site's own copy follows the site's `code_version`."""
        run = self.evaluations
        is_new = not behaviours.has_one_prior_temperature(run.code_version)
        is_too_sure = profile_of(run.method).tunes_tower and len(run.classes) == 2 and is_new
        return TUNED_FOR_TWO_CLASSES if is_too_sure else 1.0

    def _calibrating(self, sums: PooledDoubt) -> Confidence:
        """A resumed run ends with the temperature that it would have had without the interruption."""
        uses_folds = not behaviours.calibrates_without_folds(self.evaluations.code_version)
        return sums.folds if sums.folds and uses_folds else sums.validation

    def _unfamiliar_share(self) -> float | None:
        distances = _doubt.added(sums.test_distances for sums in self._sums)
        if self._first_unfamiliar is None or self._flag_uses_test or not (images := sum(distances.values())):
            return None
        return _doubt.count_from(distances, self._first_unfamiliar) / images

    def _answers(self, doubt: Doubt) -> dict[str, Answered]:
        if doubt.error_rate is None:
            return {}
        first = doubt.first_sure_bin
        first = _doubt.LAST_BIN + 1 if first is None else first
        return {
            owner: Answered(images=m.answered(), answered=m.answered(first), wrong=_doubt.count_from(m.wrong, first))
            for owner, m in self._margins.items()
        }


def _first_unfamiliar(measured: list[PooledDoubt]) -> int | None:
    return _doubt.first_unfamiliar_bin(
        _doubt.added(sums.distances for sums in measured),
        grouped_pairs=sum(sums.validation.grouped_pairs for sums in measured),
        repeats=sum(sums.repeats for sums in measured),
    )


def _test_as_validation(sums: PooledDoubt) -> PooledDoubt:
    """The repeats of test images are unknown, but they are at most as many as their pairs."""
    repeats = min(sums.test.grouped_pairs, sums.test.images)
    return sums.model_copy(update={"validation": sums.test, "distances": sums.test_distances, "repeats": repeats})
