"""Projects with their own `infra`, `schemas`, `workers` or `orchestrator` run as if Quorate were not installed.

Each program runs in a new Python without site-packages: once without Quorate, and once with it. A wheel has only
`quorate`, and an editable install also has the top of the checkout on `sys.path`.
"""

import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path

import pytest

from quorate.old_paths import PACKAGES

ROOT = Path(__file__).parents[2]
LIBRARIES = sysconfig.get_path("purelib")
START = """
import runpy, sys
quorate, libraries, *sys.argv = sys.argv[1:]
sys.path.append(libraries)
if quorate:
    sys.path.append(quorate)
    import quorate.old_paths
sys.path.insert(0, "")
exec(sys.argv[0])
"""
MINE = "OWNER = 'me'"
MAIN = "print('me')"
FINDER = """
import importlib.util, sys
class Editable:
    def find_spec(self, name, path=None, target=None):
        if name == "NAME":
            return importlib.util.spec_from_file_location(name, "elsewhere/__init__.py")
sys.meta_path.append(Editable())
"""
ASKS_ALL_FINDERS = """
import sys
class Tracer:
    def find_spec(self, name, path=None, target=None):
        return next(filter(None, (f.find_spec(name, path) for f in sys.meta_path if f is not self)), None)
sys.meta_path.append(Tracer())
"""
RETRY = """
try:
    {0}
except ImportError:
    sys.path.append("lib")
    {0}
print(OWNER)
"""
READ = "from importlib.resources import files; print(files({!r}).joinpath({!r}).read_text())"
GET_DATA = "import pkgutil; print(pkgutil.get_data('NAME', 'user.json').decode())"
DEEP = "from NAME.aws.stack import OWNER; print(OWNER)"

PROJECTS = {
    "deep": ({"NAME/aws/stack.py": MINE}, DEEP),
    "deeper": ({"NAME/a/b/c/d.py": MINE}, "from NAME.a.b import c; import NAME.a.b.c.d; print(c.d.OWNER)"),
    "no __init__": ({"NAME/camera.py": MINE}, "from NAME import camera; print(camera.OWNER)"),
    "a module": ({"NAME.py": MINE}, "import NAME; print(NAME.OWNER)"),
    "one of our names": ({"NAME/OURS.py": MINE}, "from NAME.OURS import OWNER; print(OWNER)"),
    "below one of our names": ({"NAME/OURS/x/y.py": MINE}, "from NAME.OURS.x import y; print(y.OWNER)"),
    "data": ({"NAME/user.json": "me"}, READ.format("NAME", "user.json")),
    "deep data": ({"NAME/OURS/v1/user.json": "me"}, READ.format("NAME.OURS", "v1/user.json")),
    "get_data": ({"NAME/__init__.py": "", "NAME/user.json": "me"}, GET_DATA),
    "listing": (
        {"NAME/me/__init__.py": ""},
        "import NAME, pkgutil; print(*(module.name for module in pkgutil.iter_modules(NAME.__path__)))",
    ),
    "-m": ({"NAME/aws/deploy.py": MAIN}, "runpy.run_module('NAME.aws.deploy', run_name='__main__')"),
    "-m of the folder": ({"NAME/__main__.py": MAIN}, "runpy.run_module('NAME', run_name='__main__')"),
    "zip": ({"lib.zip/NAME/aws/stack.py": MINE}, f"sys.path.append('lib.zip'); {DEEP}"),
    "zipped package": (
        {"lib.zip/NAME/__init__.py": "", "lib.zip/NAME/user.json": "me"},
        f"sys.path.append('lib.zip'); {GET_DATA}",
    ),
    "behind Quorate": ({"lib/NAME/__init__.py": MINE}, "sys.path.append('lib'); import NAME; print(NAME.OWNER)"),
    "editable finder": ({"elsewhere/__init__.py": MINE}, FINDER + "import NAME; print(NAME.OWNER)"),
    "tracing finder": ({"lib/NAME/__init__.py": MINE}, ASKS_ALL_FINDERS + RETRY.format("from NAME import OWNER")),
    "second portion": (
        {"NAME/notes.txt": "", "lib/NAME/aws/stack.py": MINE},
        f"import NAME; sys.path.append('lib'); {DEEP}",
    ),
    "second try": ({"lib/NAME/aws/stack.py": MINE}, RETRY.format("from NAME.aws.stack import OWNER")),
    "second try of a name": ({"lib/NAME.py": MINE}, RETRY.format("from NAME import OWNER")),
    "optional module": (
        {"NAME/camera.py": ""},
        "try:\n    import NAME.OURS\nexcept ImportError:\n    print('me')",
    ),
}
"""The files of each project, and a program that prints `me`. OURS is a module that Quorate had in the package NAME."""

OURS = {"orchestrator": "keys", "workers": "data", "schemas": "errors", "infra": "clock"}


