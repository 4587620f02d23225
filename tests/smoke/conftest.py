"""The finished runs that the tests of commands share, and the comparison of a screen with its snapshot."""

import os
import shutil
from contextlib import chdir, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.cohorts import OWNERS, Cohort, save
from tests.support.local_sites import sites_at_work
from tests.support.outcomes import TOY
from tests.support.screens import masked
from tests.support.shell import Said, shell

JOINT = f"""\
name: joint
sites: [north, south]
model: {{backbone: "{TOY}"}}
method: logistic
privacy: {{epsilon: 8}}
rounds: {{versions: 4, in_flight: 2, quorum: 2, floor: 2}}
"""


@dataclass(frozen=True)
class Project:
    """said: what the commands that made it have printed. files: the picture of each file, by its relative path."""

    folder: Path
    said: dict[str, Said]
    files: dict | None = None


@contextmanager
def inside(folder):
    """Work in this folder, with a cache of its own: screens say how much was cached."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("QUORATE_CACHE", str(folder / "cache"))
        yield


def relative(files):
    return {file.relative_to(Path.cwd()): picture for file, picture in files.items()}


@pytest.fixture(scope="session")
def trained(tmp_path_factory):
    """`images` with the experiment that `init` writes, its run `first` with all defaults, and the images `new`."""
    folder, cohort = tmp_path_factory.mktemp("project").resolve(), Cohort(seed=0, signal=30)
    with inside(folder):
        files = save(cohort.patients(each=6), "images") | save(cohort.patients(each=3), "new")
        init = shell(f"quorate init images --backbone {TOY} --role group=name:1..2")
        run = shell("quorate run images.yaml --name first")
        return Project(folder, {"init": init, "run": run}, relative(files))


@pytest.fixture
def project(trained):
    """For a test that leaves the runs as they are."""
    with inside(trained.folder):
        yield trained


@pytest.fixture
def own_project(trained, tmp_path):
    """A copy, for a test that adds or deletes something."""
    folder = shutil.copytree(trained.folder, tmp_path.resolve() / "project")
    with inside(folder):
        yield trained


@pytest.fixture(scope="session")
def trained_at_sites(tmp_path_factory):
    """The run `joint` of the sites `north` and `south`, which have the default protection."""
    folder, said = tmp_path_factory.mktemp("federation").resolve(), {}
    with inside(folder):
        save(Cohort(seed=0, signal=60).patients(each=20, pictures=(1, 2)), "drawn")
        for owner in OWNERS:
            os.renames(Path("drawn", owner), Path(owner, "images"))
            with chdir(owner):
                said[owner] = shell("quorate init images --site --protection noise --role group=name:1..2")
                with Path("site.yaml").open("a", encoding="utf-8") as site:
                    site.write(f"plugins: ['{TOY}']\n")
        Path("joint.yaml").write_text(JOINT, encoding="utf-8")
        with sites_at_work(*OWNERS):
            said["run"] = shell("quorate run joint.yaml")
        return Project(folder, said)


@pytest.fixture
def site(trained_at_sites):
    """The folder of `north`."""
    with inside(trained_at_sites.folder / "north"):
        yield trained_at_sites


@pytest.fixture
def text(snapshot, tmp_path_factory):
    """Compares a text with the snapshot of this name, after masking what may vary."""
    folder = tmp_path_factory.getbasetemp().resolve()
    return lambda name, content, **options: snapshot(name, masked(content, folder, **options))


@pytest.fixture
def screen(text):
    """The same for what some commands have printed."""
    return lambda name, *said, **options: text(
        name, "\n".join(f"$ {one.line}\n{one.screen}" for one in said), **options
    )
