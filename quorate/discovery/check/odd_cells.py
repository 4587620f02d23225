"""Names the cells for which a column was not taken, or that have turned one class per image into several labels."""

from collections.abc import Iterator, Sequence

from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.reading.cells import FLAGS, is_unknown
from quorate.data.reading.part_names import part_named
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import plain
from quorate.discovery.propose.columns import ROLE_NAMES
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.sheets import Sheet
from quorate.discovery.reading import Choices
from quorate.infra.terminal.formatting import counted, listed
from quorate.schemas.validation_errors import shorten

RARE = 0.1
"""If at most this share of the images do not have exactly one label, those may be slips."""

FEW_OTHERS = 2
"""A column of 0 and 1 may also have this many other values, such as `u` and `maybe`."""


def odd_cells(recipe: Recipe, images: Images, files: Files) -> list[Finding]:
    """Warnings about the main table of a recipe that `init` has proposed."""
    family = files.family_of(recipe)
    if family is None:
        return []
    columns = (own for columns, _ in family.members for own in _unused_columns(columns.sheet, recipe, files.choices))
    findings = list(dict(columns).values())
    if recipe.target == "labels" and "labels" not in files.choices.columns:
        findings += _rare_lists(images)
    return findings


def _unused_columns(sheet: Sheet, recipe: Recipe, choices: Choices) -> Iterator[tuple[str, Finding]]:
    """Each column that looks like a label or the split but has other cells too, with a warning."""
    used = {plain(column.title) for column in recipe.columns}
    cells = {title: sheet.values(i) for i, title in enumerate(sheet.header) if title and i != sheet.path}
    label = recipe.main_column("class")
    is_one_finding = "finding" in plain(label) and _may_be_flags(cells.get(label, []))  # such as `No Finding`
    has_flags = (recipe.flags or is_one_finding) and not choices.names_classes
    for title in (title for title in cells if plain(title) not in used):
        if has_flags and _may_be_flags(cells[title]):
            are_known, needed = [cell.lower() in FLAGS or is_unknown(cell) for cell in cells[title]], "0, 1 or -1"
        elif ROLE_NAMES["split"].fullmatch(plain(title)) and not (choices.names_split or "split" in choices.columns):
            are_known, needed = [bool(part_named(cell)) for cell in cells[title]], "train, val or test"
        else:
            continue
        if any(are_known) and not all(are_known):
            place = are_known.index(False)
            cell = f"{shorten(cells[title][place])!r} for {sheet.values(sheet.path)[place]}"
            text = f"{sheet.file}: the column {title!r} is not used, because of cells such as {cell}"
            yield title, Finding("unknown cells", text, f"to use it, write only {needed}")


def _may_be_flags(cells: Sequence[str]) -> bool:
    cells = [cell for cell in cells if not is_unknown(cell)]
    others = [cell for cell in cells if cell.lower() not in FLAGS]
    if any(map(str.isdecimal, others)):  # grades or folds, unless such numbers are rare
        return len(others) <= RARE * len(cells)
    has_both = {FLAGS.get(cell.lower()) for cell in set(cells)} >= {True, False}
    allowed = FEW_OTHERS if has_both else 0
    return len(others) < len(cells) and (len(set(others)) <= allowed or 3 * len(others) <= len(cells))


def _rare_lists(images: Images) -> Iterator[Finding]:
    odd = [(path, labels) for path, labels in zip(images.paths, images.texts, strict=False) if len(labels) != 1]
    has_several = any(labels for _, labels in odd)
    if odd and not images.unknown and (len(odd) <= max(1, RARE * len(images)) or not has_several):
        path, labels = odd[0]
        text = f"the task is several labels per image, only because of {counted(len(odd), 'image')}"
        example = f"{path} has {listed(labels) if labels else 'no label'}"
        yield Finding("rare lists", f"{text}: {example}", "if each image has one class, correct these rows")
