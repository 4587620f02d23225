"""The section of a model card that says what the exported model can notice, and what it promises."""

from collections.abc import Iterator

from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.scores._doubt import CERTAINTY, Doubt

HAS_FLAG = (
    "It flags an image as `unfamiliar` if it is unlike the training images. It does not notice every such image, and "
    "flags few of a class that it lacks but that looks like its own. For this the adapter holds a coarsely rounded "
    "mean of the training features and their main directions."
)
NO_FLAG = (
    "It has no flag for unfamiliar images. It answers for any image, also a blank one, and often with a high "
    "probability."
)
IN_FLOAT32 = (
    "`load.py` and ONNX compute in float32. Where Quorate encodes images in int8 or bf16, it gives another answer for "
    "a few images near the border between two classes."
)
ONLY_AT_HOME = (
    "All figures of this card hold for images like those of the owners that trained. For a new owner, a new camera "
    "or another mix of classes, measure again: `quorate evaluate MODEL IMAGES`."
)


def section(
    facts: AdapterFacts, rate_of_run: float | None = None, *, by_test: bool = False, is_of_site: bool = False,
    has_own_temperature: bool = False,
) -> Iterator[str]:  # fmt: skip
    """Nothing for a model without classes.

    rate_of_run: the error rate that the sections above are about. is_of_site: the model is a site's own copy, which
    only that site's images have certified. by_test: the run had no validation images.
    has_own_temperature: it is a personal model, and its owner has fitted one.
    """
    if not facts.classes:
        return
    doubt = facts.doubt or Doubt()
    flag = NO_FLAG if doubt.unfamiliar_from is None else HAS_FLAG
    owners = "this site's owners" if is_of_site else "all owners"
    points = [_probabilities(facts, by_test, has_own_temperature), flag, _promise(doubt, owners)]
    if facts.backbone.params.get("precision") in ("auto", "int8"):
        points.append(IN_FLOAT32)
    yield "## Limits of this model"
    yield "\n".join(f"- {point}" for point in points)
    if rate_of_run and rate_of_run != doubt.error_rate:
        yield f"The error rate of {100 * rate_of_run:g} % above and its figures belong to the run, not to this export."
    yield ONLY_AT_HOME


def _probabilities(facts: AdapterFacts, by_test: bool, has_own_temperature: bool) -> str:
    if has_own_temperature:
        return "Its probabilities are calibrated on its owner's images. No figure of this card measures how well."
    if facts.doubt is None or not facts.doubt.calibrating:
        return "Its probabilities are not calibrated."
    temperature = f"with the temperature {facts.doubt.temperature:g}"
    if by_test:
        return f"Its probabilities are calibrated on the test images, {temperature}. No other images have checked that."
    return f"Its probabilities are calibrated on validation images or folds, {temperature}."


def _promise(doubt: Doubt, owners: str) -> str:
    if doubt.error_rate is None:
        return "It promises no error rate, and is never `unsure`."
    if doubt.why_no_promise:
        return f"It is `unsure` of every image: {doubt.why_no_promise}."
    if doubt.left_out:
        owners += f" except {doubt.left_out:,} that sent no counts"
    return (
        f"It is `unsure` where it cannot keep an error rate of {100 * doubt.error_rate:g} %. That rate holds with "
        f"{100 * CERTAINTY:g} % certainty for the images of {owners}, taken together. It rests on "
        f"{doubt.certifying:,} images that did not choose the model, one of each patient or other group, so "
        "all groups weigh the same. It need not hold for each owner or each class."
    )
