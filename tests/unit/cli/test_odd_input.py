"""Whatever is typed: one line on stderr, an exit code, never a traceback."""

import shutil
from pathlib import Path

import pytest

from tests.support.capabilities import needs_case
from tests.support.command_line import Quorate, cli, file, images, one_line

__all__ = ["cli", "file", "images"]

LONG = "x" * 5000


@pytest.mark.parametrize(
    "argv",
    [
        ["run", ""],
        ["run", "/"],
        ["run", LONG],
        ["run", "no/such/file.yaml"],
        ["run", "a\x1b[31mred.yaml"],
        ["run", "caf\udce9.yaml"],
        ["run", "two\nlines.yaml"],
        ["check", "."],
        ["check", "/dev/zero"],
        ["run", "--resume", ""],
        ["run", "--resume", LONG],
        ["run", "--resume", "a/b"],
        ["run", "--resume", "\x1b[2J"],
        ["report", ""],
        ["report", LONG],
        ["report", "a/../b"],
        ["report", "caf\udce9"],
        ["cancel", LONG],
        ["cancel", "a\nb"],
        ["list", LONG],
        [LONG],
        ["\x1b[31m"],
        ["data", "shapes", "out", "--per-class", "0"],
        ["data", "shapes", "out", "--per-class", "99999999999999999999"],
        ["data", "shapes", "out", "--seed", "-1"],
        ["worker", "--site", "a/b", "--data", "no.yaml"],
        ["up", "--workers", "65"],
    ],
    ids=lambda argv: ascii(" ".join(argv))[:40],
)
def test_whatever_is_typed_is_answered_in_one_line(cli: Quorate, argv: list[str]) -> None:
    one_line(cli(*argv))


@pytest.mark.parametrize(
    "override",
    [
        LONG,
        "=",
        "..=1",
        "a..b=1",
        ".name=x",
        "name.=x",
        f"{LONG}=1",
        f"name={LONG}",
        "name=\x1b[31m",
        "name=caf\udce9",
        "rounds=7",
        "rounds.quorum=!!python/name:os.system",
        "rounds.quorum={a: {b: {c: 1}}}",
        "method.params=[1]",
        "method.params.preset=*a",
        "seed=1e400",
        "seed=" + "9" * 400,
        "model.backbone.name=os:system",
        "data.params.root=[a]",
        "data.params.root=no\\0where",
        'data.params.root="a\\0b"',
        "data.hold_out=[flatt]",
        "model.classes=[amber, blue]",
        "model.classes=[amber]",
        "rounds.floor=2000000",
    ],
    ids=lambda text: ascii(text)[:40],
)
def test_whatever_is_set_is_answered_in_one_line(cli: Quorate, file: Path, override: str) -> None:
    one_line(cli("run", str(file), "--set", override))


@needs_case
def test_two_classes_of_one_name_are_told_before_anything_runs(cli: Quorate, file: Path, images: Path) -> None:
    copy = file.parent / "copy"
    shutil.copytree(images, copy)
    (copy / "flat" / "blue").rename(copy / "flat" / "Blue")
    line = one_line(cli("run", str(file), "--set", f"data.params.root={copy}"))
    assert "'Blue' and 'blue' differ in case" in line


def test_one_class_is_told_before_anything_runs(cli: Quorate, file: Path, images: Path) -> None:
    copy = file.parent / "copy"
    shutil.copytree(images, copy, ignore=shutil.ignore_patterns("blue", "green"))
    assert "a classifier needs at least two" in one_line(cli("run", str(file), "--set", f"data.params.root={copy}"))
