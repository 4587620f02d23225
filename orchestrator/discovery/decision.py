"""Decides on a reading: takes the likeliest unless its result is doubtful, prefers another, or asks.

An option is offered only after it was tried out in the same way in which `quorate init` would follow it.
"""

import re
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path

from quorate.orchestrator.discovery.columns import label_rank
from quorate.orchestrator.discovery.cures import Lead, cures, insisting
from quorate.orchestrator.discovery.options import Option, Question
from quorate.orchestrator.discovery.reading import Choices, Reading
from quorate.orchestrator.discovery.search import MOST_OTHERS, search
from quorate.orchestrator.discovery.tables import _tables_among
from quorate.orchestrator.discovery.trial import Trial, try_reading
from quorate.orchestrator.formatting import counted, listed
from quorate.schemas.errors import ConfigError, DataError
from quorate.workers.data._opened_once import remembering_files
from quorate.workers.data.file_tree import list_files
from quorate.workers.data.table_columns import TARGETS

WINDOWS = "cp1252"

MOST_TRIALS, MOST_ANSWERS, FEW_NAMES = 20, 6, 4
"""Options that are tried out, options that a question shows, and names in the description of each."""


@dataclass(frozen=True)
class Offer:
    """An option that works, and its result. is_guess: only the user can know whether it is meant."""

    option: Option
    trial: Trial
    is_guess: bool = False

    @property
    def classes(self) -> set[str]:
        """The classes that it gives."""
        return set(self.trial.images.classes)

    def gives(self) -> str:
        """A few words on its result."""
        images = self.trial.images
        owners = sorted(set(images.clients or images.domains) - set(images.splits))
        facts = [counted(len(images), "image")]
        facts += [f"classes {listed(images.classes, FEW_NAMES)}"] if images.classes else []
        facts += [f"owners {listed(owners, FEW_NAMES)}"] if len(owners) > 1 else []
        return "; ".join(facts)


@dataclass(frozen=True)
class Decision:
    """The reading to write down, and others that work."""

    trial: Trial
    others: Sequence[Offer]


def decide(source: Path, choices: Choices, cache: Path, *, is_site: bool = False) -> Decision:
    """How to read a folder or a table. Raises Question, DataError, ConfigError."""
    with remembering_files():
        try:
            return _Decider(source, choices, cache, is_site).decide()
        except DataError as e:
            if "`encoding: cp1252`" in e.hint and not choices.encoding:
                return _in_old_encoding(e, _Decider(source, replace(choices, encoding=WINDOWS), cache, is_site))
            e.hint = re.sub(r"(?:set )?`encoding: ([\w-]+)`", r"--encoding \1", e.hint)
            _name_tables(e, source, choices)
            raise


