"""Programs and plugins that were written for the folders of release 0.22."""

import importlib
import pickle
import pkgutil
import subprocess
import sys
from importlib import resources
from pathlib import Path
from unittest import mock

import pytest

import quorate
from quorate.data.encoding import features
from quorate.infra import plugins
from quorate.learning.methods.fedclip import FedClip
from quorate.old_folders import relocated
from quorate.old_modules import MOVED
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.orchestrator.storage import run_folder
from quorate.schemas.base import Choice
from tests.support.embedded import run
from tests.support.small_runs import SYNC, small
from tests.support.toys import paint

pytestmark = pytest.mark.filterwarnings("ignore:.* is now quorate:DeprecationWarning")
HERE = Path(__file__).parent
RELEASED = sorted({name for file in HERE.glob("modules_of_*.txt") for name in file.read_text().split()})
RELOCATED = [name for name in RELEASED if name not in MOVED and relocated(name) != name and "__main__" not in name]


def test_the_old_name_of_a_file_is_the_module_itself_and_a_package_has_its_names():
    assert len(RELOCATED) > 500
    for name in RELOCATED:
        old, new = importlib.import_module(name), importlib.import_module(relocated(name))
        if hasattr(new, "__path__"):
            assert all(getattr(old, own) is getattr(new, own) for own in getattr(new, "__all__", ())), name
        else:
            assert old is new, name


def test_an_old_package_lists_its_modules_and_has_those_that_are_loaded(old_workers):
    methods = importlib.import_module("quorate.workers.methods")
    assert methods.fedclip.FedClip is FedClip
    assert "fedclip" in [module.name for module in pkgutil.iter_modules(methods.__path__)]


def test_an_old_package_has_its_files():
    old = "quorate.workers.models"
    assert (resources.files(old) / "weights/tiny.json").read_bytes() == pkgutil.get_data(old, "weights/tiny.json")
    assert (Path(importlib.import_module(old).__file__).parent / "weights").is_dir()


def test_a_package_that_stayed_has_the_loaded_modules_that_left_it(tmp_path):
    program = "import quorate.infra.runtime, quorate; quorate.infra.blobs.FileBlobs"
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True)


@pytest.mark.parametrize(
    ("old", "module", "name"),
    [
        ("quorate.workers.data.features", features, "MAX_CHUNK"),
        ("quorate.workers.data.features", features, "torch"),
        ("workers.data.features", features, "MAX_CHUNK"),
        ("orchestrator.run", run_folder, "atomic_folder"),  # it was divided, and this is in the second part
    ],
)
def test_a_patch_through_an_old_path_takes_effect_and_is_undone(old, module, name):
    original = getattr(module, name)
    with mock.patch(f"{old}.{name}", "patched"):
        assert getattr(module, name) == "patched"
    assert getattr(module, name) is original


def test_importing_a_module_of_an_old_package_replaces_nothing_of_the_same_name():
    command = importlib.import_module("quorate.cli.version").version
    assert importlib.import_module("orchestrator.cli").version is command
    importlib.import_module("orchestrator.cli.version")
    assert importlib.import_module("quorate.cli.version").version is command


def test_stored_names_of_classes_still_load():
    assert pickle.loads(b"cquorate.workers.methods.fedclip\nFedClip\n.") is FedClip
    name = "quorate.workers.methods.fedclip:FedClip"
    assert isinstance(plugins.load("quorate.workers.methods", Choice(name=name), allowed=[name]), FedClip)


def test_the_programs_of_an_old_compose_file_and_of_an_old_editable_install_start(tmp_path):
    script = "from quorate.orchestrator.cli.app import main; main()"
    for start in (["-m", "quorate.orchestrator.cli.app"], ["-c", script]):
        said = subprocess.check_output([sys.executable, *start, "version"], cwd=tmp_path, text=True)
        assert quorate.__version__ in said


OWN_METHOD = '''
from quorate.workers.methods.fedclip import FedClip
from ..tensors import Tensors
from ._my_shared import ANSWER

class Mine(FedClip):
    """My own method."""

    class Params(FedClip.Params):
        pass
'''
OWN_PLUGIN = "class Mine:\n    class Params:\n        pass\n"
OLD_FAMILIES = ("adapters", "codecs", "datasets", "methods", "models", "partitions", "transforms")


@pytest.fixture
def old_workers(tmp_path, monkeypatch):
    """The folder `workers` of a checkout, after an upgrade has removed our files from it."""
    monkeypatch.setattr(quorate, "__path__", [*quorate.__path__, str(tmp_path)])
    old = tuple(f"quorate.workers.{family}" for family in OLD_FAMILIES)
    for name in [name for name in sys.modules if name.startswith(old)]:
        monkeypatch.delitem(sys.modules, name)
    for family in OLD_FAMILIES:
        (tmp_path / "workers" / family).mkdir(parents=True)
        monkeypatch.setattr(f"quorate.workers.{family}", None, raising=False)  # to restore it afterwards
    yield tmp_path / "workers"
    for name in [name for name in sys.modules if name.startswith(old)]:
        del sys.modules[name]


@pytest.mark.parametrize("family", OLD_FAMILIES)
def test_a_users_file_in_an_old_plugin_folder_is_found_by_each_of_its_names(old_workers, family):
    (old_workers / family / "mine.py").write_text(OWN_PLUGIN)
    old = f"quorate.workers.{family}"
    assert relocated(old) in FAMILIES.values()
    assert "mine" in [plugin.name for plugin in plugins.about(relocated(old))]
    found = {plugins.plugin_class(package, "mine") for package in (old, relocated(old))}
    assert found == {plugins.plugin_class(old, f"{old}.mine:Mine")}


def test_a_users_method_in_the_old_folder_trains_and_a_leftover_of_ours_is_ignored(old_workers, tmp_path):
    (old_workers / "methods/mine.py").write_text(OWN_METHOD)
    (old_workers / "methods/_my_shared.py").write_text("ANSWER = 42")
    (old_workers / "methods/fedclip.py").write_text("raise SystemExit('a copy of the old release')")
    images, rounds = paint(tmp_path / "images"), {**SYNC, "versions": 1}
    mine, ours = (
        run(small(images, method={"name": name}, rounds=rounds), tmp_path / name).report for name in ("mine", "fedclip")
    )
    assert (mine.status, mine.adapter_sha256) == ("finished", ours.adapter_sha256)
