"""Names the cells for which a column was not taken, or that have turned one class per image into several labels."""

from collections.abc import Iterator, Sequence

from quorate.orchestrator.discovery.propose.columns import ROLE_NAMES
from quorate.orchestrator.discovery.propose.files import Files
from quorate.orchestrator.discovery.propose.sheets import Sheet
from quorate.orchestrator.discovery.reading import Choices
from quorate.orchestrator.formatting import counted, listed
from quorate.schemas.validation_errors import shorten
from quorate.workers.data.findings import Finding
from quorate.workers.data.images import Images
from quorate.workers.data.reading.cells import FLAGS, MAYBE_MISSING, MISSING
from quorate.workers.data.reading.part_names import part_named
from quorate.workers.data.reading.recipe import Recipe
from quorate.workers.data.reading.tables import plain

RARE = 0.1
"""If at most this share of the images do not have exactly one label, those may be slips."""

UNCERTAIN = {"", "-1", "-1.0", *MISSING, *MAYBE_MISSING}


def odd_cells(recipe: Recipe, images: Images, files: Files) -> list[Finding]:
    """Warnings about the main table of a recipe that `init` has proposed."""
    family = files.family_of(recipe)
    if family is None:
        return []
    columns = (own for columns, _ in family.members for own in _unused_columns(columns.sheet, recipe, files.choices))
    return [*dict(columns).values(), *(() if "labels" in files.choices.columns else _rare_lists(recipe, images))]


def _unused_columns(sheet: Sheet, recipe: Recipe, choices: Choices) -> Iterator[tuple[str, Finding]]:
    """Each column that looks like a label or the split but has other cells too, with a warning."""
    used = {plain(column.title) for column in recipe.columns}
    cells = {title: sheet.values(i) for i, title in enumerate(sheet.header) if title and i != sheet.path}
    label = cells.get(recipe.main_column("class"), [])
    has_flags = (recipe.flags or _may_be_flags(label)) and not choices.names_classes
    for title in (title for title in cells if plain(title) not in used):
        if has_flags and _may_be_flags(cells[title]):
            are_known, needed = [cell.lower() in FLAGS for cell in cells[title]], "0 or 1"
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
    others = [cell for cell in cells if cell.lower() not in FLAGS]
    return len(others) < len(cells) and (UNCERTAIN.issuperset(others) or 3 * len(others) <= len(cells))


def _rare_lists(recipe: Recipe, images: Images) -> Iterator[Finding]:
    odd = [(path, labels) for path, labels in zip(images.paths, images.texts, strict=False) if len(labels) != 1]
    if recipe.target == "labels" and 0 < len(odd) <= max(1, RARE * len(images)):
        path, labels = odd[0]
        text = f"the task is several labels per image, only because of {counted(len(odd), 'image')}"
        example = f"{path} has {listed(labels) if labels else 'no label'}"
        yield Finding("rare lists", f"{text}: {example}", "if each image has one class, correct these rows")
