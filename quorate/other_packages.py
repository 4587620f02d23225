"""Finds what other projects have under the names that Quorate's packages had before 0.3, such as `infra`.

`old_paths` asks here before it answers for such a name, so those projects run as if Quorate were not installed.
"""

import os
import sys
from collections.abc import Collection, Sequence
from importlib import machinery
from importlib.machinery import ModuleSpec
from types import ModuleType

LOADERS = (
    (machinery.ExtensionFileLoader, machinery.EXTENSION_SUFFIXES),
    (machinery.SourceFileLoader, machinery.SOURCE_SUFFIXES),
    (machinery.SourcelessFileLoader, machinery.BYTECODE_SUFFIXES),
)


class CheckoutFinder(machinery.FileFinder):
    """Finds the modules at the top of a checkout, except the packages that belong into `quorate`.

    An editable install puts the checkout on `sys.path`. Python would prefer its `infra` to any folder of that name
    without an `__init__.py`, even to one beside the program.
    """

    def __init__(self, folder: str, hidden: Collection[str]) -> None:
        super().__init__(folder, *LOADERS)
        self._hidden = hidden

    def find_spec(self, name: str, target: ModuleType | None = None) -> ModuleSpec | None:
        """As in any folder, but None for a hidden name."""
        return None if name in self._hidden else super().find_spec(name, target)


def hide_in_checkouts(packages: Collection[str]) -> None:
    """Keep Python from finding these packages in the checkouts on `sys.path`."""
    for entry in sys.path:
        if isinstance(entry, str) and all(_is_linked(entry, package) for package in packages):
            folder = entry or os.getcwd()
            sys.path_importer_cache[folder] = CheckoutFinder(folder, packages)


def find_after(finder: object, name: str, path: Sequence[str] | None) -> ModuleSpec | None:
    """The spec that Python would find if it went on after this finder."""
    is_later = False
    for other in list(sys.meta_path):
        if is_later and hasattr(other, "find_spec") and (spec := other.find_spec(name, path)):
            return spec
        is_later = is_later or other is finder
    return None


def is_plain_folder(spec: ModuleSpec) -> bool:
    """Whether this is a namespace package with no Python file directly in it, such as a folder of data."""
    if spec.loader is not None or spec.submodule_search_locations is None:
        return False
    files = (file for folder in spec.submodule_search_locations for file in _files_in(folder))
    return not any(file.endswith(".py") for file in files)


def _files_in(folder: str) -> list[str]:
    try:
        return os.listdir(folder)
    except OSError:  # it is unreadable, or in a zip file
        return []


def _is_linked(folder: str, package: str) -> bool:
    """Whether the `quorate` in a folder links to the package beside it, with a link or, on Windows, a text file."""
    link = os.path.join(folder, "quorate", package)
    if os.path.islink(link):
        return os.path.realpath(link) == os.path.realpath(os.path.join(folder, package))
    return os.path.isfile(link)
