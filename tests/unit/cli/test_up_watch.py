"""What `quorate up` does while its children run."""

from unittest.mock import Mock

from quorate.cli.up import KEYRING, _watch


def test_flower_looks_three_times_for_the_queue_of_a_new_site(tmp_path):
    flower, looks = Mock(), []

    def is_stopped(_):
        looks.append(flower.refresh.call_count)
        if len(looks) == 2:  # a site is invited
            (tmp_path / KEYRING).parent.mkdir(exist_ok=True)
            (tmp_path / KEYRING).touch()
        return len(looks) == 7

    stack = Mock(folder=tmp_path, ended=dict)
    assert _watch(stack, stopped=Mock(wait=is_stopped), out=Mock(), flower=flower, disk=Mock())
    assert looks == [0, 0, 1, 2, 3, 3, 3]
