"""What follows from the events of a log: the rows now and at any earlier time, and the batches. It knows no file."""

from collections import defaultdict
from collections.abc import Collection
from typing import NamedTuple

from quorate.use.labelling.events import Assignment, Entry, Event, Picture, Row


class Step(NamedTuple):
    """An answer that can be undone. keys: of the rows that it has changed. batch: in which it was given."""

    id: str
    keys: tuple[int, ...]
    batch: Assignment


class Claim(NamedTuple):
    """The last batch of a labeller. waiting: the hashes of its images and turns that have had no answer."""

    batch: Assignment
    time_s: int
    waiting: set[str]


class History:
    """Events have numbers from 0. Labels are returned with today's names.

    revision: the id of the last event that has changed a row. has_answers: else the table is still only the user's.
    keys: of the row that last had a path and a hash. handed_out: each image of a batch, with the batch's file.
    """

    def __init__(self) -> None:
        self.rows: dict[int, Row] = {}
        self.numbers: dict[str, int] = {}
        self.revision = ""
        self.has_answers = False
        self.next_key = 0
        self.keys: dict[tuple[str, str], int] = {}
        self.claims: dict[str, Claim] = {}
        self.steps = defaultdict[str, list[Step]](list)
        self.handed_out: list[tuple[Picture, str]] = []
        self._states = defaultdict[int, list[tuple[int, Event]]](list)
        self._renames: list[tuple[int, dict[str, str]]] = []
        self._asked_again: dict[int, int] = {}
        self._digests: set[str] = set()
        self._count = 0

    def add(self, event: Event) -> Collection[int]:
        """Apply the next event, and return the keys of the rows that it has changed."""
        number = self.numbers[event.id] = self._count
        self._count += 1
        if event.batch:
            self._add_batch(number, event, event.batch)
            return ()
        self.revision = event.id
        self.has_answers |= event.kind not in ("edit", "move") or any(r.entry.selection for r in event.rows.values())
        if event.names:
            return self._rename(number, event.names)
        self._add_rows(number, event)
        self._add_step(number, event)
        return event.rows.keys()

    def row_at(self, key: int, number: int) -> Row | None:
        """Return a row as it was after an event; None if it came later."""
        state = next((own for own in reversed(self._states[key]) if own[0] <= number), None)
        return self._row(key, *state) if state else None

    def entry_at(self, key: int, number: int) -> Entry:
        """Return the entry of a row after an event."""
        return row.entry if (row := self.row_at(key, number)) else Entry()

    def before(self, step: Step) -> dict[int, Row]:
        """Return the rows without an answer. Those that it has changed besides its own stay if they were edited."""
        number = self.numbers[step.id]
        keys = [key for key in step.keys if key == step.keys[0] or self.rows[key].entry == self.entry_at(key, number)]
        return {key: self.rows[key]._replace(entry=self.entry_at(key, number - 1)) for key in keys}

    def states(self, key: int) -> list[Row]:
        """Return all states of a row, from the first."""
        return [self._row(key, *state) for state in self._states[key]]

    def edits(self, key: int, revision: str) -> list[Entry]:
        """Return what has been taken for a row from tables that showed this revision."""
        states = (state for state in self._states[key] if (state[1].kind, state[1].refers_to) == ("edit", revision))
        return [self._row(key, *state).entry for state in states]

    def renamed(self, label: str, since: int = -1) -> str:
        """Return today's name of what a label meant after an event."""
        for number, names in self._renames:
            label = names.get(label, label) if number > since else label
        return label

    def former_names(self) -> dict[str, str]:
        """Return today's name for each one that was renamed."""
        return {old: self.renamed(old, number - 1) for number, names in self._renames for old in names}

    def last_import(self, key: int, source: str) -> set[str]:
        """Return the label that a source last gave a row, under its name then and today; nothing if it gave none."""
        states = [state for state in self._since_asked(key) if (state[1].kind, state[1].by) == ("import", source)]
        return self._labels(key, states[-1:])

    def is_repeated(self, key: int, label: str, source: str = "", digest: str = "") -> bool:
        """Return whether an imported answer is one that the row has had since it was last asked for.

        It is new all the same if its source has said something else meanwhile, and is no old copy of that source.
        """
        last = self.last_import(key, source)
        has_changed = bool(last) and label not in last and digest not in self._digests
        return label in self._labels(key, self._since_asked(key)) and not has_changed

    def _since_asked(self, key: int) -> list[tuple[int, Event]]:
        """Once the row has its new answer, the imports before are old answers again."""
        asked = self._asked_again.get(key, -1)
        is_answered = key in self.rows and any(self.rows[key].entry)
        return [state for state in self._states[key] if state[0] > asked or (is_answered and state[1].kind == "import")]

    def _labels(self, key: int, states: list[tuple[int, Event]]) -> set[str]:
        given = [(number, entry.label) for number, event in states if any(entry := event.rows[key].entry)]
        return {name for number, label in given for name in (label, self.renamed(label, number))}

    def _row(self, key: int, number: int, event: Event) -> Row:
        row = event.rows[key]
        return _with_label(row, self.renamed(row.entry.label, number)) if self._renames else row

    def _add_rows(self, number: int, event: Event) -> None:
        for key, row in event.rows.items():
            self.rows[key] = row
            self.keys[row.picture.place] = key
            self._states[key].append((number, event))
        self.next_key = max(self.next_key, max(event.rows, default=-1) + 1)
        answered = {row.picture.sha256 for row in event.rows.values() if any(row.entry)}
        for claim in self.claims.values():
            claim.waiting.difference_update(claim.waiting & answered)

    def _add_step(self, number: int, event: Event) -> None:
        if event.kind == "answer":
            batch = self.claims[event.by].batch if event.by in self.claims else Assignment()
            self.steps[event.by].append(Step(event.id, tuple(event.rows), batch))
        elif event.kind == "undo":
            self.steps[event.by] = [step for step in self.steps[event.by] if step.id != event.refers_to]
            self._asked_again |= {key: number for key, row in event.rows.items() if not any(row.entry)}
            if event.by in self.claims:
                self.claims[event.by].waiting.update(row.picture.sha256 for row in event.rows.values())
        elif event.kind == "import" and event.refers_to:
            self._digests.add(event.refers_to)

    def _add_batch(self, number: int, event: Event, batch: Assignment) -> None:
        rows = {own: self.rows.get(self.keys.get(own.place, -1)) for own in (*batch.images, *batch.turns)}
        waiting = [own for own, row in rows.items() if not (row and any(row.entry))]
        self.claims.pop(event.by, None)  # the newest comes last
        self.claims[event.by] = Claim(batch, event.time_s, {own.sha256 for own in waiting})
        if batch.file is not None:
            self.has_answers = True
            self.handed_out += [(picture, batch.file) for picture in batch.images]
            self._asked_again |= {self.keys[own.place]: number for own in waiting if rows[own]}

    def _rename(self, number: int, names: dict[str, str]) -> Collection[int]:
        self._renames.append((number, names))
        rows = {key: _with_label(row, new) for key, row in self.rows.items() if (new := names.get(row.entry.label))}
        self.rows |= rows
        return rows.keys()


def _with_label(row: Row, label: str) -> Row:
    return row._replace(entry=Entry(label, row.entry.selection))
