"""The three kinds of unknown labels, what a user may say that they mean, and the notes that count them."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Annotated, Any, Literal, cast, get_args

from pydantic import BeforeValidator

from quorate.data.findings import Finding, note
from quorate.schemas.advice import Flag, advise
from quorate.schemas.validation_errors import shorten

Kind = Literal["empty", "uncertain", "no_column"]
"""Why a label is unknown: its cell is empty, its cell is -1, or the table has no column for it."""

Meaning = Literal["absent", "present", "unknown"]
Meanings = Mapping[Kind, Meaning]

State = Literal["present", "absent", "unticked"] | Kind
"""What a table says about one label of one image. unticked: an empty cell that means absent."""

Counts = Counter[tuple[str, State]]
"""The number of images for each label and state."""

KINDS: tuple[Kind, ...] = get_args(Kind)
IN_WORDS: dict[Kind, str] = {"empty": "empty", "uncertain": "uncertain (-1)", "no_column": "without a column"}

MOST_NAMED = 5
"""Labels that a note names."""


def parse_meanings(value: Any) -> dict[Kind, Meaning]:
    """The meanings in a mapping, or one word for all kinds. Raises ValueError."""
    given = value if isinstance(value, Mapping) else dict.fromkeys(KINDS if value is not None else (), value)
    for kind, meaning in given.items():
        if kind not in KINDS:
            raise ValueError(f"{shorten(str(kind))!r} is no kind of unknown label: write empty, uncertain or no_column")
        if meaning not in get_args(Meaning):
            raise ValueError(
                f"an unknown label cannot mean {shorten(str(meaning))!r}: write absent, present or unknown"
            )
    return {kind: cast("Meaning", given[kind]) for kind in KINDS if kind in given}


def short_form(meanings: Meanings) -> Meaning | dict[Kind, Meaning]:
    """One word if all kinds have the same meaning, and else the mapping."""
    first, *others = map(meanings.get, KINDS)
    return first if first and set(others) == {first} else dict(meanings)


UnknownLabels = Annotated[dict[Kind, Meaning], BeforeValidator(parse_meanings)]
"""The parameter `unknown_labels` of a data set."""


def meaning_of(state: State, meanings: Meanings) -> Meaning:
    """How a label in this state counts."""
    if (state := _as_told(state, meanings)) in KINDS:
        return meanings.get(state, "unknown")
    return "present" if state == "present" else "absent"


def _as_told(state: State, meanings: Meanings) -> State:
    """If the user says that empty cells are unknown, that also holds among ticks."""
    return "empty" if state == "unticked" and meanings.get("empty") == "unknown" else state


def unknown_findings(counts: Counts, meanings: Meanings) -> Iterator[Finding]:
    """Notes on the labels that the data leave open, and a warning for those that no image is known to lack."""
    by_meaning = defaultdict[Meaning, Counts](Counter)
    for (label, state), count in counts.items():
        by_meaning[meaning_of(state, meanings)][label, _as_told(state, meanings)] += count
    if by_meaning["unknown"]:
        yield from _still_unknown(by_meaning["unknown"], counts.total())
    for meaning in ("absent", "present"):
        if kinds := _by_kind(by_meaning[meaning]):
            yield note("given meanings", f"unknown labels that count as {meaning}: {_in_words(kinds)}")
    if ticked := sorted(label for label, state in by_meaning["absent"] if state == "unticked"):
        text = f"an empty cell means absent where a column or an owner has no zeros: {_some(ticked)}"
        fix = "if not, set `unknown_labels: {empty: unknown}` in data.params"
        yield Finding("ticks", text, fix, "if not, add " + Flag("unknown", {"empty": "unknown"}), level="note")
    labels = {meaning: _by_label(own).keys() for meaning, own in by_meaning.items()}
    if one_sided := sorted((labels["present"] & labels["unknown"]) - labels["absent"]):
        kinds = _by_kind(Counter({key: n for key, n in by_meaning["unknown"].items() if key[0] in one_sided}))
        yield Finding("never absent", f"no image is known to lack {_some(one_sided)}", *_advice(kinds))


def _still_unknown(unknown: Counts, total: int) -> Iterator[Finding]:
    kinds = _by_kind(unknown)
    text = f"{unknown.total():,} of {total:,} labels are unknown, and count neither in training nor in scores"
    yield Finding("unknown labels", f"{text}: {_in_words(kinds)}", *_advice(kinds), level="note")
    labels = [f"{label} ({count:,})" for label, count in _by_label(unknown).most_common()]
    yield note("unknown by label", f"unknown by label: {_some(labels)}")


def _advice(kinds: Counter[Kind]) -> tuple[str, str]:
    """How to give the commonest kind a meaning: in an experiment, and with an option."""
    kind = max(kinds, key=kinds.__getitem__)
    return (
        f"to count them, set `unknown_labels: {{{kind}: absent}}` or present in data.params",
        advise("to count them, add {}, or the same with present", Flag("unknown", {kind: "absent"})),
    )


def _by_kind(counts: Counts) -> Counter[Kind]:
    return +Counter({kind: sum(count for (_, state), count in counts.items() if state == kind) for kind in KINDS})


def _by_label(counts: Counts) -> Counter[str]:
    found = Counter[str]()
    for (label, _), count in sorted(counts.items()):
        found[label] += count
    return found


def _in_words(kinds: Counter[Kind]) -> str:
    return ", ".join(f"{count:,} {IN_WORDS[kind]}" for kind, count in kinds.items())


def _some(names: Sequence[str]) -> str:
    rest = len(names) - MOST_NAMED
    return f"{', '.join(names[:MOST_NAMED])} and {rest:,} more" if rest > 1 else ", ".join(names)
