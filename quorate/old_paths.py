"""Import paths of earlier releases keep working, with a warning that names the new one.

`workers.method` and `quorate.workers.method` are now `quorate.learning.method`. Other projects have names such as
`workers` too, and come first:

- A package or module of theirs has the name to itself. So has a folder with Python files directly in it.
- Any other folder keeps all that it holds, and our old modules fill only the gaps (`SharedFolder`).
- If their folder enters `sys.path` after we have answered for the name, we give way once it is asked for (`_give_way`).

`old_paths.pth` lies beside the installed package and loads this module when Python starts. So it imports little, and
loads the tables in `old_folders`, `old_modules` and `old_names` only for a name that no present module has.
"""

import contextlib
import functools
import importlib
import importlib.util
import os
import sys
import warnings
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, NamespaceLoader, PathFinder
from types import CodeType, ModuleType
from typing import Any

import quorate

PACKAGES = ("orchestrator", "workers", "schemas", "infra")


class OldPaths:
    """Finds and loads the old names, before Python would load a second copy of a module from a checkout.

    Base classes from `importlib.abc` would take longer to import than all the rest.
    """

    def __init__(self) -> None:
        self._asked_for: set[str] = set()

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """The spec of a module that has moved, or that of another project's module with such a name, or None."""
        package = name.partition(".")[0]
        if package == "quorate":
            return self.old_spec(name) if _has_moved(name) else None
        if package not in PACKAGES or name in self._asked_for:
            return None
        if name == package:
            return self._theirs_or_ours(name, None) if path is None else None  # pytest names the folder to look in
        parent_name = name.rpartition(".")[0]
        parent = sys.modules.get(parent_name)
        if isinstance(parent, OldModule):
            return self._in_old_package(name) if parent_name == package else self.old_spec(name)
        is_shared = isinstance(getattr(parent, "__loader__", None), SharedFolder)
        return self._theirs_or_ours(name, path) if is_shared else None

    def foreign_spec(self, name: str, path: Sequence[str] | None = None) -> ModuleSpec | None:
        """What Python would find without Quorate."""
        from quorate import other_packages  # noqa: PLC0415

        other_packages.hide_in_checkouts(PACKAGES)
        self._asked_for.add(name)  # another finder may ask all finders in turn
        try:
            return other_packages.find_after(self, name, path)
        finally:
            self._asked_for.discard(name)

    def _theirs_or_ours(self, name: str, path: Sequence[str] | None) -> ModuleSpec | None:
        from quorate import other_packages  # noqa: PLC0415

        theirs = self.foreign_spec(name, path)
        if theirs is None:
            return self.old_spec(name)
        if other_packages.is_plain_folder(theirs):
            theirs.loader = SharedFolder(theirs)
        return theirs

    def _in_old_package(self, name: str) -> ModuleSpec | None:
        """A module directly in one of PACKAGES, which no other project had when it was imported."""
        package = name.partition(".")[0]
        latecomer = self.foreign_spec(package)
        if latecomer and self.foreign_spec(name, list(latecomer.submodule_search_locations or ())):
            path = _give_way(package).__path__
            return self.find_spec(name, path) or self.foreign_spec(name, path)
        ours = self.old_spec(name)
        if ours is None and not _modules_in(sys.modules[package]):
            del sys.modules[package]  # the program may extend sys.path and try again
        return ours

    def old_spec(self, name: str) -> ModuleSpec | None:
        """The spec of our module that had this name, or None."""
        try:
            found = importlib.util.find_spec(new_paths(name)[0])
        except ModuleNotFoundError:
            return None
        if found is None:
            return None
        spec = ModuleSpec(name, self, origin=found.origin)  # type: ignore[arg-type]
        spec.has_location = found.has_location
        if found.submodule_search_locations is not None:
            spec.submodule_search_locations = [*found.submodule_search_locations, *old_folders(name)]
        return spec

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """A module that hands on what its successors hold."""
        warnings.warn(_told(spec.name), DeprecationWarning, stacklevel=2)
        return OldModule(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        """Let the old name of a file that has only changed its folder stand for the module itself.

        Other successors are loaded when they are asked for something.
        """
        name = module.__name__
        if name.startswith("quorate.") and name not in _moved() and not hasattr(module, "__path__"):
            sys.modules[name] = importlib.import_module(relocated(name))

    def get_resource_reader(self, name: str) -> Any:
        """For `importlib.resources`: the files of a package at its new place, or those of another project."""
        is_foreign = name in PACKAGES and self.foreign_spec(name)
        package = _give_way(name) if is_foreign else importlib.import_module(new_paths(name)[0])
        return package.__loader__.get_resource_reader(package.__name__)  # type: ignore[union-attr]

    def get_data(self, path: str) -> bytes | None:
        """For `pkgutil.get_data`: a file of ours, or else that of another project."""
        import pkgutil  # noqa: PLC0415

        package, _, resource = os.path.relpath(path, quorate.__path__[-1]).partition(os.sep)
        if package in PACKAGES and not os.path.exists(path) and self.foreign_spec(package):
            return pkgutil.get_data(_give_way(package).__name__, resource)
        with open(path, "rb") as file:
            return file.read()

    def get_code(self, name: str) -> CodeType | None:
        """The program behind `python -m name`."""
        print(f"warning: {_told(name)}", file=sys.stderr)
        found = importlib.util.find_spec(new_paths(name)[0])
        return found.loader.get_code(found.name) if found and found.loader else None  # type: ignore[attr-defined]


class SharedFolder(NamespaceLoader):
    """Loads another project's folder as the namespace package that it is. Names that it lacks may be old ones of ours.

    So a program can read its own `schemas/report/form.json`, and still import `Report` from `schemas.report`.
    """

    def __init__(self, spec: ModuleSpec) -> None:
        self._path = spec.submodule_search_locations  # as Python sets it; it follows changes of sys.path

    def exec_module(self, module: ModuleType) -> None:
        """Give the package its way to the old names."""

        def find(name: str) -> Any:
            package = module.__name__
            is_theirs = name.startswith("__") or FINDER.foreign_spec(f"{package}.{name}", module.__path__)
            if is_theirs or package in PACKAGES or not FINDER.old_spec(package):  # PACKAGES held only modules
                raise AttributeError(f"module {package!r} has no attribute {name!r}")
            found = getattr(*_home(package, name))
            warnings.warn(_told(package), DeprecationWarning, stacklevel=2)
            return found

        vars(module).update(__file__=None, __getattr__=find)


class OldModule(ModuleType):
    """An old name of one or several modules. Reading, setting and deleting a name happens where that name is now."""

    def __getattr__(self, name: str) -> Any:
        if self.__name__ in PACKAGES and _is_for_latecomer(self.__name__, name):
            return getattr(_give_way(self.__name__), name)
        return _loaded_module(self.__name__, name) or getattr(*_home(self.__name__, name))

    def __setattr__(self, name: str, value: Any) -> None:
        if not isinstance(value, ModuleType):  # the import system sets the modules of a package
            with contextlib.suppress(AttributeError):  # a new name stays here
                return setattr(*_home(self.__name__, name), value)
        return super().__setattr__(name, value)

    def __delattr__(self, name: str) -> None:
        if name in vars(self):
            super().__delattr__(name)
        else:
            delattr(*_home(self.__name__, name))

    def __dir__(self) -> list[str]:
        return sorted({*super().__dir__(), *self.__all__})

    @property
    def __all__(self) -> list[str]:
        names = {name for path in new_paths(self.__name__) for name in dir(importlib.import_module(path))}
        names.update(*(_lost_names(path) for path in (self.__name__, *new_paths(self.__name__))))
        return sorted(name for name in names if not name.startswith("_") and hasattr(self, name))


def keep_released_names(module: str) -> None:
    """Let a module still offer the names that RENAMED lists for it, and a package its moved modules.

    A `__getattr__` in the module itself would make mypy accept any name from it.
    """
    present = vars(sys.modules[module])

    def find(name: str) -> Any:
        if name == "__all__":
            return [own for own in (*present, *_lost_names(module)) if not own.startswith("_")]
        may_be_old = not (name.startswith("__") or _is_present(f"{module}.{name}"))  # each import asks for these
        if may_be_old and (moved := _loaded_module(module, name)):
            return moved
        if may_be_old and name in _lost_names(module):
            return getattr(OldModule(module), name)
        raise AttributeError(f"module {module!r} has no attribute {name!r}")

    present["__getattr__"] = find


def renamed(name: str) -> str:
    """The present name of a module or package, which any other one keeps."""
    return new_paths(name)[0] if name.partition(".")[0] in PACKAGES else relocated(name)


def new_paths(name: str) -> list[str]:
    """Where the contents of a module are now, also if they have moved twice."""
    if name not in _moved() and name.startswith("quorate."):
        return [relocated(name)]
    paths = [f"quorate.{new}" for new in _moved().get(name, name).split()]
    return [now for path in paths for now in new_paths(path)]


def old_folders(package: str) -> list[str]:
    """The folders that still exist under the old name of a package. Users may have files of their own there."""
    parts = package.removeprefix("quorate.").split(".")
    return [folder for root in quorate.__path__ if os.path.isdir(folder := os.path.join(root, *parts))]


def relocated(name: str) -> str:
    """See `old_folders.relocated`."""
    from quorate import old_folders  # noqa: PLC0415

    return old_folders.relocated(name)


def _moved() -> dict[str, str]:
    from quorate.old_modules import MOVED  # noqa: PLC0415

    return MOVED


def _lost_names(module: str) -> dict[str, str]:
    from quorate.old_names import RENAMED  # noqa: PLC0415

    return RENAMED.get(module, {})


def _is_present(name: str) -> bool:
    """Whether a present package has a file for this module. A folder that an upgrade has left behind is none."""
    package = sys.modules.get(name.rpartition(".")[0])
    folders = () if isinstance(package, OldModule) else getattr(package, "__path__", ())
    found = PathFinder.find_spec(name, folders)
    return bool(found and found.origin)


def _loaded_module(package: str, name: str) -> ModuleType | None:
    """A module that has left the package. As in any package, it is an attribute once somebody has imported it."""
    old = f"{package}.{name}"
    return importlib.import_module(old) if relocated(old) != old and relocated(old) in sys.modules else None


@functools.cache  # `mock.patch` deletes a name before it restores it
def _home(module: str, name: str) -> tuple[ModuleType, str]:
    """The module that holds a name of an old one, and what it is called there. Raises AttributeError."""
    home, _, new_name = _lost_names(module).get(name, name).rpartition(".")
    paths = [relocated(f"quorate.{home}")] if home else new_paths(module)
    for path in () if name.startswith("__") else paths:
        successor = importlib.import_module(path)
        found = getattr(successor, new_name, None)
        if found is not None and not isinstance(found, ModuleType):  # modules have old names of their own
            return successor, new_name
    raise AttributeError(f"module {module!r} has no attribute {name!r}")


def _has_moved(name: str) -> bool:
    """Whether a name within `quorate` is an old one."""
    return name != "quorate" and not _is_present(name) and (name in _moved() or relocated(name) != name)


def _told(name: str) -> str:
    return f"{name} is now {' and '.join(new_paths(name))}"


def _is_for_latecomer(package: str, name: str) -> bool:
    """Whether another project's package has entered `sys.path` since, and ours has no module of this name."""
    if name.startswith("__") or FINDER.foreign_spec(package) is None:
        return False
    return FINDER.old_spec(f"{package}.{name}") is None


def _give_way(package: str) -> ModuleType:
    """Import another project's package in place of ours. Our modules that the program has imported stay in it."""
    if not isinstance(sys.modules.get(package), OldModule):
        return importlib.import_module(package)
    ours = sys.modules.pop(package)
    theirs = importlib.import_module(package)
    for name, module in _modules_in(ours).items():
        vars(theirs).setdefault(name, module)
    return theirs


def _modules_in(package: ModuleType) -> dict[str, ModuleType]:
    return {name: value for name, value in vars(package).items() if isinstance(value, ModuleType)}


keep_released_names(__name__)
FINDER = OldPaths()
sys.meta_path.insert(0, FINDER)
