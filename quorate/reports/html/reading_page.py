"""Renders how `quorate init` has read some images, as one HTML page that needs no script, network or other file.

The page names every class and owner. Its pictures are bounded in number and in the work of decoding them, so each class
and owner gets its first picture before any gets a second.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, zip_longest
from pathlib import Path
from random import Random

from quorate.data.images import Images
from quorate.data.multimaps import lists_by_key
from quorate.data.path_list import PathList
from quorate.data.splitting.owners import Owner, Owners
from quorate.infra.terminal.formatting import path_text
from quorate.pixels.image_files import is_image
from quorate.pixels.previews import Previews
from quorate.reports.html.field_pictures import FieldPictures
from quorate.reports.html.pictures import as_jpeg
from quorate.reports.html.templates import template
from quorate.schemas.alike_images import Pair
from quorate.schemas.validation_errors import shorten

IN_ROW, USUAL, MOST = 6, 240, 1000
"""Pictures of one class or owner; of a page; and of a page with so many rows that each has only one."""

FIRST_WORK, FURTHER_WORK = 500_000_000, 80_000_000
"""Bytes and decoded pixels: of the pairs and the first picture of each row, and of all further pictures."""

SIDE, SIDE_IN_PAIR, QUALITY = 128, 256, 80
"""The longer side of a picture in pixels, and the quality of its JPEG."""

EXAMPLES = 6
"""Groups that are shown, and files that are named for each reason to leave some out."""

MOST_COLUMNS, MOST_ROWS = 12, 200
"""Of the table of owners and classes."""

NO_LABEL = "(no label)"

PARTS = {"train": "training", "val": "validation", "test": "test"}


@dataclass(frozen=True)
class Row:
    """Some images under a name. examples: those to show, as far as there is room."""

    name: str
    count: int
    examples: Sequence[Path]
    note: str = ""


@dataclass(frozen=True)
class Asked:
    """Why no experiment was written. answers: options, each with a few words on what it gives."""

    text: str
    answers: Sequence[tuple[str, str]] = ()


def question_page(
    name: str,
    asked: Asked,
    lines: Sequence[str],
    fields: Sequence[tuple[str, str, str]],
    unused: Sequence[FieldPictures],
) -> str:
    """The page for images that have no reading yet. The arguments are those of `reading_page`."""
    return template("preview.html").render(name=name, asked=asked, lines=lines, fields=fields, unused=unused)


def reading_page(
    name: str,
    images: Images,
    owners: Owners,
    *,
    lines: Sequence[str],
    left_out: Mapping[str, Sequence[Path]],
    fields: Sequence[tuple[str, str, str]],
    pairs: Sequence[Pair],
    unused: Sequence[FieldPictures] = (),
    asked: Asked | None = None,
) -> str:
    """The page. The same data give the same text.

    lines: the sentences of the terminal. left_out: files by the reason. fields: the name, role and description of each.
    """
    rows, files = _rows(images, owners), _Files(images)
    omitted = {reason: paths for reason, paths in left_out.items() if paths}
    rows["left_out"] = [Row(why, len(own), [*filter(is_image, own[:EXAMPLES])]) for why, own in omitted.items()]
    rows = _with_fewer_examples(rows)
    jpegs = _jpegs(pairs, rows.values())
    return template("reading.html").render(
        name=name,
        images=images,
        lines=lines,
        rows=rows,
        jpegs=jpegs,
        lacks_pictures=any(row.examples and row.examples[0] not in jpegs for row in rows["classes"] + rows["owners"]),
        files=files,
        are_simulated=_are_simulated(images, owners),
        table=_table(owners),
        groups=len(set(images.groups) - {""}),
        left_out={reason: paths[:EXAMPLES] for reason, paths in omitted.items()},
        fields=fields,
        pairs=pairs,
        unused=unused,
        asked=asked,
    )


class _Files:
    """What the page says about a file."""

    def __init__(self, images: Images) -> None:
        self._images, strings = images, PathList(images.paths).strings
        self._places = {path: i for i, path in enumerate(strings)}
        self._roots = list(filter(Path(min(strings)).is_relative_to, Path(max(strings)).parents))

    def name(self, path: Path) -> str:
        """Its original name, or its path from the folder that holds all images."""
        if self._images.names and str(path) in self._places:
            return self._images.names[self._places[str(path)]]
        root = next(filter(path.is_relative_to, self._roots), None)
        return path_text(path.relative_to(root) if root else path)

    def labels(self, path: Path) -> str:
        """Its labels or captions, and its part of a given split."""
        images, i = self._images, self._places[str(path)]
        return ", ".join(_labels(images, i)) + (f" ({_part(images, i)})" if images.parts else "")


def _rows(images: Images, owners: Owners) -> dict[str, list[Row]]:
    """The rows of each section."""
    everyone, places = _everyone(owners), range(len(images))
    labelled = {} if images.objective == "captions" else _members(_labels(images, i) for i in places)
    classes = {name: labelled.get(name, []) for name in images.classes} | labelled
    captioned = _drawn(places) if images.objective == "captions" else []
    parts = _members([_part(images, i)] for i in places) if images.parts else {}
    domains = _members(zip(images.domains)) if any(len(owner.domains) > 1 for owner in everyone) else {}
    return {
        "classes": [_row(name, images, own) for name, own in classes.items()],
        "captions": [_row(shorten(images.texts[i][0], 80), images, [i]) for i in captioned],
        "owners": [_row(x.name, x.images, range(len(x.images)), _note(x, owners)) for x in everyone],
        "domains": [_row(name, images, own) for name, own in domains.items()],
        "parts": [_row(name, images, parts[name]) for name in PARTS.values() if name in parts],
        "groups": _groups(images),
    }


def _groups(images: Images) -> list[Row]:
    """The largest group, and some others."""
    groups = _members([group] if group else [] for group in images.groups)
    by_size = sorted(groups, key=lambda name: -len(groups[name]))
    shown = by_size[:: max(1, len(by_size) // EXAMPLES)][:EXAMPLES]
    return [_row(name.removeprefix("~"), images, groups[name]) for name in shown]


def _row(name: str, images: Images, members: Sequence[int], note: str = "") -> Row:
    return Row(name, len(members), [images.paths[i] for i in _drawn(members)], note)


def _drawn(members: Sequence[int]) -> list[int]:
    return Random(0).sample(members, min(len(members), IN_ROW))


def _members(names: Iterable[Iterable[str]]) -> dict[str, list[int]]:
    """The images of each name. names: those of each image."""
    return lists_by_key((name, i) for i, own in enumerate(names) for name in own)


def _labels(images: Images, i: int) -> Sequence[str]:
    return [images.classes[images.labels[i]]] if images.objective == "single_label" else images.texts[i] or [NO_LABEL]


def _part(images: Images, i: int) -> str:
    """As the data give it, without the validation images that Quorate chooses."""
    return PARTS["train" if images.is_val_added and images.parts[i] == "val" else images.parts[i]]


def _everyone(owners: Owners) -> list[Owner]:
    return [*owners.clients.values(), *owners.held_out.values()]


def _note(owner: Owner, owners: Owners) -> str:
    return "held out: only tested on" if owner.name in owners.held_out else ""


def _are_simulated(images: Images, owners: Owners) -> bool:
    """Whether a partition has divided images that the data do not tell apart."""
    holders = Counter(domain for owner in owners.clients.values() for domain in owner.domains)
    return not images.clients and any(count > 1 for count in holders.values())


def _table(owners: Owners) -> list[Sequence[str | int]]:
    """The images of each owner and class, with a heading and a first column of names. Empty if it is hard to read."""
    everyone = _everyone(owners)
    fewer, more = sorted((len(everyone), len(owners.classes)))
    if not 1 < fewer <= MOST_COLUMNS or more > MOST_ROWS:
        return []
    table: list[Sequence[str | int]] = [["", *owners.classes]]
    table += [[owner.name, *owner.images.class_counts().tolist()] for owner in everyone]
    return table if len(everyone) > len(owners.classes) else list(zip(*table, strict=True))


def _with_fewer_examples(sections: dict[str, list[Row]]) -> dict[str, list[Row]]:
    """All rows with as many examples as the page has room for, and at least one."""
    counts = [len(row.examples) for rows in sections.values() for row in rows]
    most = next((n for n in range(IN_ROW, 1, -1) if sum(min(n, count) for count in counts) <= USUAL), 1)
    return {name: [replace(row, examples=row.examples[:most]) for row in rows] for name, rows in sections.items()}


def _jpegs(pairs: Sequence[Pair], sections: Iterable[list[Row]]) -> dict[Path, str]:
    """The pictures in base64: those of the pairs, the first of each row, and then further ones."""
    rows = [row for section in sorted(sections, key=len) for row in section]
    first, *further = [*zip_longest(*(row.examples for row in rows))] or [()]
    needed, jpegs = Previews(FIRST_WORK), dict[Path, str]()
    turns: list[tuple[Iterable[Path | None], int, Previews]] = [
        ([path for pair in pairs for path in (pair.one, pair.other)], SIDE_IN_PAIR, needed),
        ([path for path in first if path][:MOST], SIDE, needed),
        (chain.from_iterable(further), SIDE, Previews(FURTHER_WORK)),
    ]
    for paths, side, previews in turns:
        for path in paths:
            if path and path not in jpegs and not previews.is_spent and (image := previews.read(path, side)):
                jpegs[path] = as_jpeg(image, side, QUALITY)
    return jpegs