@dataclass(frozen=True)
class _Decider:
    source: Path
    choices: Choices
    cache: Path
    is_site: bool

    def decide(self) -> Decision:
        try:
            best, *others = search(self.source, self.choices, self.cache)
        except Question as question:
            return self._answered(question)
        leads = [Lead(Option.of(reading.option)) for reading in others]
        try:
            first = try_reading(best, self.choices, self.cache, is_site=self.is_site)
        except DataError as e:
            return self._instead_of(best, e, leads)
        if self._is_chosen:
            return Decision(first, [])
        if first.is_doubtful:
            return self._with_doubts(first, leads)
        labels = [Lead(Option(columns={"label": name})) for name in best.other_columns if label_rank(name)]
        leads = [*labels[:MOST_OTHERS], *leads[:MOST_OTHERS], *self._cures(first, Option())]
        offers = _different(self._explore(leads, is_thorough=False), first)
        return Decision(first, [offer for offer in offers if not offer.trial.is_doubtful])

    @property
    def _is_chosen(self) -> bool:
        """Whether the user has said where the classes are. Doubts are then only warnings."""
        return any("{class}" in text for text in self.choices.layout) or bool(self.choices.columns.keys() & TARGETS)

    def _with_doubts(self, first: Trial, leads: Sequence[Lead]) -> Decision:
        """Prefer another reading, or ask. Without anything to choose, doubts that may be unfounded are warnings."""
        doubts = [doubt for doubt in first.doubts if doubt.is_grave]
        leads = [] if all(doubt.renames for doubt in doubts) else leads  # only the spelling is in doubt
        offers = _different(self._explore([*self._cures(first, Option()), *leads]), first)
        sound = [offer for offer in offers if _is_better(offer.trial, first)]
        insist = insisting(first.reading)
        original = self._explore([Lead(insist, is_guess=True)]) if insist else []
        if best := _preferred(first, sound):
            note = f"the first guess was not kept, because {_without_advice(doubts[0].text)}"
            return _preferring(best, note, [*(offer for offer in sound if not offer.trial.doubts), *original])
        is_hopeless = any(doubt.kind in ("measurements", "untested") for doubt in doubts)
        may_be_meant = all(doubt.kind in ("rare", "drops", "copies", "stray") for doubt in doubts)
        if not original or (may_be_meant and not sound):  # there is nothing to choose
            return Decision(first, offers)
        answers = [(offer.option, offer.gives()) for offer in sound[:MOST_ANSWERS]]
        answers += [(offer.option, f"in spite of this: {offer.gives()}") for offer in original if not is_hopeless]
        texts = [doubt.text for doubt in doubts]
        if not answers:
            raise DataError(f"{self.source}: {texts[0]}", hint=f"to go on all the same, add {original[0].option}")
        raise Question(f"{self.source}: {_without_advice(texts[0])}", answers, doubts=texts)

    def _answered(self, question: Question) -> Decision:
        """Ask with those answers that work. If only one does, it needs no question."""
        offers = self._explore(Lead(option, question.is_open) for option, _ in question.answers)
        if len(offers) == 1 and not (offers[0].is_guess or offers[0].trial.is_doubtful):
            return _preferring(offers[0], f"read with {offers[0].option}, because nothing else works", [])
        if not offers:
            raise self._why_not(question)
        known = {str(option): gives for option, gives in question.answers}
        sound = [offer for offer in offers if not offer.trial.is_doubtful] or offers
        answers = [(offer.option, known.get(str(offer.option), offer.gives())) for offer in sound[:MOST_ANSWERS]]
        raise Question(question.message + self._not_offered(question, offers), answers) from None

    def _not_offered(self, question: Question, offers: Sequence[Offer]) -> str:
        """Why the first column that is missing from the offers does not work, because the user may well mean it."""
        for option, gives in question.answers:
            if not any(option.columns.items() <= offer.option.columns.items() for offer in offers):
                error = self._why_not(Question(question.message, [(option, gives)]))
                return f" {option} does not work: {error.message.splitlines()[0]}"
        return ""

    def _why_not(self, question: Question) -> DataError:
        """The error that the first answer leads to."""
        try:
            self._attempt(question.answers[0][0], has_search=False)
        except Question as inner:
            return DataError(inner.message, hint="none of its columns gives two classes with images that can be read")
        except DataError as e:
            return e
        return question

    def _instead_of(self, best: Reading, error: DataError, leads: Sequence[Lead]) -> Decision:
        """Another reading with the same classes, if the likeliest fails. Raises that error, with what would work."""
        offers = [offer for offer in self._explore(leads) if not offer.trial.is_doubtful]
        if same := [offer for offer in offers if offer.classes == best.classes.keys() and not offer.is_guess]:
            what = "a table is not used" if best.name == "csv" else "the first guess was not kept"
            return _preferring(same[0], f"warning: {what}: {error}", offers)
        if not offers or best.name == "csv":
            raise error
        answers = [(offer.option, offer.gives()) for offer in offers[:MOST_ANSWERS]]
        raise Question(error.message, answers, doubts=[error.message]) from None

    def _explore(self, leads: Iterable[Lead], *, is_thorough: bool = True) -> list[Offer]:
        """The options that work. is_thorough: also search their groups, and try what may cure their doubts."""
        waiting, tried, offers = deque(leads), set[str](), []
        while waiting and len(tried) < MOST_TRIALS:
            lead = waiting.popleft()
            if str(option := self._for_site(lead.option)) in tried:
                continue
            tried.add(str(option))
            try:
                trial = self._attempt(option, has_search=is_thorough and not lead.is_guess)
            except Question as q:
                answers = q.answers if is_thorough else q.answers[:1]
                waiting += [Lead(option.then(answer), lead.is_guess or q.is_open) for answer, _ in answers]
            except (DataError, ConfigError):
                continue
            else:
                offers.append(Offer(option, trial, lead.is_guess))
                if is_thorough and not lead.is_guess and trial.is_doubtful:
                    waiting += self._cures(trial, option)
        return offers

    def _attempt(self, option: Option, *, has_search: bool) -> Trial:
        choices = option.added_to(self.choices)
        reading = search(option.table or self.source, choices, self.cache)[0]
        return try_reading(reading, choices, self.cache, is_site=self.is_site, has_search=has_search)

    def _cures(self, trial: Trial, option: Option) -> Iterator[Lead]:
        return (replace(lead, option=option.then(lead.option)) for lead in cures(trial))

    def _for_site(self, option: Option) -> Option:
        """The names of a site's clients leave it, so it is offered domains."""
        layout = tuple(text.replace("{owner}", "{domain}") for text in option.layout)
        return replace(option, layout=layout) if self.is_site else option


