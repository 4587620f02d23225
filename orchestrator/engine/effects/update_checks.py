"""The checks that an update must pass before it may count. A rejection is returned and recorded, never raised.

Cheap checks come first: size before reading, hash before parsing, names and shapes before numbers. `admission` has
the reasons that depend on the run: too stale, counted already, moved to another group, implausible for the method.
"""

from collections.abc import Iterable, Mapping

import torch

from quorate.compute.tensors import Tensors, is_finite, norm, size
from quorate.infra.object_store.blobs import BlobStore
from quorate.learning.pipeline import Codec, open_update
from quorate.learning.training import one_thread
from quorate.orchestrator.storage import keys, personal_models
from quorate.schemas.causes import Rejection
from quorate.schemas.errors import BlobCorrupt, BlobMissing, CodecError
from quorate.schemas.messages import OWN, BlobRef, ClientResult, Description, Rejected, Split
from quorate.schemas.run_records import OpenTask
from quorate.schemas.scores.headline import VALIDATION_SCORES
from quorate.schemas.scores.ranking import AUC, AUC_VARIANCE, ZERO_SHOT_AUC
from quorate.schemas.zero_shot_share import ACCURACIES

REASONS: dict[type[Exception], Rejection] = {BlobMissing: "absent", BlobCorrupt: "corrupt", CodecError: "unreadable"}

MIN_WEIGHT = 1e-12
MAX_WEIGHT = 1e12
"""Weights are numbers of images or the like. Two of 1e308 would make the mean of all updates nan."""

ROUNDING = 1 + 1e-6
"""An update that was scaled to exactly the greatest norm must not be rejected because float32 rounds it."""


@one_thread()
def admit(
    result: ClientResult,
    task: OpenTask,
    run: str,
    *,
    form: Tensors,
    blobs: BlobStore,
    codec: Codec,
    max_norm: float | None = None,
    dtype: torch.dtype = torch.float32,
) -> Tensors | Rejected:
    """The decoded tensors of an update, or why they do not count.

    form: tensors that the update must match in names and shapes, for most methods those of the model.
    max_norm: the greatest L2 norm that counts.
    Raises BlobError if the store does not answer.
    """
    refused = mismatch_with_task(result, task, run)
    if refused is not None or result.update is None:
        return refused or Rejected(reason="no update")
    if result.update.size > largest(form):
        return Rejected(reason="too large", detail=f"{result.update.size} bytes, at most {largest(form)}")
    try:
        tensors, _ = open_update(blobs.get(result.update), codec, sum(t.numel() for t in form.values()))
    except (BlobMissing, BlobCorrupt, CodecError) as e:
        return Rejected(reason=REASONS[type(e)], detail=e.message)
    return form_mismatch(tensors, form, dtype) or above_max_norm(tensors, max_norm) or tensors


def mismatch_with_task(result: ClientResult, task: OpenTask, run: str) -> Rejected | None:
    """Why a result does not match its task and the grants in it, or None."""
    blob = result.update
    private = result.private
    if result.client not in task.clients:
        return Rejected(reason="other client", detail=f"{result.client} was not asked")
    if blob is None or not keys.is_upload(blob, run, "updates", task, result.client):
        return Rejected(reason="no update", detail="nothing under a key that was granted")
    if private is not None and not _granted(private, result.client, task, run):
        return Rejected(reason="private state", detail="not under a key that was granted")
    if not MIN_WEIGHT <= result.weight <= MAX_WEIGHT:
        return Rejected(reason="weight", detail=f"{result.weight} is not between {MIN_WEIGHT:g} and {MAX_WEIGHT:g}")
    return None


def implausible(result: ClientResult) -> str:
    """Why the scores of an evaluation cannot be true; empty if they can."""
    shares = ("accuracy", "zero_shot", "tail", "tail_zero_shot", AUC, AUC_VARIANCE, ZERO_SHOT_AUC)
    names = (*shares, *VALIDATION_SCORES.values(), *ACCURACIES)
    wrong = [name for name in names if not 0 <= result.metrics.get(name, 0) <= 1]
    if wrong:
        return f"{wrong[0]} is not between 0 and 1"
    images = {p.total for p in (result.predictions, result.zero_shot_predictions, result.personal_predictions) if p}
    return "the predictions are not one for each test image" if images - {result.metrics.get("examples")} else ""


def _impossible_doubt(
    result: ClientResult, task: OpenTask, descriptions: Iterable[Description], *, by_test: bool = False
) -> str:
    """Why the sums that calibrate and certify a model cannot be true, if so. by_test: test images may calibrate."""
    if result.margins and result.margins.answered() != result.metrics.get("examples"):
        return "the margins are not one for each test image"
    if (sums := result.doubt) is None:
        return ""
    of_site = [d.clients for d in descriptions if d.site == task.site]
    described = [clients[c] for clients in of_site for c in task.clients if c in clients]
    folds = sums.folds or sums.validation
    counted = max(sums.validation.images, folds.images, sums.certifying.answered(), sum(sums.distances.values()))
    most = 2 * _calibrating(described, by_test)  # a site that cannot record its split may find new images
    if counted > most:
        return "the sums are of more validation images than the owners have"
    pairs = max(sums.validation.grouped_pairs, folds.grouped_pairs)
    if pairs and pairs > 2 * counted * sum(_calibrating(clients.values(), by_test) for clients in of_site):
        return "the sums are of more pairs of validation images than the owners have"
    return ""


def _calibrating(splits: Iterable[Split], by_test: bool) -> int:
    """The most images of some clients that can calibrate the model."""
    return sum(split.val + split.cross_validated + (split.test if by_test else 0) for split in splits)


def unusable_personal_model(result: ClientResult, task: OpenTask, run: str) -> str:
    """Why the personal model of an evaluation must not be read; empty if it may, or if there is none."""
    if result.private and not _granted(result.private, result.client, task, run):
        return "the personal model is not under a key that was granted"
    return "the personal model is too large" if result.private and result.private.size > personal_models.LARGEST else ""


def largest(form: Tensors) -> int:
    """Most bytes that an update may have: twice its tensors, and room for names and metadata."""
    return 2 * size(form) + 65_536 + 1_024 * len(form)


def form_mismatch(
    tensors: Tensors, form: Mapping[str, torch.Tensor], dtype: torch.dtype = torch.float32
) -> Rejected | None:
    """Why these tensors cannot be added to others of that form, or None."""
    if set(tensors) != set(form):
        different = sorted(set(tensors) ^ set(form))
        return Rejected(reason="names", detail=f"differ in {', '.join(different[:3])}")
    for name, t in tensors.items():
        if t.shape != form[name].shape:
            return Rejected(reason="shapes", detail=f"{name}: {list(t.shape)} for {list(form[name].shape)}")
    for name, t in tensors.items():
        if t.dtype != dtype:
            return Rejected(reason="dtypes", detail=f"{name}: {t.dtype}")
        if not is_finite(t):
            return Rejected(reason="not finite", detail=name)
    return None


def above_max_norm(tensors: Tensors, max_norm: float | None) -> Rejected | None:
    """A rejection if the L2 norm of all tensors together is greater than allowed, or None."""
    if max_norm is None or (length := norm(tensors)) <= max_norm * ROUNDING:
        return None
    return Rejected(reason="norm", detail=f"{length:.6g}, at most {max_norm:g}")


def _granted(private: BlobRef, client: str, task: OpenTask, run: str) -> bool:
    if task.site:
        return private.key == f"{OWN}{private.sha256}"
    if task.stacked:
        return False
    return keys.is_upload(private, run, "private" if task.kind == "train" else "personal", task, client)
