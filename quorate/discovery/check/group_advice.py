"""Warns of images that look alike, and finds the field that keeps them together. It only advises."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from statistics import median

from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.reading.neighbours import NeighbourRule, has_numbers, has_times, neighbour_keys
from quorate.data.reading.path_fields import FILE_NAME, Place
from quorate.data.reading.tables import is_group_name
from quorate.discovery.check.leak_checks import FLATTERS
from quorate.discovery.check.trial import Trial
from quorate.discovery.options import Option
from quorate.discovery.propose.fields import ColumnField, Field, PathField
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.groups import FEWEST, can_be_split
from quorate.infra.terminal.formatting import counted, path_text
from quorate.schemas.advice import Flag, Wording, advise
from quorate.schemas.alike_images import Pair
from quorate.schemas.errors import DataError

NEARLY_ALL = 0.85
"""A field is as good as the best one if it keeps this share of its pairs together."""

UNEVEN = 10
"""A group that is so many times as large as the usual one is named. Its files may only be called in another way."""

BLOCKS, PAUSE = (20, 100), "5min"
"""The neighbours that are tried if no other field helps."""

SAME_SHAPES, SEVERAL = 0.9995, 3
"""If so many pairs have this likeness, they may be copies."""

OWN_SPLIT = "let Quorate make the split with " + Flag("role", {"split": None})

SIGNS = {
    "alike namesakes": "files with the same name look alike",
    "alike series": "files whose names differ only in the last number look alike",
    "alike neighbours": "neighbours by name look alike",
    "near copies": "many images have a near copy",
}


def alike_images(pairs: Sequence[Pair], trial: Trial, files: Files) -> Iterator[Finding]:
    """Warn if the search for the closest pairs has shown that the images are not independent."""
    images = trial.images
    if pairs and (search := pairs[0].search).sign:
        sign = SIGNS[search.sign]
        text = advise("{}, such as {}", sign, _named(images, *search.evidence[0]))
        text += f"; if such images show one scene or patient, {FLATTERS}"
        if any(isinstance(rule, NeighbourRule) for rule in trial.reading.recipe.groups):
            yield Finding(search.sign, text, "a group may end within a burst; larger groups cut fewer of them")
        else:
            fix = "no field keeps most such pairs together; if you know the groups, write them into a table"
            option = _group_option(search.evidence, images, files)
            yield Finding(search.sign, text, fix, option, role="group")
    elif (count := sum(pair.likeness >= SAME_SHAPES for pair in pairs)) >= SEVERAL:
        text = f"{count} of the closest pairs on the page have the same shapes"
        cure = OWN_SPLIT if images.parts else "name groups"
        yield Finding("same shapes", text, option="if they are copies, " + cure)


def _named(images: Images, one: int, other: int) -> str:
    """Two files, from the folder on that holds both."""
    paths = [Path(images.names[i]) if images.names else images.paths[i] for i in (one, other)]
    root = next(filter(paths[0].is_relative_to, paths[1].parents), None)
    return " and ".join(path_text(path.relative_to(root) if root else path) for path in paths)


def _group_option(ties: Sequence[tuple[int, int]], images: Images, files: Files) -> str:
    """Name the option that keeps most of these pairs of images together, and how many; empty if there is none."""
    fields = files.for_images([_with_enough_values(field, files) for field in files.fields], images)
    best = (
        _best(list(filter(_may_be_an_id, fields)), ties, images)
        or _best(fields, ties, images)
        or _best(list(_neighbours(images, files)), ties, images)
    )
    if best is None:
        return ""
    option = Option(roles={"group": (best.name,), **({"split": ()} if images.parts else {})})
    groups = counted(len(best.counts), "group")
    advice = option.advice + f" keeps {_tied(best, ties)} of {counted(len(ties), 'such pair')} together, in {groups}"
    if (largest := max(best.counts.values())) > UNEVEN * median(best.counts.values()):
        advice += f", of which one has {largest:,} images"
    if finer := _finer(best, fields, ties):
        advice += f"; so does the field {finer.name}, in {len(finer.counts):,} groups"
    if any(images.groups):
        advice += "; to keep the present groups too, name them " + Wording("in a second " + Flag("role"), "in a list")
    return advice


def _may_be_an_id(field: Field) -> bool:
    """Whether a user might name a field as the group. `age` also keeps a patient's images together, but is no id."""
    return not isinstance(field, ColumnField) or is_group_name(field.title) or field.title.lower().endswith("id")


def _finer(field: Field, fields: Sequence[Field], ties: Sequence[tuple[int, int]]) -> Field | None:
    """The field that keeps as many pairs together in the most groups. `name:2` joins `cat8_1` and `dog8_1`."""
    finer = (own for own in filter(_may_be_an_id, fields) if len(own.counts) > len(field.counts))
    return max((own for own in finer if _tied(own, ties) >= _tied(field, ties)), key=_units, default=None)


def _best(fields: Sequence[Field], ties: Sequence[tuple[int, int]], images: Images) -> Field | None:
    """Of the fields that keep most pairs together, that with the largest groups: a person has several videos."""
    usable = [field for field in fields if 2 * _tied(field, ties) > len(ties) and can_be_split(images, field.values)]
    enough = NEARLY_ALL * max((_tied(field, ties) for field in usable), default=0)
    return min((field for field in usable if _tied(field, ties) >= enough), key=_units, default=None)


def _neighbours(images: Images, files: Files) -> Iterator[Field]:
    times, blocks = [PAUSE] if has_times(images.paths) else [], BLOCKS if has_numbers(images.paths) else ()
    for value in (*times, *blocks):
        with suppress(DataError):
            keys, _ = neighbour_keys(NeighbourRule.model_validate({"neighbours": value}), images, files.tree.root)
            yield Field(f"neighbours:{value}", keys, Place(FILE_NAME))


def _with_enough_values(field: Field, files: Files) -> Field:
    """Add the folder to a part of the names with few values, which may be a number that begins anew in each."""
    is_in_name = isinstance(field, PathField) and field.level == FILE_NAME
    if len(field.counts) >= FEWEST or not is_in_name or not (folder := files.paths.named("folder-1")):
        return field
    name = f"{folder.name}+{field.name}"
    return Field(name, list(map("/".join, zip(folder.values, field.values, strict=True))), field.source)


def _tied(field: Field, ties: Sequence[tuple[int, int]]) -> int:
    return sum(field.values[one] == field.values[other] != "" for one, other in ties)


def _units(field: Field) -> int:
    return len(field.counts) + len(field.values) - field.counts.total()