def _in_old_encoding(error: DataError, decider: _Decider) -> Decision:
    """Read a table that is not UTF-8, if its encoding changes no name. Raises that error with the option otherwise."""
    encoding = Option(encoding=WINDOWS)
    try:
        decision = decider.decide()
    except Question as q:
        answers = [(encoding.then(option), gives) for option, gives in q.answers]
        raise Question(q.message, answers, doubts=q.doubts) from None
    except DataError:
        raise DataError(error.message, hint="save it as UTF-8, or name its encoding with --encoding") from None
    trial, images = decision.trial, decision.trial.images
    names = {*images.classes, *images.clients, *images.domains, *map(str, images.skipped), *chain(*images.texts)}
    if not all(map(str.isascii, names)):
        gives = f"if it is from Windows in Western Europe: {Offer(encoding, trial).gives()}"
        raise Question(error.message, [(encoding, gives)]) from None
    others = [replace(offer, option=encoding.then(offer.option)) for offer in decision.others]
    return _preferring(
        Offer(encoding, trial), f"the table is not UTF-8; no name depends on that, so it is read as {WINDOWS}", others
    )


def _is_better(trial: Trial, first: Trial) -> bool:
    """Whether a reading has no grave doubt, and not a milder form of one that the first has."""
    kinds = {doubt.kind for doubt in first.doubts if doubt.is_grave}
    if "numbering" in kinds and trial.images.classes == first.images.classes and _labels(trial) == _labels(first):
        return False  # without the owners, the doubt is only hidden
    return not any(doubt.is_grave or doubt.kind in kinds for doubt in trial.doubts)


def _labels(trial: Trial) -> dict[Path, str]:
    images = trial.images
    return {path: images.classes[i] for path, i in zip(images.paths, images.labels.tolist(), strict=True)}


def _preferred(first: Trial, sound: Sequence[Offer]) -> Offer | None:
    """A reading that keeps the classes. If these cannot be right, the classes on which all likely readings agree."""
    likely = [offer for offer in sound if not (offer.is_guess or offer.trial.doubts)]
    classes = set(first.images.classes).difference(*(doubt.strays for doubt in first.doubts))
    if keeping := [offer for offer in likely if offer.classes >= classes]:
        return keeping[0]
    wrong = {"storage", "copies", "measurements", *(["rare"] if first.reading.name == "csv" else [])}
    are_wrong = any(doubt.role == "classes" and doubt.kind in wrong for doubt in first.doubts)
    return likely[0] if are_wrong and len({frozenset(offer.classes) for offer in likely}) == 1 else None


def _preferring(best: Offer, note: str, offers: Sequence[Offer]) -> Decision:
    trial = replace(best.trial, reading=best.trial.reading.changed({}, note))
    return Decision(trial, [offer for offer in offers if offer is not best][: MOST_OTHERS + 1])


def _different(offers: Sequence[Offer], first: Trial) -> list[Offer]:
    """Without those that give the same as the first reading, or as an earlier offer."""

    def result(trial: Trial) -> int:
        images = trial.images
        owners = images.clients or images.domains
        return hash((tuple(images.paths), images.classes, images.labels.tobytes(), len(set(owners)) > 1 and owners))

    found = {result(offer.trial): offer for offer in reversed(offers)}
    return [offer for key, offer in reversed(found.items()) if key != result(first)]


def _without_advice(text: str) -> str:
    return re.sub(r" \([^()]*\)$", "", text)


def _name_tables(error: DataError, source: Path, choices: Choices) -> None:
    """Add the tables of a folder to a refusal that names none, because the labels may be in one of them."""
    with suppress(DataError):
        tables = _tables_among(list_files(source, choices.exclude)) if source.is_dir() else []
        tables = [path for path in tables if not path.lower().endswith(".txt")]
        if tables and not any(Path(path).name in str(error) for path in tables):
            seen = f"; tables that were seen but not used: {listed(tables, FEW_NAMES)}"
            error.message += seen
            if isinstance(error, Question) and error.doubts:
                error.doubts = [*error.doubts, seen.removeprefix("; ")]
