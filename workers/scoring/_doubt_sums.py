"""The sums from which a run calibrates its model and sets its flags (`schemas.scores._doubt`). All is on the CPU."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

import torch

from quorate.data.splitting.group_split import Overlap
from quorate.data.splitting.owners import Owners
from quorate.learning.inference._temperature import confidence
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ClientResult
from quorate.schemas.scores._doubt import BINS_PER_DOUBLING, LAST_BIN, Bins, Margins, PooledDoubt
from quorate.workers.scoring._certifying import certifying_places
from quorate.workers.scoring._pairing import grouped_pairs
from quorate.workers.scoring.owner_scores import Evaluation, Scored


def with_doubt(
    results: Mapping[str, ClientResult], clients: Mapping[str, Evaluation], owners: Owners, experiment: Experiment
) -> dict[str, ClientResult]:
    """The results of these clients with their sums. The first one gets those that are added up over the task."""
    changed: dict[str, ClientResult] = {}
    for client, found in clients.items():
        doubt = None if changed else _pooled(list(clients.values()), owners, experiment)
        own = _margins([found.test]) if experiment.evaluate.error_rate else None
        changed[client] = results[client].model_copy(update={"doubt": doubt, "margins": own})
    return changed


def _pooled(clients: Sequence[Evaluation], owners: Owners, experiment: Experiment) -> PooledDoubt:
    val, test = [c.kept.val for c in clients], [part for c in clients for part in c.uncalibrated]
    asked = clients if experiment.evaluate.error_rate else ()
    certifying = [c.val._take(certifying_places(c.owner, owners, experiment)) for c in asked]
    folds = [part for c in clients for part in c.calibrating] if any(c.folds for c in clients) else []
    val_overlaps, fold_overlaps, test_overlaps = (
        [shared[c.owner.name] for c in clients if c.owner.name in shared]
        for shared in (owners._overlaps["val"], owners._overlaps["folds"], owners._overlaps["test"])
    )
    if experiment.may_lack_validation and not any(len(part.y) for part in val):
        # The test images calibrate, so none are left to check that.
        val, val_overlaps, test, test_overlaps = test, test_overlaps, [], []
    return PooledDoubt(
        validation=confidence(*_joined(val), _pairs(val, val_overlaps)),
        folds=confidence(*_joined(folds), _pairs(folds, fold_overlaps)) if folds else None,
        test=confidence(*_joined(test), _pairs(test, test_overlaps)),
        distances=_distances(val),
        test_distances=_distances(test),
        certifying=_margins(certifying) if certifying else Margins(),
        repeats=_repeats(val, val_overlaps),
    )


def _pairs(parts: Iterable[Scored], overlaps: Iterable[Overlap]) -> int:
    """The pairs of images in one unit: within these owners, and with others."""
    return sum(grouped_pairs(part.unit_numbers) for part in parts) + sum(overlap.pairs for overlap in overlaps)


def _repeats(parts: Sequence[Scored], overlaps: Iterable[Overlap]) -> int:
    """The images besides the first of each unit."""
    new = sum(len(set(part.unit_numbers.tolist())) for part in parts) - sum(overlap.groups for overlap in overlaps)
    return sum(len(part.y) for part in parts) - max(0, new)  # copies can join groups, and images can go missing


def _margins(parts: Sequence[Scored]) -> Margins:
    """The right and the wrong answers by their margin."""
    logits, y = _joined(parts)
    first, second = logits.topk(2, dim=1).values.unbind(dim=1)
    is_right = logits.argmax(dim=1) == y
    return Margins(right=in_bins((first - second)[is_right]), wrong=in_bins((first - second)[~is_right]))


def _joined(parts: Sequence[Scored]) -> tuple[torch.Tensor, torch.Tensor]:
    """The logits and the labels."""
    filled = [part for part in parts if len(part.y)] or [Scored(torch.zeros(0, 2), torch.zeros(0))]
    return torch.cat([part.logits for part in filled]).nan_to_num(0), torch.cat([part.y for part in filled])


def _distances(parts: Iterable[Scored]) -> Bins:
    known = [part._distances for part in parts if part._distances is not None]
    return in_bins(torch.cat(known)) if known else {}


def in_bins(values: torch.Tensor) -> Bins:
    """Return the histogram of distances or margins."""
    numbers = (BINS_PER_DOUBLING * values.double().log2()).nan_to_num(-LAST_BIN).floor().clamp(-LAST_BIN, LAST_BIN)
    return dict(sorted(Counter(numbers.long().tolist()).items()))
