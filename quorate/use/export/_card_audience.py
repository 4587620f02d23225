"""The paragraph of a model card that says whom a model of a run with inner blocks is for."""

from quorate.schemas.adapter import AdapterFacts

FOR_OWNERS = (
    "**This model is for the owners that trained it.** It also reads inner blocks of the image tower, which learn the "
    "owners' cameras too. A new owner should label a few images and run `quorate adapt`. Without labels it can "
    "use the model for visitors (`--variant visitors`)."
)
FOR_VISITORS = (
    "**This model is for new owners without labels.** It reads only the embedding. The figures below for owners "
    "that trained are those of the main model, which also reads inner blocks. With a few labels, adapt that one."
)


def for_whom(facts: AdapterFacts, *, is_for_visitors: bool, has_held_out: bool = False) -> list[str]:
    """One paragraph, or none if the run has a single model for everybody."""
    held_out = " The figures for held-out owners below are those of the model for visitors." if has_held_out else ""
    if facts.inner_blocks:
        return [FOR_OWNERS + held_out]
    return [FOR_VISITORS + held_out] if is_for_visitors else []
