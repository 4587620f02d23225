"""The section of a report on where its figures hold, and on what an exported model notices and promises."""

from collections.abc import Iterator

from quorate.reports.document import Section
from quorate.reports.exported import Exported
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.method_profile import profile_of
from quorate.schemas.scores._doubt import CERTAINTY, Doubt

_ONLY_AT_HOME = (
    "All figures hold only for images like those that were tested. For a new owner, a new camera or another mix of "
    "images, evaluate the model again."
)
_INTERVALS = "Intervals cover the random choice of the test images, but not other owners or another training."
_ANY_IMAGE = "The model answers for any image, even a blank one, and often with a high probability."
_HAS_FLAG = (
    "It flags an image as unfamiliar if it is unlike the training images, but misses some, and most of a class that "
    "looks like its own. For this it holds a coarsely rounded mean of the training features and their main directions."
)
IN_FLOAT32 = (
    "load.py and ONNX compute in float32, so a few images near the border between two classes get another answer than "
    "from Quorate in int8 or bf16."
)


def section(evaluations: Evaluations, export: Exported | None, *, is_of_site: bool) -> Section:
    """Return it. is_of_site: the model is a site's own copy, which only that site's images have certified."""
    said = [_ONLY_AT_HOME, _INTERVALS]
    if export and export.facts.classes:
        said += [_ANY_IMAGE, *_of_export(export, evaluations, "this site's owners" if is_of_site else "all owners")]
    elif evaluations.objective != "captions" and not export:
        said.append(_ANY_IMAGE)
    return Section("limits", "Limits", said, role="background")


def _of_export(export: Exported, evaluations: Evaluations, owners: str) -> Iterator[str]:
    doubt = export.facts.doubt or Doubt()
    yield _probabilities(export, doubt, evaluations)
    yield "It has no flag for unfamiliar images." if doubt.unfamiliar_from is None else _HAS_FLAG
    yield _promise(doubt, owners)
    if (rate := evaluations.spec.get("error_rate")) and rate != doubt.error_rate:
        yield f"The error rate of {100 * rate:g} % above and its figures belong to the run, not to this export."
    if export.facts.backbone.params.get("precision") in ("auto", "int8"):
        yield IN_FLOAT32


def _probabilities(export: Exported, doubt: Doubt, evaluations: Evaluations) -> str:
    if export.has_own_temperature:
        return "Its probabilities are calibrated on its owner's images. No figure here measures how well."
    if not doubt.calibrating:
        return "Its probabilities are not calibrated."
    temperature = f"with the temperature {doubt.temperature:g}"
    may_lack_validation = evaluations.spec.get("test_share") or profile_of(evaluations.method).test_share
    if may_lack_validation and not any(split.get("val") for split in evaluations.clients.values()):
        return f"Its probabilities are calibrated on the test images, {temperature}. No other images have checked that."
    return f"Its probabilities are calibrated on validation images or folds, {temperature}."


def _promise(doubt: Doubt, owners: str) -> str:
    if doubt.error_rate is None:
        return "It promises no error rate, and is never unsure."
    if doubt.why_no_promise:
        return f"It is unsure of every image: {doubt.why_no_promise}."
    if doubt.left_out:
        owners += f" except {doubt.left_out:,} that sent no counts"
    return (
        f"It is unsure where it cannot keep an error rate of {100 * doubt.error_rate:g} %. That rate holds with "
        f"{100 * CERTAINTY:g} % certainty for the images of {owners}, taken together. It rests on "
        f"{doubt.certifying:,} images that did not choose the model, one of each patient or other group, so "
        "all groups weigh the same. It need not hold for each owner or each class."
    )
