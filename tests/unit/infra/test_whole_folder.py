"""A folder appears whole, and nothing stays of the attempts that were killed or came too late."""

import pytest

from quorate.infra.disk.files import whole_folder


@pytest.mark.parametrize("name", ["model", "model[1]"])
def test_what_a_killed_writer_has_left_is_deleted_and_nothing_else(tmp_path, name):
    with pytest.raises(KeyboardInterrupt), whole_folder(tmp_path / name) as killed:
        raise KeyboardInterrupt
    others = {".model1-0123456789ab", f".{name}-old", f".{name}-2-0123456789ab"}
    for folder in (killed.name, *others):  # a kill would have skipped the cleaning up
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "weights").write_text("half")
    with whole_folder(tmp_path / name) as folder:
        (folder / "weights").write_text("whole")
    assert {path.name for path in tmp_path.iterdir()} == {name, *others}


@pytest.mark.parametrize("goes_on", [False, True])
def test_the_slower_of_two_writers_is_told_the_name_that_is_taken(tmp_path, goes_on):
    target = tmp_path / "model"
    with pytest.raises(FileExistsError) as refusal, whole_folder(target) as slower:
        with whole_folder(target) as faster:
            (faster / "weights").write_text("first")
        if goes_on:
            (slower / "tower").mkdir(parents=True)
    assert refusal.value.filename == str(target)
    assert sorted(tmp_path.rglob("*")) == [target, target / "weights"]
