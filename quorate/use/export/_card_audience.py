"""The paragraph of a model card that says whom a model is for, if its run has another one for new owners."""

from quorate.schemas.adapter import AdapterFacts

INNER_BLOCKS = " It also reads inner blocks of the image tower, which learn the owners' cameras too."
FOR_OWNERS = (
    "**This model is for the owners that trained it.**{inner_blocks} A new owner should label a few images and run "
    "`quorate adapt`. Without labels it can use the model for visitors (`--variant visitors`)."
)
FOR_ALL = (
    "**In this run, the model for visitors is the main model,** without calibration or flags. A new owner may get a "
    "far lower accuracy, and should label a few images and run `quorate adapt`."
)
FOR_VISITORS = (
    "**This model is for new owners without labels.**{embedding}{zero_shot} The figures below for owners that trained "
    "are those of the main model, unless they name this one. With a few labels, adapt that one."
)


def for_whom(facts: AdapterFacts, *, is_for_visitors: bool, has_held_out: bool = False) -> list[str]:
    """One paragraph, or none if the run has a single model for everybody."""
    held_out = " The figures for held-out owners below are those of the model for visitors." if has_held_out else ""
    if facts.visitors_get and not facts.client:
        return [FOR_ALL]
    if is_for_visitors:
        embedding = "" if facts.inner_blocks else " It reads only the embedding."
        zero_shot = (
            f" Zero-shot has a share of {facts.zero_shot_share:g} in its logits." if facts.zero_shot_share else ""
        )
        return [FOR_VISITORS.format(embedding=embedding, zero_shot=zero_shot) + held_out]
    if (facts.inner_blocks and facts.classes and not facts.standardised) or facts.has_visitors:
        return [FOR_OWNERS.format(inner_blocks=INNER_BLOCKS if facts.inner_blocks else "") + held_out]
    return []
