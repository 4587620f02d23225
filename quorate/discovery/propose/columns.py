"""Guesses what the columns of a table mean, from their names and their values."""

import re
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property

from quorate.data.reading.caption_files import are_phrases, are_sentences
from quorate.data.reading.cells import (
    ANY_MARK,
    CHOICES,
    FLAGS,
    NO_LABEL,
    SLIPS,
    are_flags,
    cell_values,
    loose_id,
    mark_one_each,
    marks_and_gaps_in,
    marks_in,
)
from quorate.data.reading.formats.captions import IMAGE, STUDY
from quorate.data.reading.old_keys import TARGETS
from quorate.data.reading.part_names import part_named
from quorate.data.reading.path_patterns import Fields, literal
from quorate.data.reading.rows import FEW_DISPUTED
from quorate.data.reading.selection_column import says_how_chosen
from quorate.data.reading.stored_hashes import BOOKKEEPING
from quorate.data.reading.tables import ANNOTATOR, caption_series, column_indices, is_group_name, plain
from quorate.data.selection import GROUP_COLUMN, SELECTION_COLUMN
from quorate.discovery.options import Answer, Disagreement, Option, Question
from quorate.discovery.propose.rivals import has_classes, label_names, rival_columns
from quorate.discovery.propose.sheets import Sheet, sample, unsaved_formulas
from quorate.discovery.propose.titles import Title, label_rank, title_of, title_words
from quorate.schemas.advice import Flag
from quorate.schemas.errors import DataError
from quorate.schemas.names import reading

CAPTION_NAMES = ("caption", "captions", "text")
CAPTION_WORDS = (
    *("caption", "description", "desc", "report", "impression", "sentence", "alt", "alttext", "text", "prompt"),
    *("title", "product name", "productname", "display name", "item name"),
)
"""Words in the name of a column that has captions if its cells vary enough, the likeliest first."""

ROLE_NAMES = {
    "split": re.compile(r".*split.*|set|subset|partition|usage"),
    "client": re.compile(r"(client|owner|site|hospital|clinic|cent(er|re)|institution|factory)([ _-]?(id|name))?"),
    "domain": re.compile("domain"),
}

PERSON = re.compile("pat|subj|participant|person|mrn|record|nhs|pid", re.IGNORECASE)

FEWEST_GROUPS = 8
"""With fewer values, a column such as `part` names kinds, not pieces."""

NO_FINDING = re.compile(r"no[ _-]?findings?")
"""The title of a label column, although it has one of LABEL_WORDS."""

NO_LABEL_NAMES = ("sex", "gender")
"""Columns that often have 0 and 1 beside those of the labels."""

RATER = re.compile(r"(?<![a-z])(rater|reader|label+er|grader|reviewer|rad_id)", re.IGNORECASE)
"""The title of a column that may say who gave a label. The rows of an image may then be opinions."""

MOST_OPTIONS = 6
_FEW_VALUES, _MANY_VALUES = 9, 12


