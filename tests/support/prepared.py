"""Tests that begin with the same steps, such as a first run, share their result and may still change it."""

import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

Step = Callable[[], Any]


class Prepared:
    """The current folder, with the cache in it. Its path never changes, because runs store absolute paths."""

    def __init__(self, root: Path, patch: pytest.MonkeyPatch) -> None:
        self.folder, self._root, self._patch = root / "now", root, patch
        self._kept: dict[tuple[Step, ...], tuple[Path, Any]] = {}
        self.folder.mkdir()
        patch.setenv("QUORATE_CACHE", str(self.folder / "cache"))

    def after(self, *steps: Step) -> Any:
        """Enter the folder as these steps leave an empty one, and return what the last one has returned."""
        if steps not in self._kept:
            result = self._take(steps)
            self._kept[steps] = shutil.copytree(self.folder, self._root / str(len(self._kept))), result
            return result
        copy, result = self._kept[steps]
        self._empty()
        shutil.copytree(copy, self.folder, dirs_exist_ok=True)
        return result

    def _take(self, steps: tuple[Step, ...]) -> Any:
        if not steps:
            return self._empty()
        self.after(*steps[:-1])
        result = steps[-1]()
        self._patch.chdir(self.folder)
        return result

    def _empty(self) -> None:
        self._patch.chdir(self._root)
        shutil.rmtree(self.folder)
        self.folder.mkdir()
        self._patch.chdir(self.folder)


@pytest.fixture(scope="module")
def prepared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prepared]:
    with pytest.MonkeyPatch.context() as patch:
        yield Prepared(tmp_path_factory.mktemp("prepared"), patch)