@pytest.fixture(scope="module", params=["wheel", "editable"])
def installed(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> str:
    """The folder that installing Quorate adds to `sys.path`."""
    if request.param == "editable":
        return str(ROOT)
    site = tmp_path_factory.mktemp("site")
    (site / "quorate").symlink_to(ROOT / "quorate")
    return str(site)


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        archive, is_zipped, inner = name.partition(".zip/")
        if is_zipped:
            write_zipped(folder / f"{archive}.zip", inner, text)
        else:
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)


def write_zipped(archive: Path, name: str, text: str) -> None:
    with zipfile.ZipFile(archive, "a") as opened:
        for parent in Path(name).parents[:-1]:
            if f"{parent.as_posix()}/" not in opened.namelist():
                opened.mkdir(parent.as_posix())
        opened.writestr(name, text)


def output(program: str, folder: Path, quorate: str) -> str:
    words = [sys.executable, "-I", "-S", "-W", "ignore", "-c", START, quorate, LIBRARIES, program]
    ran = subprocess.run(words, cwd=folder, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


def for_all_packages(folder: Path, files: dict[str, str], program: str) -> str:
    """Write the files under each of the four names. Returns a program that does its work for each."""
    programs = []
    for package in PACKAGES:

        def filled(text: str, package: str = package) -> str:
            return text.replace("NAME", package).replace("OURS", OURS[package])

        write(folder, {filled(name): text for name, text in files.items()})
        programs.append(f"before = sys.path[:], sys.meta_path[:]\n{filled(program)}\nsys.path, sys.meta_path = before")
    return "\n".join(programs)


@pytest.mark.parametrize("project", PROJECTS)
def test_a_project_runs_as_without_quorate(project: str, installed: str, tmp_path: Path) -> None:
    program = for_all_packages(tmp_path, *PROJECTS[project])
    assert output(program, tmp_path, installed).split() == ["me"] * 4


@pytest.mark.parametrize("project", [name for name in PROJECTS if name != "tracing finder"])
def test_these_projects_run_without_quorate(project: str, tmp_path: Path) -> None:
    assert output(for_all_packages(tmp_path, *PROJECTS[project]), tmp_path, "").split() == ["me"] * 4


@pytest.mark.parametrize(
    ("files", "program"),
    [
        ({"lib/NAME/aws/stack.py": MINE}, DEEP),
        ({"lib/NAME/OURS.py": MINE}, "from NAME import OURS; print(OURS.OWNER)"),
        ({"lib/NAME/__init__.py": MINE}, "import NAME; print(NAME.OWNER)"),
        ({"lib/NAME/user.json": "me"}, READ.format("NAME", "user.json")),
        ({"lib/NAME/__init__.py": "", "lib/NAME/user.json": "me"}, GET_DATA),
    ],
)
def test_a_folder_that_comes_after_we_have_answered_gets_its_name(
    files: dict[str, str], program: str, installed: str, tmp_path: Path
) -> None:
    program = for_all_packages(tmp_path, files, f"import NAME; sys.path.append('lib'); {program}")
    assert output(program, tmp_path, installed).split() == ["me"] * 4


OLD_PROGRAM = """
import infra.clock
from schemas.errors import ConfigError
sys.path.append("lib")
import infra.aws.stack
from quorate.infra import clock
from quorate.schemas import errors
from importlib.resources import files
assert ConfigError is errors.ConfigError and infra.clock.Clock is clock.Clock
print(infra.aws.stack.OWNER, files("schemas.errors").joinpath("404.json").read_text())
"""


@pytest.mark.parametrize("folder", [".", "lib"])
def test_an_old_program_has_our_modules_beside_its_own_folders(folder: str, installed: str, tmp_path: Path) -> None:
    write(tmp_path, {f"{folder}/infra/aws/stack.py": MINE, "schemas/errors/404.json": "me"})
    assert output(OLD_PROGRAM, tmp_path, installed).split() == ["me", "me"]


def test_the_other_folders_of_a_checkout_hide_none_of_a_project(tmp_path: Path) -> None:
    names = {file.parent.name for file in ROOT.glob("*/*.py")} - {"quorate"}
    assert {"benchmarks", "scripts", "tests"} <= names
    write(tmp_path, {f"{name}/mine.py": MINE for name in names})
    program = "\n".join(f"from {name}.mine import OWNER; print(OWNER)" for name in names)
    assert output(program, tmp_path, str(ROOT)).split() == ["me"] * len(names)


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["prepend", "importlib"])
def test_pytest_runs_the_tests_of_a_project(mode: str, installed: str, tmp_path: Path) -> None:
    test = "from NAME.aws.stack import OWNER\ndef test_owner():\n    assert OWNER == 'me'"
    for package in PACKAGES:
        write(tmp_path / package, {"aws/stack.py": MINE, f"tests/test_{package}.py": test.replace("NAME", package)})
    program = f"""
import os, pytest
os.environ |= {{"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}}
sys.exit(pytest.main(["-q", "-W", "error", "--import-mode={mode}", *{PACKAGES}]))
"""
    assert "4 passed" in output(program, tmp_path, installed)
