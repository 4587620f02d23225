"""Finds captions in a text file beside each image, and decides between captions and classes."""

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from pathlib import PurePosixPath

from quorate.data.findings import Finding, note
from quorate.data.reading.caption_files import are_phrases, are_reports, lines_beside, names_beside
from quorate.data.reading.fields import Beside
from quorate.data.reading.file_tree import FileTree
from quorate.data.reading.recipe import Recipe
from quorate.discovery.options import Option
from quorate.discovery.propose.columns import Columns, divide_alike
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.layout_roles import ANY_DEPTH, field_in, widened
from quorate.discovery.propose.levels import layout_of, levels_of, role
from quorate.discovery.propose.sheets import sample
from quorate.discovery.propose.tables import FEW_NAMESAKES, LAST_RESORT
from quorate.discovery.reading import Reading
from quorate.infra.terminal.formatting import listed
from quorate.schemas.errors import DataError

RULES = {
    "reports": "the text files have headings or wrapped lines, so each is one caption",
    "lines": "each line is one caption",
}
SUFFIXES = (".caption", ".txt", ".TXT")
"""The first file counts, because kohya's tools put tags into `.txt` beside `.caption`."""

MANY_STUDIES = 10
MOST_VIEWS = 4


def readings_beside(files: Files) -> list[Reading]:
    """Return the reading of the text files beside the images, if the user names them or they have phrases."""
    tree, choices = files.tree, files.choices
    chosen = [text.removeprefix("*") for text in choices.roles.get("caption", ())]
    if choices.names_classes and not chosen:
        return []
    suffixes = chosen or [suffix for suffix in SUFFIXES if _are_captions(tree, suffix)]
    paths = sorted({path for suffix in suffixes for path in _having(tree, suffix)})
    if not chosen and len(paths) <= min(FEW_NAMESAKES, len(tree.images) // 2):
        return []
    if not paths and (hint := text_files_hint(tree)):
        raise DataError(f"no image in {tree.root} has a file {listed(choices.roles['caption'])} beside it", hint=hint)
    layout = choices.layout or (_layout(tree, paths) if paths else ANY_DEPTH,)
    recipe = Recipe(root=tree.root, layout=layout).with_role("caption", *map(Beside, suffixes))
    return [Reading(recipe, len(paths), score=LAST_RESORT)]


def text_files_hint(tree: FileTree) -> str:
    """Say how to read the text files that have the names of images as captions; empty if there are none."""
    names = {PurePosixPath(name).name for path in tree.images for name in names_beside(path, "")}
    for file in map(PurePosixPath, tree.others):
        if file.suffix in SUFFIXES and file.stem in names:
            option = Option(roles={"caption": (f"*{file.suffix}",)})
            cure = f"add {option}" if _having(tree, file.suffix) else "move each into the folder of its image"
            return f"if files such as {file} have captions, {cure}"
    return ""


def lines_or_reports(recipe: Recipe, files: Files) -> list[Finding]:
    """Say how text files with several lines are read."""
    findings = []
    for suffix in (own.suffix for own in recipe.roles.get("caption", ()) if isinstance(own, Beside)):
        texts = _sampled_lines(files.tree, suffix)
        if example := next((path for path, lines in texts.items() if len(lines) > 1), None):
            kind = "reports" if are_reports(texts.values()) else "lines"
            findings.append(note(kind, f"{RULES[kind]}, as for {example}"))
    return findings


def classes_or_captions(readings: Sequence[Reading], files: Files) -> list[Reading]:
    """Return the readings without guessed captions if there are plausible classes, and else with them."""
    if files.choices.names_classes or not any(own.recipe.target == "caption" for own in readings):
        return list(readings)
    readings = [own for own in readings if not (own.is_folder and own.classes and _has_false_classes(own, files))]
    if any(own.score > LAST_RESORT for own in readings):
        return [own for own in readings if own.score != LAST_RESORT]
    # The first of equals wins. A derived file has the longer name, as `Flickr8k.lemma.token.txt` does.
    return sorted(readings, key=lambda own: (own.is_folder, len(str(own.recipe.file))))


def unused_captions(recipe: Recipe, files: Files) -> list[Finding]:
    """Say how to train on other captions: those of a second file, or those beside the preselected classes."""
    if recipe.target == "caption" and recipe.file:
        others = [
            own.file.name for own in files.families if own.file != recipe.file and "caption" in own.members[0][0].roles
        ]
        text = f"the captions are those of {recipe.file.name}, and not those of {listed(others)}"
        return (
            [Finding("unused captions", text, "to use another file, name it in place of the folder")] if others else []
        )
    if recipe.target == "caption" or files.choices.names_classes or files.is_huggingface:
        return []
    names = caption_fields(files)
    options = (f"to train on them instead of classes, add {Option(roles={'caption': (name,)})}" for name in names[:1])
    return [Finding("unused captions", "the images also have captions", option=own, level="note") for own in options]


def caption_fields(files: Files) -> list[str]:
    """Return the columns that seem to have captions, or else the text files beside the images, such as `*.txt`."""
    names = [title for family in files.families if (title := family.members[0][0].caption_title)]
    if names or files.is_table:
        return names
    return [str(own.recipe.roles["caption"][0]) for own in readings_beside(files)]


def _has_false_classes(reading: Reading, files: Files) -> bool:
    """Whether the class folders of captioned images are batches or studies, or owners by the user or the tables."""
    layout = reading.layout[0]
    if _are_batches(list(reading.classes)) or field_in(layout, "class") in files.choices.roles.get("owner", ()):
        return True
    tables = [(own, fields) for family in files.families for own, fields in family.members if "caption" in own.roles]
    if _are_studies(reading.classes) or any(_are_groups(reading.classes, own) for own, _ in tables):
        return True
    owners = {name for own, _ in tables if "client" in own.roles for name in own.sheet.values(own.roles["client"])}
    if not layout.endswith("{class}/*"):  # such as `north/captions.json` beside `north/images`
        owners |= {fields.get("owner", "") for _, fields in tables}
    return reading.classes.keys() <= owners


def _are_studies(folders: Counter[str]) -> bool:
    """Whether there are many folders, and most have too few images for a class."""
    return len(folders) >= MANY_STUDIES and 2 * sum(count <= MOST_VIEWS for count in folders.values()) > len(folders)


def _are_groups(folders: Counter[str], columns: Columns) -> bool:
    """Whether each folder holds one group of a table."""
    if "group" not in columns.roles:
        return False
    parents = [PurePosixPath(path).parent.name for path in columns.sheet.values(columns.sheet.path)]
    return folders.keys() >= set(parents) and divide_alike(parents, columns.sheet.values(columns.roles["group"]))


def _having(tree: FileTree, suffix: str) -> list[str]:
    others = {path for path in tree.others if path.endswith(suffix)}
    return [path for path in tree.images if not others.isdisjoint(names_beside(path, suffix))] if others else []


def _sampled_lines(tree: FileTree, suffix: str) -> dict[str, list[str]]:
    """The lines beside some of the images, without the files that cannot be read."""
    texts = {}
    for path in sample(_having(tree, suffix)):
        with suppress(DataError):
            texts[path] = lines_beside(tree.root / path, suffix)
    return texts


def _are_captions(tree: FileTree, suffix: str) -> bool:
    texts = _sampled_lines(tree, suffix)
    whole = are_reports(texts.values())
    lines = [text for own in texts.values() if own for text in ([" ".join(own)] if whole else own)]
    if not lines:
        return len(texts) < len(sample(_having(tree, suffix)))  # the reader then says what is wrong
    return len(set(lines)) > 1 and are_phrases(lines)


def _layout(tree: FileTree, paths: Sequence[str]) -> str:
    """The layout of the folders that all these paths have, with their owners, groups and split."""
    levels = levels_of(tree.root, sorted(paths, key=lambda path: path.count("/")))
    free = (level for level in levels if level.pattern is None and not _are_batches(list(level.distinct)))
    return widened(layout_of(levels, {level.depth: role(level, None) for level in free}), paths, 1.0, ANY_DEPTH)


def _are_batches(names: Sequence[str]) -> bool:
    """Whether folders are img2dataset's shards."""
    return "00000" in names and all(map(str.isdecimal, names))