class Columns:
    """The roles of the columns of a sheet, as indices. chosen: those that the user has named. Raises DataError.

    classes: the column that the user has chosen for one label or several, or the columns with 0 or 1 for each class.
    flags: such columns, even if there is only one. known: the classes, if they are settled already.
    unlabelled: the number of rows without a label, which `whole` has and `sheet` has not.
    """

    def __init__(
        self,
        sheet: Sheet,
        chosen: Mapping[str, str | None],
        classes: Sequence[str] = (),
        *,
        flags: Sequence[str] = (),
        known: Sequence[str] = (),
    ) -> None:
        self._known = frozenset[str]().union(*map(label_names, known))
        self.whole = self.sheet = sheet
        self.unlabelled = 0
        if sheet.export and sheet.export.label in sheet.header and not (classes or flags or chosen.keys() & TARGETS):
            classes = [sheet.export.label]
        self._chosen_flags = [*flags, *(name for name in classes if name in sheet.header and classes[1:])]
        if len(classes) == 1:
            chosen = {**chosen, self._kind_of_target(sheet.index_of(classes[0])): classes[0]}
        self._chosen = chosen
        self._find_roles(chosen)
        if "label" in self.roles and not NO_LABEL.isdisjoint(cells := sheet.values(self.roles["label"])):
            labelled = [row for row, cell in zip(sheet.rows, cells, strict=True) if cell not in NO_LABEL]
            self.sheet = replace(sheet, rows=labelled or sheet.rows)  # the other rows may lack more than a label
            self.unlabelled = len(sheet.rows) - len(self.sheet.rows)
            self._find_roles({**chosen, "label": sheet.header[self.roles["label"]]})

    def _find_roles(self, chosen: Mapping[str, str | None]) -> None:
        sheet = self.sheet
        self.roles = {"path": sheet.path} | {role: sheet.index_of(name) for role, name in chosen.items() if name}
        for role in (*ROLE_NAMES, "group"):
            if role not in chosen and (fitting := [i for i in self._free if self._fits(role, i)]):
                self.roles[role] = min(fitting, key=self._preference)
        if self.target is None and not self._chosen_flags:
            self.roles |= self._guess_target()

    @cached_property
    def selection(self) -> int | None:
        """The column in which `quorate label` says how each image was chosen, if there is one."""
        column = column_indices(self.whole.header).get(SELECTION_COLUMN)
        return column if column is not None and says_how_chosen(self.whole.values(column)) else None

    @property
    def target(self) -> int | None:
        """The column with the labels or captions, if there is a single one."""
        return next((self.roles[role] for role in TARGETS if role in self.roles), None)

    @cached_property
    def flags(self) -> dict[str, list[bool | None]]:
        """The columns with 0 or 1 for one class each, if no single column has the labels. None is any other cell."""
        sheet = self.sheet
        names = self._chosen_flags or (self._flags_among(self._free) if self.target is None else [])
        if len(names) < 2 and not self._chosen_flags:
            return {}
        cells = {name: [cell.lower() for cell in sheet.values(sheet.index_of(name))] for name in names}
        marks = marks_and_gaps_in(set[str]().union(*cells.values()))
        return {name: list(map(marks.get, own)) for name, own in cells.items()}

    @cached_property
    def possible_flags(self) -> list[str]:
        """These columns, or a single one. That may be one of several labels if other tables have other ones."""
        if self.flags or self.target is None:
            return list(self.flags) or self._flags_among(self._free)
        is_guess = not (self._chosen.keys() & TARGETS or label_rank(self.whole.header[self.target]))
        return self._flags_among([self.target]) if is_guess else []

    def as_flags(self) -> "Columns":
        """The same table with its possible flags as the labels."""
        return self if self.flags else Columns(self.whole, self._chosen, flags=self.possible_flags)

    @property
    def has_several_labels(self) -> bool:
        """Whether an image may have several labels, or none. One class per image allows only a few unknown cells."""
        rows = [row for row in zip(*self.flags.values(), strict=True) if set(row) != {None}]
        has_gaps = any(own.count(None) > round(SLIPS * len(rows)) for own in zip(*rows, strict=True))
        return "labels" in self.roles or has_gaps or any(row.count(True) > 1 or set(row) == {False} for row in rows)

    @property
    def separator(self) -> str | None:
        """A separator that leaves the commas in Label Studio's single choices alone, if that is needed."""
        single = [cell for cell in self.labels if not CHOICES.fullmatch(cell)] if "labels" in self.roles else []
        return "|" if len(single) < len(self.labels) and re.search("[,;]", "".join(single)) else None

    @cached_property
    def labels(self) -> list[str]:
        """What each row says that its image shows; empty if that is not known."""
        if self.target is not None:
            return self.sheet.values(self.target)
        rows = zip(*self.flags.values(), strict=True)
        return ["|".join(name for name, is_set in zip(self.flags, row, strict=True) if is_set) for row in rows]

    @property
    def tags(self) -> Counter[str]:
        """How often each label occurs in a column with several for each image."""
        found, separator = Counter[str](), self.separator
        for cell in self.labels if "labels" in self.roles else ():
            with suppress(DataError):  # reported with its row when the table is read
                found.update(cell_values("labels", cell, separator))
        return found

    @property
    def candidates(self) -> list[int]:
        """The unused columns that could hold classes. Those with very many values come last."""
        found = [i for i in self._free if 2 <= self._distinct(i) <= max(2, len(self.sheet.rows) // 2)]
        return sorted(found, key=lambda i: (not self._title(i).names_labels, self._distinct(i) > _MANY_VALUES))

    @property
    def is_review(self) -> bool:
        """Whether `quorate review` has written the table."""
        return "suspicion" in self.sheet.header

    @property
    def is_titled(self) -> bool:
        """Whether a title or a format says which column has the labels."""
        return self.target is not None and bool(self.sheet.export or self._title(self.target).names_labels)

    def other_owners(self) -> list[int]:
        """The other columns whose titles name owners as the guessed one does, but which disagree."""
        if "client" not in self.roles or "client" in self._chosen:
            return []
        owners = self.sheet.values(self.roles["client"])
        fitting = (i for i in self.candidates if self._fits("client", i))
        return [i for i in fitting if not divide_alike(self.sheet.values(i), owners)]

    def _doubt_about_labels(self) -> DataError | None:
        """Asks unless the user has named their column, if a model has filled it or another one disagrees."""
        column = self.roles.get("label", self.roles.get("labels"))
        if column is None or self._chosen.keys() & TARGETS or self.is_review:
            return None
        sheet = self.whole
        role = "label" if "label" in self.roles else "labels"
        rivals = rival_columns(sheet, column, self._free, self._known)[: MOST_OPTIONS - 1]
        own, *others = (self.answer(role, place) for place in (column, *rivals))
        if self._title(column).is_of_a_model or {"class", "probability"} <= set(sheet.header[column:]):
            message = f"{sheet.file}: the column {sheet.header[column]!r} seems to hold the answers of a model"
            without = Option(exclude=(literal(sheet.file.name),)), "if the table lies among class folders"
            return Disagreement(message, [*others, (own[0], "if you have checked them"), without])
        titles = [sheet.header[place] for place in (column, *rivals)]
        if role == "label" and (marked := self._contradicting_marks(column)):
            titles.append(marked)
            others.append((Option(roles={"class": (marked,)}), ""))
        message = f"{sheet.file}: the columns {' and '.join(map(repr, titles))} may have the classes, but disagree"
        return Disagreement(message, [own, *others]) if others else None

    def _contradicting_marks(self, column: int) -> str:
        """The columns that are called like the classes, as `--role` joins them, if one says no to a row's class."""
        labels = list(map(label_names, self.sheet.values(column)))
        classes = set(labels)
        marks = {name: i for i in self._free if (name := label_names(self.sheet.header[i])) in classes}
        cells = ((name, pair) for name, i in marks.items() for pair in zip(self.sheet.values(i), labels, strict=True))
        says_no = any(label == name and FLAGS.get(cell.lower()) is False for name, (cell, label) in cells)
        return "+".join(self.sheet.header[i] for i in marks.values()) if says_no and len(marks) > 1 else ""

    def _doubt_about_rows(self) -> DataError | None:
        """Asks if rows give more than a few images different classes. These may be corrections, or several labels."""
        if "label" not in self.roles or self._known or not self._rows_differ(column := self.roles["label"]):
            return None
        message = f"{self.sheet.file}: several rows give an image different classes in {self.sheet.header[column]!r}"
        gives = "each image has all of them; if not, keep only its right row, or say who gave it in a column annotator"
        return Question(message, [(Option(columns={"labels": self.sheet.header[column]}), gives)])

    def answer(self, role: str, column: int) -> Answer:
        """The option that gives a column a role, with its group and some of its values."""
        if role in ("label", "labels"):
            role = "labels" if self._has_several_labels(column) else "label"
        group, examples = self._title(column).group, self.whole.examples(column)
        return Option(columns={role: self.sheet.header[column]}), f"below {group}: {examples}" if group else examples

    @cached_property
    def caption_title(self) -> str:
        """The title of the column that is likeliest to have captions, or `caption_*` for several; empty for none."""
        sheet, series = self.whole, caption_series(self.whole.header)
        titles = sheet.header if len(sheet.header) == 2 else likely_captions([*series, *sheet.header])
        counted = (title for title in sheet.header if f"{title}_number" in sheet.header)  # Flickr30k's `comment`
        reports = (sheet.header[i] for i in range(len(sheet.header)) if self._has_reports(i))
        for title in (*reports, *titles, *counted):
            if any(self._has_captions(sheet.index_of(name)) for name in series.get(title, [title])):
                return title
        return ""

    @property
    def has_guessed_captions(self) -> bool:
        """Whether neither the user nor a title in CAPTION_NAMES says that the captions are what to learn."""
        if "caption" not in self.roles or "caption" in self._chosen:
            return False
        return IMAGE in self.sheet.header or plain(self.sheet.header[self.roles["caption"]]) not in CAPTION_NAMES

    @property
    def series(self) -> str:
        """A name such as `caption_*`, if several columns have the captions."""
        title = self.caption_title if self.has_guessed_captions else self._chosen.get("caption") or ""
        return title if plain(title) in caption_series(self.sheet.header) else ""

    def _has_captions(self, column: int) -> bool:
        """Whether a column has phrases, and too many different ones for classes."""
        sheet = self.whole
        texts, images = sorted(set(sheet.values(column)) - {""}), len(set(sheet.values(sheet.path)))
        if column == sheet.path or plain(sheet.header[column]) in CAPTION_NAMES:
            return column != sheet.path
        if 2 * sum("|" in text for text in texts) > len(texts):  # lists of labels
            return False
        has_studies = IMAGE in sheet.header and STUDY in sheet.header
        records = len(set(sheet.values(sheet.index_of(STUDY)))) if has_studies else len(sheet.rows)
        if has_studies and len(texts) > 2 and are_sentences(sample(texts)):  # most reports may say "normal"
            return True
        if len(texts) > max(2, records // 2):
            return are_phrases(sample(texts), 1 if likely_captions([sheet.header[column]]) else 3)
        return len(texts) > max(_MANY_VALUES, images / 5) and are_phrases(sample(texts), 4)

    def _has_reports(self, column: int) -> bool:
        """Whether a column that is called like labels, such as `findings`, has sentences that are no classes."""
        if not label_rank(self.whole.header[column]):
            return False
        return are_sentences(sample(sorted(set(self.whole.values(column)) - {""}))) and self._has_captions(column)

    def is_like(self, other: "Columns") -> bool:
        """Whether one recipe reads both tables: their columns have the same titles, or the same places."""
        one, two = ({role: plain(own.sheet.header[i]) for role, i in own.roles.items()} for own in (self, other))
        if self.selection is not None or other.selection is not None:  # only some owners may know their patients
            one, two = ({role: name for role, name in own.items() if name != GROUP_COLUMN} for own in (one, two))
        if self.possible_flags and other.possible_flags and all(key in TARGETS for key, _ in one.items() ^ two.items()):
            return True
        if self.flags.keys() & other.flags.keys():
            return False
        has_same_places = self.roles == other.roles and len(self.sheet.header) == len(other.sheet.header)
        return has_same_places or (one == two and not (self.flags or other.flags))

    def question(self) -> DataError | None:
        """Asks which column has the images or the labels, if that is not known."""
        sheet = self.sheet
        if sheet.rival is not None:
            answers = [(Option(columns={"path": sheet.header[i]}), "") for i in (sheet.path, sheet.rival)]
            return Question(f"{sheet.file}: which column names the images?", answers)
        if self.labels:
            return self._doubt_about_labels() or self._doubt_about_rows()
        if error := unsaved_formulas(sheet.file, sheet.rows):
            return error
        message = f"{sheet.file}: which column has the classes?"
        answers = [self.answer("label", i) for i in self.candidates]
        if not answers and (error := self.too_few_captions()):
            return error
        if not answers:
            hint = "it needs two different labels, as text and not as colours, or a column for each class with 1 or x"
            hint += "; or add " + Flag("role", {"caption": "COLUMN"})
            return DataError(message, hint=hint)
        return Question(message, answers[:MOST_OPTIONS])

    def too_few_captions(self) -> DataError | None:
        """The error for a column whose title promises captions, but which is empty or always says the same."""
        titles = likely_captions([self.sheet.header[i] for i in self._free if self._distinct(i) < 2])
        if not titles:
            return None
        message = f"{self.sheet.file}: the column {titles[0]!r} has no captions that tell the images apart"
        return DataError(message, hint="write a text for each image")

    @property
    def _free(self) -> list[int]:
        taken = {*self.roles.values(), self.selection}
        return [i for i, name in enumerate(self.sheet.header) if name not in ("", *BOOKKEEPING) and i not in taken]

    def _flags_among(self, columns: Sequence[int]) -> list[str]:
        """The titles of those columns that have 0 or 1 for a label, or marks. A group such as `Findings` has all."""
        sheet = self.whole
        named = [i for i in columns if sheet.has_header and plain(sheet.header[i]) not in NO_LABEL_NAMES]
        grouped = self._flag_columns([i for i in named if label_rank(self._title(i).group)])
        return [sheet.header[i] for i in (grouped if len(grouped) > 1 else self._flag_columns(named))]

    def _flag_columns(self, columns: Sequence[int]) -> list[int]:
        """Those with 0 or 1, or else with marks. To beat these or captions, marks must give each row one class."""
        cells = {i: self.whole.values(i) for i in columns}
        flags = [i for i, own in cells.items() if are_flags(own)]
        marked = {i: own for i, own in cells.items() if i not in flags and are_flags(own, ANY_MARK)}
        marks = marks_in(set[str]().union(*marked.values()))
        marked = {i: own for i, own in marked.items() if are_flags(own, marks)}
        if len(marked) < 2 or self._give_one_class(flags):
            return flags
        return list(marked) if self._give_one_class(marked) or not (flags[1:] or self.caption_title) else flags

    def _give_one_class(self, columns: Collection[int]) -> bool:
        """Whether nearly every row says yes in just one of several columns."""
        cells = [[cell.lower() for cell in self.whole.values(i)] for i in columns]
        marks = marks_in(set[str]().union(*cells))
        counts = [sum(marks.get(cell, False) for cell in row) for row in zip(*cells, strict=True)]
        return len(cells) > 1 and len(counts) - counts.count(1) <= max(1, SLIPS * len(counts))

    def _title(self, column: int) -> Title:
        return title_of(self.whole, column)

    def _distinct(self, column: int) -> int:
        return len(set(self.sheet.values(column)) - {""})

    def _preference(self, column: int) -> tuple[bool, int]:
        """A person comes first, and then the column with fewer values, because a lot has several parts."""
        return not PERSON.search(self._group_name(column)), self._distinct(column)

    def _group_name(self, column: int) -> str:
        """What in its title says that a column names patients or parts; empty if nothing does."""
        return next(filter(is_group_name, self._title(column).names), "")

    def _fits(self, role: str, column: int) -> bool:
        values = set(self.sheet.values(column))
        if self.selection is not None and role == "split":  # new labels may have no part
            cells = list(filter(None, self.sheet.values(column)))
            is_named = any(map(ROLE_NAMES[role].fullmatch, self._title(column).names))
            return bool(cells) and (is_named or len(set(cells)) > 1) and nearly_all(cells, part_named)
        if role == "group":
            name = self._group_name(column)
            if self.selection is not None and any(values) and (name == GROUP_COLUMN or PERSON.search(name)):
                return True  # so far each patient may have a single label
            fewest = 3 if PERSON.search(name) else FEWEST_GROUPS
            return bool(name) and fewest <= len(set(map(loose_id, values))) < len(self.sheet.rows)
        is_named = any(map(ROLE_NAMES[role].fullmatch, self._title(column).names))
        if role == "split":
            is_mostly = is_named and nearly_all(self.sheet.values(column), part_named)
            return is_mostly or (all(map(part_named, values)) and len(values) > 1)
        return is_named

    def _guess_target(self) -> dict[str, int]:
        """The column with labels or captions, if the names or the values leave no doubt."""
        named = [i for i in self._named_labels() if not self._has_reports(i)]
        if self._known and not any(map(self._distinct, named)):
            named = [i for i in self._free if has_classes(self.sheet.values(i), self._known)] or named
        captions = [i for i in self._free if plain(self.sheet.header[i]) in CAPTION_NAMES]
        if captions and not named:
            return {"caption": captions[0]}
        if not named and self.caption_title and len(self._flags_among(self._free)) < 2:
            column = self.sheet.index_of(self.caption_title)
            if column in self._free:
                return {"caption": column}
        if not named and (len(self._free) != 1 or not self.candidates):
            return {}
        column = (named or self.candidates)[0]
        return {"labels": column} if self._has_several_labels(column) else {"label": self._in_words(column)}

    def _named_labels(self) -> list[int]:
        """The free columns whose titles name labels, the likeliest first. Empty ones and a model's come last."""
        titles = {i: title for i in self._free if (title := self._title(i)).names_labels}
        for_one_class = self._for_one_class(titles)

        def rank(i: int) -> tuple[bool, bool, tuple[int, int]]:
            return not self._distinct(i), titles[i].is_of_a_model, label_rank(titles[i].own) or (len(titles), 0)

        return sorted((i for i in titles if i not in for_one_class), key=rank)

    def _for_one_class(self, titles: Mapping[int, Title]) -> list[int]:
        """Of some columns that are called like labels, those that are one class each: `No Finding`, `class_cat`."""
        may_be_flags = any(are_flags(self.whole.values(i), {*FLAGS, *ANY_MARK}) for i in titles)
        flags = self._flags_among(self._free) if may_be_flags else []
        found = [i for i in titles if self.sheet.header[i] in flags and len(flags) > 1]
        has_no_finding = any(NO_FINDING.fullmatch(plain(title.own)) for title in titles.values())
        are_marks = mark_one_each([self.whole.values(self.whole.index_of(name)) for name in flags])
        are_grouped = len(found) > 1 and all(titles[i].group for i in found)
        return found if has_no_finding or are_marks or are_grouped or self._give_one_class(found) else []

    def _kind_of_target(self, column: int) -> str:
        if plain(self.sheet.header[column]) in CAPTION_NAMES:
            return "caption"
        return "labels" if self._has_several_labels(column) else "label"

    def _has_several_labels(self, column: int) -> bool:
        """Whether cells list several labels, or rows do below a title such as `labels`."""
        sheet = self.sheet
        cells = self.sheet.values(column)
        if sheet.export and sheet.export.has_several_labels and sheet.header[column] == sheet.export.label:
            return True
        is_plural = plain(sheet.header[column]).endswith("labels")
        if self.selection is not None and not is_plural:
            return False
        separators = re.compile(r"^\[|[|;,]|^$" if is_plural else r"^\[|\|")
        if any(separators.search(cell) or CHOICES.fullmatch(cell) for cell in set(cells)):
            return True
        return is_plural and not any(map(RATER.search, sheet.header)) and self._rows_differ(column)

    def _rows_differ(self, column: int) -> bool:
        """Whether one annotator has given more than a few images different labels."""
        sheet = self.sheet
        cells = self.sheet.values(column)
        annotators = sheet.values(column_indices(sheet.header).get(ANNOTATOR, sheet.path))
        rows = zip(sheet.values(sheet.path), annotators, cells, strict=True)
        answers = {(path, annotator, reading(cell)) for path, annotator, cell in rows if cell not in NO_LABEL}
        tasks = {(path, annotator) for path, annotator, _ in answers}
        return len(answers) - len(tasks) > FEW_DISPUTED * len(tasks)

    def _in_words(self, column: int) -> int:
        """The column, or one that has a word for each of its numbers."""
        numbers = self.sheet.values(column)
        if not all(map(str.isdecimal, numbers)):
            return column
        same = (i for i in self._free if divide_alike(self.sheet.values(i), numbers))
        return next((i for i in same if not any(map(str.isdecimal, self.sheet.values(i)))), column)


def united(tables: Sequence[tuple[Columns, Fields]]) -> Sequence[tuple[Columns, Fields]]:
    """Tables that are read together. If they have different columns of 0 and 1, each of these is a label."""
    titles = {frozenset(map(plain, columns.possible_flags)) for columns, _ in tables}
    return [(columns.as_flags(), fields) for columns, fields in tables] if all(titles) and len(titles) > 1 else tables


def nearly_all(cells: Sequence[str], is_known: Callable[[str], object]) -> bool:
    """Whether all cells are known but for a few slips, which the reader then names."""
    slips = sum(count for cell, count in Counter(cells).items() if not is_known(cell))
    return slips <= round(SLIPS * len(cells))


def likely_captions(titles: Collection[str]) -> list[str]:
    """The titles that suggest captions, the likeliest first."""
    texts = {title: " ".join(title_words(title)) for title in titles}
    return [title for word in CAPTION_WORDS for title in titles if re.search(rf"\b{word}s?\b", texts[title])]


def divide_alike(one: Sequence[object], other: Sequence[object]) -> bool:
    """Whether two lists of names differ only in what they call things."""
    return len(set(one)) == len(set(other)) == len(set(zip(one, other, strict=True)))
