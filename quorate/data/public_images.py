"""Lists and judges the public images of an experiment. They belong to no owner, and their labels are not used."""

import os
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from quorate.data.images import ListedImage, check_files
from quorate.data.reading.dicom_files import without_extras
from quorate.data.reading.file_tree import is_folder, list_files
from quorate.data.reading.loader import load_images
from quorate.data.reading.other_sources import other_source, refuse_other_source
from quorate.data.reading.recipe import Recipe
from quorate.infra.plugins import load
from quorate.infra.terminal.formatting import counted
from quorate.schemas.base import Choice
from quorate.schemas.collected_errors import collect_errors
from quorate.schemas.errors import DataError
from quorate.schemas.method_profile import profile_of

FEW = 50
"""Fewer images get a warning."""


def read_public(choice: Choice, cache: Path, allowed: Collection[str] | None = None) -> tuple[Path, ...]:
    """Return the files of a data set. A `folder` needs no class folders. Raises DataError, PluginError."""
    dataset = load("quorate.data.datasets", choice, allowed=allowed)
    try:
        with collect_errors() as damaged:
            paths = _in_folder(dataset.params.recipe()) if choice.name == "folder" else dataset.images(cache).paths
        if damaged:
            raise damaged[0]
    except DataError as e:
        raise about_public(e) from None
    return tuple(paths)


def about_public(error: DataError) -> DataError:
    """Return the error of a data set, reworded for the key `public`."""
    return DataError(f"public images: {error.message}", hint=error.hint.replace("data.params", "public.params"))


def require_enough(count: int, method: str) -> None:
    """Raise DataError if the method can do nothing with so many public images."""
    if count < (fewest := profile_of(method).fewest_public_images):
        message = f"method {method} needs at least {counted(fewest, 'public image')}, but has {count}"
        raise DataError(message, hint="add images that are like those of the owners")


def public_warnings(paths: Sequence[Path], of_owners: Iterable[Path] = ()) -> Iterator[str]:
    """Yield a warning if the public images are few, and one if they are files of the owners too."""
    if len(paths) < FEW:
        yield f"distillation has only {counted(len(paths), 'public image')} to learn from (add more)"
    if shared := len({*map(os.path.realpath, paths)}.intersection(map(os.path.realpath, of_owners))):
        yield (
            f"the owners' data contain {counted(shared, 'public image')}, so the run may learn from its test images "
            "(keep the public images in a folder of their own)"
        )


def _in_folder(recipe: Recipe) -> Sequence[Path]:
    """Class folders are read as such, because their order decides the results of earlier experiments."""
    if recipe != Recipe(root=recipe.root, exclude=recipe.exclude, on_unreadable=recipe.on_unreadable):
        return load_images(recipe).paths
    with suppress(DataError), collect_errors() as misplaced:
        paths = load_images(recipe).paths
        if not misplaced:
            return paths
    return _at_any_depth(recipe)


def _at_any_depth(recipe: Recipe) -> list[Path]:
    root = recipe.root or Path()
    refuse_other_source(root)
    if not is_folder(root):
        raise DataError(f"there is no folder {root}", hint="name a folder of images, which need no labels")
    tree = list_files(root, recipe.exclude)
    if not tree.images:
        empty = DataError(f"{root} contains no images", hint="add images that are like those of the owners")
        raise other_source(root / path for path in tree.others) or empty
    listed, _ = without_extras([ListedImage("", "", root / path) for path in tree.images])
    return [image.path for image in check_files(listed, root, recipe.on_unreadable)[0]]
