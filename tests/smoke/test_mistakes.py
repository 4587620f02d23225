"""What users see after typical mistakes. Each ends with the exit code 2."""

from pathlib import Path

import pytest

from tests.support.outcomes import TOY
from tests.support.shell import shell

MISTAKES = {
    "mistakes-in-commands": [
        "quorate trian images.yaml",
        "quorate run images.yaml --nmae second",
        "quorate run imags.yaml",
        "quorate init nowhere",
        "quorate init images",
        "quorate submit images.yaml",
        "quorate ledger",
        "quorate site list",
    ],
    "mistakes-in-experiments": [
        "quorate run images.yaml --set rounds.qourum=2",
        "quorate run images.yaml --set rounds.versions=many",
        "quorate run images.yaml --set method=fedavgg",
        "quorate run images.yaml --set method=feddf",
        "quorate run images.yaml --set method=gda --set codec=int8",
        "quorate run images.yaml --set 'data.hold_out=[east]'",
    ],
    "mistakes-with-models": [
        "quorate predict frist new",
        "quorate predict first new",
        f"quorate predict first@99 new --plugin {TOY}",
        f"quorate export first --to images --plugin {TOY}",
        "quorate evaluate first",
        "quorate cancel first",
    ],
}


@pytest.mark.parametrize("name", MISTAKES)
def test_a_mistake_is_one_line(name, own_project, screen):
    said = [shell(line, code=2) for line in MISTAKES[name]]
    screen(name, *said)
    assert [one.screen for one in said if one.screen.count("\n") != 1] == []


def test_a_damaged_image_is_named_before_any_training(own_project, screen):
    Path("images/north/cyst/p1_0.png").write_bytes(b"no picture")
    said = shell("quorate run images.yaml --name second", code=2)
    assert "p1_0.png" in said.screen
    assert not Path("runs/second").exists()
    screen("mistakes-in-data", said)
