"""Which files in the folder of a family are plugins."""

import pytest

from quorate import PluginError
from quorate.infra import plugins


@pytest.fixture
def family(tmp_path, monkeypatch):
    folder = tmp_path / "family_of_files"
    folder.mkdir()
    for name in ("__init__.py", "_shared.py", "._mine.py", "mine.py", "old.py.bak", "notes.txt"):
        (folder / name).touch()
    monkeypatch.syspath_prepend(tmp_path)
    return folder


def test_a_new_file_is_found_at_once(family):
    assert plugins.names(family.name) == ("mine",)
    (family / "later.py").touch()
    assert plugins.names(family.name) == ("later", "mine")


@pytest.mark.parametrize("name", ["_shared", "._mine", "Mine", "old", "notes", "", "../family_of_files/mine"])
def test_other_names_are_refused(family, name):
    with pytest.raises(PluginError, match="no family_of_files plugin"):
        plugins.plugin_class(family.name, name)
