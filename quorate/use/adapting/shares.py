"""How common each labelled class is: as the user says, as in the labelled images, or as in the model's run."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from numbers import Real

from quorate.infra.terminal import formatting
from quorate.orchestrator.experiment.starting_model import folder_of
from quorate.orchestrator.storage import run_folder
from quorate.schemas.adaptation import Adaptation, ClassShares, ShareSource
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import ConfigError
from quorate.use.labelled.source import model_names
from quorate.use.open_model import Opened

UNEVEN = 2
"""Classes are uneven if one has more than so many times the images of another."""

ROUNDING = 0.02
"""By how much the shares of all classes may miss 1, as three times 0.33 does."""

SOURCES: dict[ShareSource, str] = {
    "images": "the shares in your images",
    "run": "the shares in the original model's run",
    "user": "the shares that you named",
}


def class_shares(parent: Opened, labels: Sequence[str], keep: Mapping[str, float] | None) -> ClassShares | None:
    """The shares of the labelled classes; None if nothing suggests uneven ones. Raises ConfigError.

    labels: the class of each image. keep: None unless the model shall keep the shares; then those that the user names.
    """
    counts: Mapping[str, int] = Counter(sorted(labels))
    source: ShareSource = "images"
    # About as many images of each class were probably picked so, and say nothing of the shares.
    if not _is_uneven(counts.values()) and _is_uneven((in_run := _counts_of_run(parent, counts)).values()):
        counts, source = in_run, "run"
    if keep:
        has_unlabelled = any(name not in counts for name in parent.adapter.facts.classes)
        named = _by_class(keep, list(counts))
        return ClassShares(of=_completed(named, counts, has_unlabelled=has_unlabelled), source="user", kept=True)
    if _is_uneven(counts.values()) or (keep is not None and len(set(counts.values())) > 1):
        return ClassShares(of=_completed({}, counts), source=source, kept=keep is not None)
    return None


def _is_uneven(counts: Collection[int]) -> bool:
    return bool(counts) and max(counts) > UNEVEN * min(counts)


def _counts_of_run(parent: Opened, classes: Collection[str]) -> dict[str, int]:
    """The test images of these classes, if the run's report is on this machine and has some of each."""
    with suppress(ConfigError):
        if folder := folder_of(parent.adapter, parent.file):
            tested = {c.name: c.images for c in run_folder.read_report(folder / run_folder.REPORT).classes}
            if all(map(tested.get, classes)):
                return {name: tested[name] for name in classes}
    return {}


def _by_class(named: Mapping[str, float], classes: Sequence[str]) -> dict[str, float]:
    """The user's shares, with the classes spelled as the model does. Raises ConfigError."""
    spelled, shares = model_names(map(str, named), classes), dict[str, float]()
    for name, share in named.items():
        if (own := spelled.get(str(name))) is None:
            hint = f"name a class that has labelled images: {formatting.listed(classes, 5)}"
            raise ConfigError(f"{name!r} has a share, but no image has that class", hint=hint)
        if not (isinstance(share, Real) and 0 < share < 1):
            raise ConfigError(f"the share of {name!r} is {share!r}, not between 0 and 1", hint="write 0.05 for 5 %")
        if own in shares:
            raise ConfigError(f"the class {own!r} has two shares", hint="name each class once")
        shares[own] = share
    return shares


def _completed(
    named: Mapping[str, float], counts: Mapping[str, int], *, has_unlabelled: bool = False
) -> dict[str, float]:
    """The classes that are not named divide the rest by their counts. Raises ConfigError.

    has_unlabelled: the model has further classes. If all labelled ones are named, the rest belongs to those.
    """
    rest, others = 1 - sum(named.values()), sum(count for name, count in counts.items() if name not in named)
    misses_one = rest < -ROUNDING or (rest > ROUNDING and not has_unlabelled)
    if rest < 1e-9 if others else misses_one:
        hint = "leave a part for the other classes" if others else "make them add up to 1, or leave one class out"
        raise ConfigError(f"the named shares add up to {1 - rest:g}", hint=hint)
    shares = {name: float(named.get(name) or rest * count / others) for name, count in counts.items()}
    return {name: share / sum(shares.values()) for name, share in shares.items()}


def in_words(shares: ClassShares) -> str:
    """Where the shares come from, and the lowest ones."""
    rarest_first = sorted(shares.of.items(), key=lambda item: item[1])
    named = formatting.listed([f"{name} {formatting.share(share)}" for name, share in rarest_first], 4)
    return f"{SOURCES[shares.source]} ({named})"


def assumption(step: Adaptation) -> str:
    """A sentence on how common the adapted model takes the classes to be."""
    if step.shares and step.shares.kept:
        return f"The adapted model keeps {_which(step, step.shares)}, so it names a rare class only on strong evidence."
    return "The adapted model treats all labelled classes as equally common."


def advice(step: Adaptation) -> Iterator[str]:
    """How to keep the shares, if the model does not."""
    if step.shares is None:
        yield advise("If a class is rare, adapt again with its share: {}.", Flag("share", {"CLASS": 0.05}))
    elif not step.shares.kept:
        yield advise("To keep {}, adapt again with {}.", _which(step, step.shares), Flag("keep-shares"))
        yield advise("To name other shares, use {}.", Flag("share", {"CLASS": 0.05}))


def _which(step: Adaptation, shares: ClassShares) -> str:
    """The verdict of a comparison has named the shares already."""
    return SOURCES[shares.source] if step.check else in_words(shares)
