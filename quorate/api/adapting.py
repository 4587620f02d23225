"""The steps that `quorate adapt` and `quorate.adapt` share."""

from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from quorate.compute.standard_settings import standard_settings
from quorate.discovery.reading import Choices
from quorate.infra.terminal.formatting import counted
from quorate.schemas.errors import ConfigError
from quorate.use.adapting import check, shares
from quorate.use.adapting.adaptation import Adapted, adapt
from quorate.use.export import adapted_export
from quorate.use.export.bundle import check_target
from quorate.use.open_model import Opened

__all__ = ["adapt_and_export", "check_target", "shares_to_keep", "summary"]


def shares_to_keep(keep_shares: bool, named: Mapping[str, float] | None) -> Mapping[str, float] | None:
    """The argument `keep` for a user's two options. Raises ConfigError."""
    if not isinstance(keep_shares, bool) or not isinstance(named, Mapping | None):
        raise ConfigError("keep_shares takes True or False, and shares a dict", hint="write shares={'rare': 0.05}")
    return named or ({} if keep_shares else None)


@standard_settings()
def adapt_and_export(
    parent: Opened,
    images: Path,
    choices: Choices,
    to: Path,
    on_stage: Callable[[str], None] = lambda _: None,
    *,
    keep: Mapping[str, float] | None = None,
) -> Adapted:
    """Adapt the model, and write it into a new folder. Raises ConfigError, DataError.

    on_stage: is told what begins. keep: as in `adapt`.
    """
    parent.require_scored()
    adapted = adapt(parent, images, choices, on_stage, keep)
    on_stage("writing and checking the adapted model")
    adapted_export.write(adapted, to)
    return adapted


def summary(adapted: Adapted) -> Iterator[str]:
    """Lines on what was done, and how the result compares."""
    step = adapted.step
    classes = len(adapted.model.adapter.facts.classes) - len(step.unlabelled)
    yield f"Adapted {step.parent} to {counted(step.images, 'image')} of {counted(classes, 'class')}."
    if step.check:
        yield check.title(step.check)
        heading = [("", "balanced", "plain")] if step.check.plain_given else []
        for name, *scores in (*heading, *check.rows(step.check)):
            yield f"  {name:<18}" + "".join(f"{score:>{9 if heading else 8}}" for score in scores)
    yield from check.verdict(step)
    if classes > 1:
        yield shares.assumption(step)
        yield from shares.advice(step)
