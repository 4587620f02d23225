"""The import paths of earlier releases: before 0.3 `workers.method`, and not `quorate.workers.method`.

modules.txt lists every module of the last release before 0.3, and modules_of_0_3.txt those of 0.3. The lists of
later releases have only their further modules.
"""

import importlib
import importlib.util
import re
import subprocess
import sys
from pathlib import Path

import pytest

from quorate import old_paths
from quorate.infra.plugins import names, plugin_class
from quorate.learning.method import Method
from quorate.old_folders import relocated
from quorate.old_names import RENAMED
from tests.support.sources import product_files

HERE = Path(__file__).parent
MODULES = (HERE / "modules.txt").read_text().split()
MOVED_SINCE = [name for name in old_paths.MOVED if name.startswith("quorate.")]
PROGRAMS = ("infra._workbook", "quorate.infra._workbook")
"""Never imported: they are started."""


@pytest.mark.parametrize("name", [name for name in MODULES + MOVED_SINCE if name not in PROGRAMS])
def test_every_module_still_has_its_old_name(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, name, raising=False)  # another test may have imported it
    with pytest.warns(DeprecationWarning, match="is now quorate") as said:
        importlib.import_module(name)
    assert f"{name} is now {' and '.join(old_paths.new_paths(name))}" in {str(w.message) for w in said}
    for new in old_paths.new_paths(name):
        importlib.import_module(new)


@pytest.mark.filterwarnings("ignore:.* is now quorate:DeprecationWarning")
@pytest.mark.parametrize("release", ["0_3", *(f"0_{minor}" for minor in range(9, 30)), "0_31", "0_32", "0_33"])
def test_no_module_of_a_release_is_missing(release: str) -> None:
    released = (HERE / f"modules_of_{release}.txt").read_text().split()
    assert [name for name in released if importlib.util.find_spec(name) is None] == []


@pytest.mark.filterwarnings("ignore:.* is now quorate:DeprecationWarning")
def test_an_old_name_gives_the_same_classes_and_plugins() -> None:
    assert importlib.import_module("workers.method").Method is Method
    assert names("workers.methods") == names("quorate.workers.methods")
    fedclip = plugin_class("quorate.workers.methods", "fedclip")
    assert plugin_class("workers.methods", "fedclip") is fedclip
    assert plugin_class("workers.methods", "workers.methods.fedclip:FedClip") is fedclip


def test_a_module_runs_under_its_old_name(tmp_path: Path) -> None:
    words = [sys.executable, "-m", "orchestrator.cli", "version"]
    ran = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True, check=True)
    assert ran.stderr == "warning: orchestrator.cli.__main__ is now quorate.cli.__main__\n"


TABLES_LOADED = """
import sys, quorate.old_paths
def show(): print(*(name for name in ("folders", "modules", "names") if f"quorate.old_{name}" in sys.modules))
show()
from quorate.schemas import messages
from quorate.schemas.messages import Task
show()
from schemas.log import Share
show()
"""


def test_only_an_old_name_loads_the_tables(tmp_path: Path) -> None:
    words = [sys.executable, "-c", TABLES_LOADED]
    ran = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True, check=True)
    assert ran.stdout.splitlines() == ["", "", "folders modules names"]


def test_no_present_module_hides_an_old_name() -> None:
    lost = {f"{module}.{name}" for module, names in RENAMED.items() for name in names}
    present = [f"quorate.{name}" for name in product_files()]
    assert [name for name in present if name in lost or old_paths.new_paths(name) != [name]] == []


PROJECT = """
import infra, schemas, workers.camera, orchestrator
from quorate.workers.method import Method
assert (infra.OWNER, schemas.OWNER, workers.camera.OWNER, orchestrator.OWNER) == ("me",) * 4
"""


def test_a_project_may_have_packages_of_the_same_names(tmp_path: Path) -> None:
    for name in old_paths.PACKAGES:
        (tmp_path / name).mkdir()
        (tmp_path / name / "__init__.py").write_text("OWNER = 'me'")
    (tmp_path / "workers" / "camera.py").write_text("OWNER = 'me'")
    (tmp_path / "main.py").write_text(PROJECT)
    subprocess.run([sys.executable, "main.py"], cwd=tmp_path, check=True)


def old_imports(source: str) -> list[str]:
    """The imports of `quorate.compat` and of old paths."""
    found = []
    for statement in re.findall(r"^ *((?:from \S+ )?import (?:\([^)]*\)|[\w., ]+))(?: #.*)?$", source, re.MULTILINE):
        words = [word for word in re.findall(r"[\w.]+", statement) if word not in ("from", "import")]
        found += [words[0], *(f"{words[0]}.{word}" for word in words[1:])] if statement[0] == "f" else words
    packages = ("quorate.compat.", *(f"{package}." for package in old_paths.PACKAGES))
    return [
        name for name in found if name in old_paths.MOVED or relocated(name) != name or f"{name}.".startswith(packages)
    ]


def test_the_product_imports_no_wrapper_and_no_old_path() -> None:
    files = [file for name, file in product_files().items() if not name.startswith("compat")]
    assert {file: found for file in files if (found := old_imports(file.read_text()))} == {}


@pytest.mark.parametrize(
    "source",
    [
        "from quorate import compat",
        "def f():\n    from quorate.compat.tables import read_table  # noqa",
        "from quorate.workers.data import (\n    images,\n    layouts,\n)",
        "import workers.method",
        "from quorate.workers import tensors",
    ],
)
def test_such_an_import_is_found(source: str) -> None:
    assert old_imports(source)
