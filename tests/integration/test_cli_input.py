"""Whatever the environment says: one line on stderr, an exit code, never a traceback."""

from pathlib import Path

import pytest

from quorate.infra.celery_app import VISIBILITY_S
from quorate.infra.queues.bus import LONGEST_S
from quorate.infra.queues.celery_bus import KILL_AFTER_S
from tests.support.command_line import Quorate, cli, file, images, one_line, quorate
from tests.support.product import free_port

__all__ = ["cli", "file", "images", "quorate"]


def _nobody(scheme: str, rest: str) -> str:
    return f"{scheme}127.0.0.1:{free_port()}{rest}"


@pytest.mark.parametrize("command", [["run", "toy.yaml"], ["worker", "--pool"], ["run", "--resume", "toy"]])
def test_a_port_where_nobody_listens_is_one_line_without_the_password(
    quorate: Quorate, file: Path, command: list[str]
) -> None:
    url = _nobody("redis://:hunter2@", "/0")
    line = one_line(quorate(*command, QUORATE_STATE=url, QUORATE_BUS=url, QUORATE_PATIENCE_S="0"), 1, 2)
    assert "hunter2" not in line and "QUORATE_" in line


def test_an_s3_where_nobody_listens_is_one_line_without_the_key(quorate: Quorate, file: Path) -> None:
    secrets = {"QUORATE_S3_ACCESS_KEY": "me", "QUORATE_S3_SECRET_KEY": "hunter2"}
    line = one_line(quorate("run", str(file), QUORATE_BLOBS=_nobody("http://", "/bucket"), **secrets), 1)
    assert "is QUORATE_BLOBS right?" in line and "hunter2" not in line


@pytest.mark.parametrize("variable", ["QUORATE_BLOBS", "QUORATE_STATE"])
def test_a_folder_that_cannot_be_is_one_line(cli: Quorate, file: Path, variable: str) -> None:
    (file.parent / "taken").write_text("a file where a folder should be")
    line = one_line(cli("run", str(file), "--json", **{variable: "file:taken/inside"}), 1, 2)
    assert "taken" in line or "Not a directory" in line


def test_a_site_file_that_is_wrong_is_one_line(quorate: Quorate, tmp_path: Path) -> None:
    url = _nobody("redis://", "/0")
    (tmp_path / "site.yaml").write_text("data: {nam: folder}\n")
    argv = ("worker", "--site", "a", "--data", "site.yaml")
    one_line(quorate(*argv, QUORATE_STATE=url, QUORATE_BUS=url), 1, 2)


@pytest.mark.parametrize("key", ["start_s", "rounds.deadline_s"])
def test_a_deadline_beyond_the_brokers_is_told_before_anything_is_sent(cli: Quorate, file: Path, key: str) -> None:
    url = _nobody("redis://", "/0")
    env = {"QUORATE_STATE": url, "QUORATE_BUS": url}
    line = one_line(cli("check", str(file), "--set", f"{key}=21001", **env), 2)
    assert f"{key} is 21001 s, longer than a broker waits" in line and "use 21000 or less" in line
    assert cli("check", str(file), "--set", f"{key}=21000", **env).code == 0
    assert cli("check", str(file), "--set", f"{key}=21001").code == 0, "in one process nothing ends it"
    assert LONGEST_S + KILL_AFTER_S + 300 < VISIBILITY_S
