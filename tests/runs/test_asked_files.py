"""A command that is asked for a file writes it or says that it did not, whoever reads its output."""

import os
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.support import fork_server
from tests.support.product import quorate as cli
from tests.support.site_images import write_site_images

OLD = b"of an earlier call"


def unread(line, folder):
    """Run a command as with `2>&1 | head -n 0`, and return its exit code."""
    reader, writer = os.pipe()
    os.close(reader)
    words = [sys.executable, "-m", "quorate.cli", *line.split()]
    env = fork_server.clean_environment() | {"QUORATE_CACHE": str(folder / "cache")}
    with open(writer, "wb") as pipe:
        return fork_server.Forked(words, env, folder, pipe, pipe).wait()


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    folder = tmp_path_factory.mktemp("project")
    write_site_images(folder / "images")
    (folder / "cut.png").write_bytes(b"\x89PNG")
    assert unread("init images --backbone tiny", folder) == 0
    assert unread("run images.yaml --name m --set evaluate.alone=false", folder) == 0
    assert (folder / "runs/m/report.json").exists()
    return folder


@pytest.mark.parametrize(
    ("line", "file"),
    [
        ("predict m images --maps maps.html", "maps.html"),
        ("predict m images --csv --maps maps.html", "maps.html"),
        ("search m images red --html found.html", "found.html"),
        ("report m --html", "m.html"),
        ("compare m --html", "comparison.html"),
        ("evaluate m images --html", "evaluation.html"),
        ("review images.yaml --force", "images-review.html"),
        ("data plot images.yaml --out plot.svg", "plot.svg"),
        ("init images --site --force", "site.yaml"),
    ],
)
def test_an_old_file_is_replaced_although_nobody_reads_the_output(project, line, file):
    (project / file).write_bytes(OLD)
    assert unread(line, project) == 0 and (project / file).read_bytes() != OLD


@pytest.mark.parametrize("line", ["export m --to exported", "adapt m images --to adapted"])
def test_a_folder_is_written_although_nobody_reads_the_output(project, line):
    assert unread(line, project) == 0 and (project / line.split()[-1] / "config.json").exists()


def test_predict_without_a_page_ends_with_its_reader(project):
    assert unread("predict m images", project) == 1


@pytest.mark.parametrize(
    "line",
    [
        "predict m cut.png --maps old.html",
        "predict absent images --maps old.html",
        "search absent images red --html old.html",
        "report absent --html old.html",
        "compare absent --html old.html",
        "evaluate absent images --html old.html",
        "review absent --to old",
        "init absent --force --to old.html",
    ],
)
def test_a_command_that_fails_says_that_the_file_is_the_old_one(project, monkeypatch, line):
    monkeypatch.chdir(project)
    monkeypatch.setattr("quorate.infra.logs.setup", lambda *_: None)
    Path("old.html").write_bytes(OLD)
    done = CliRunner().invoke(cli, line.split())
    assert done.exit_code and "old.html was not written" in done.stderr and Path("old.html").read_bytes() == OLD
