"""A site at the level `noise` asks once about pictures that look alike, and names the unit that it uses."""

# ruff: noqa: F811  the fixtures are imported

import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from unittest.mock import MagicMock

import pytest
import yaml
from click.testing import Result
from PIL import Image, PngImagePlugin

from quorate import ConfigError, DataError
from quorate.data.multimaps import lists_by_key
from quorate.schemas.experiment import Setting
from quorate.schemas.site_records import SentRecord
from quorate.workers.execution.run_data import RunData
from quorate.workers.execution.site import read_site
from quorate.workers.governance.site_file import SITE_FILE, read_site_file
from quorate.workers.governance.unit_record import RECORD, TABLE, recorded_unit
from quorate.workers.privacy.group_table import with_fixed_groups
from quorate.workers.privacy.usable_images import site_images
from tests.support.invited_site import (  # noqa: F401
    Coordinator,
    contained,
    coordinator,
    in_terminal,
    keys,
    operator,
    quorate,
    told,
    worker,
)
from tests.support.product import Approvals, Experiment, Ledger, Site, settings
from tests.support.site_federation import command
from tests.support.site_images import write_site_images
from tests.support.video_frames import write_videos

pytestmark = pytest.mark.usefixtures("coordinator", "worker", "told")

JOIN = ("join", "north.invitation")
WORKER = ("worker", "--site", "north", "--data", "site.yaml")
PRIVATE = Path("private")
EXPERIMENT = Experiment.model_validate(
    {
        "name": "jan",
        "sites": ["north"],
        "method": {"name": "clipped_logistic"},
        "privacy": {"epsilon": 8, "unit": "auto"},
    }
)
BY_TABLE = {
    "root": "images",
    "layout": ["{class}/*"],
    "roles": {"group": "patients.csv:patient"},
    "tables": {"patients.csv": {"key": "path"}},
}


@pytest.fixture(autouse=True)
def without_log(monkeypatch: pytest.MonkeyPatch) -> None:
    """`quorate worker` prints plain lines, and not events of the log."""
    monkeypatch.setattr("quorate.infra.logs.is_json", lambda _: False)


@pytest.fixture
def videos() -> list[list[Path]]:
    shutil.rmtree("images")
    return write_videos(Path("images"))


def write_site(params: dict[str, object] | None = None, **keys: object) -> None:
    SITE_FILE.write_text(yaml.safe_dump({"data": {"params": params or {"root": "images"}}, **keys}))


def name_patients(patients: list[list[Path]], alone: Sequence[Path] = (), **keys: object) -> None:
    ids = {file: f"p{number}" for number, own in enumerate(patients) for file in own} | dict.fromkeys(alone, "")
    rows = (f"{file.relative_to('images')},{patient}\n" for file, patient in ids.items())
    Path("images/patients.csv").write_text("".join(["path,patient\n", *rows]))
    write_site(BY_TABLE, **keys)


def said(result: Result) -> str:
    return " ".join(result.output.replace("#", " ").split())


def groups_in_a_run() -> dict[str, set[str]]:
    """The names of the files that a private run reads, by their group."""
    data = RunData(Setting(experiment=EXPERIMENT), "jan", settings.read().cache, Site("north", read_site(SITE_FILE)))
    data.begin()
    images = data.owners()[0].clients["north"].images
    names = zip(images.groups or [""] * len(images), (path.name for path in images.paths), strict=True)
    return {group: set(own) for group, own in lists_by_key(names).items()}


def names_of(*sets: list[Path]) -> set[frozenset[str]]:
    return {frozenset(file.name for file in files) for files in sets}


def sets_in_a_run() -> set[frozenset[str]]:
    return set(map(frozenset, groups_in_a_run().values()))


def test_frames_stop_join_and_check_and_yes_is_no_answer(coordinator: Coordinator, worker: MagicMock, videos):
    for result in (quorate(*JOIN, "images", "--yes"), in_terminal("", *JOIN, "--yes"), quorate("check", "site.yaml")):
        assert result.exit_code == 2 and "60 pictures in 10 sets" in said(result) and "--look-alikes" in said(result)
    assert coordinator.north.is_invitation and not worker.called
    assert read_site_file().classes is None


def test_a_worker_waits_until_its_file_has_the_answer(worker: MagicMock, videos):
    write_site()
    assert "look_alikes" in said(command(*WORKER)) and not worker.called
    write_site(look_alikes="distinct")
    assert command(*WORKER).exit_code == 0 and worker.called
    assert list(groups_in_a_run()) == [""]


def test_a_site_that_has_joined_is_asked_when_it_first_starts_with_noise(worker: MagicMock, told: MagicMock, videos):
    assert quorate(*JOIN, "images", "--protection", "none").exit_code == 0
    assert "--look-alikes" in said(quorate("join", "--protection", "noise", "--yes"))
    assert told.called and worker.call_count == 1
    assert in_terminal("distinct\n", "join").exit_code == 0 and worker.call_count == 2


def test_a_site_that_has_worked_but_never_looked_is_asked_once(worker: MagicMock):
    quorate(*JOIN, "images", "--yes")
    write_videos(Path("images"))
    (PRIVATE / RECORD).unlink()
    assert "--look-alikes" in said(quorate("join")) and worker.call_count == 1
    quorate("join", "--look-alikes", "distinct")
    assert quorate("join").exit_code == 0 and worker.call_count == 3


def test_a_terminal_has_no_default_answer(coordinator: Coordinator, worker: MagicMock, videos):
    assert in_terminal("noise\n\ny\n", *JOIN, "images").exit_code
    with pytest.raises(ConfigError, match="--role"):
        in_terminal("noise\nstop\n", *JOIN, "images")
    assert coordinator.north.is_invitation and not worker.called
    assert in_terminal("noise\ngroup\ny\n", *JOIN, "images").exit_code == 0
    assert sets_in_a_run() == names_of(*videos)


def test_adopted_groups_stand_while_files_come_move_and_go(worker: MagicMock, videos):
    assert "per adopted group" in said(quorate(*JOIN, "images", "--yes", "--look-alikes", "group"))
    before = groups_in_a_run()
    ((late, *_), _) = write_videos(Path("images"), videos=2, seed=1)
    videos[0].pop().unlink()
    videos[1][0] = videos[1][0].rename("images/fish/moved.png")
    assert quorate("join", "--look-alikes", "group").exit_code == 0 and worker.call_count == 2
    assert groups_in_a_run().keys() == before.keys() and sets_in_a_run() == names_of(*videos)
    checked = quorate("check", "site.yaml")
    assert checked.exit_code == 0 and "12 images without a group" in said(checked)
    (PRIVATE / TABLE).unlink()
    quorate("join")
    assert len(groups := groups_in_a_run()) == 12 and any(late.name in names for names in groups.values())


def test_named_groups_need_no_answer_and_a_later_image_without_one_stays_out(worker: MagicMock, videos):
    name_patients(videos)
    assert "per patient or other group at most" in said(quorate(*JOIN))
    late, named = write_videos(Path("images"), videos=2, frames=1, seed=1)
    name_patients([*videos, named], late)
    assert quorate("join").exit_code == 0 and worker.call_count == 2
    assert sets_in_a_run() == names_of(*videos, named)
    assert late[0].name in said(quorate("check", "site.yaml"))


def test_pictures_that_had_no_patient_from_the_start_stay_in(videos):
    alone = [file for (file,) in write_videos(Path("images"), videos=2, frames=1, seed=1)]
    name_patients(videos, alone)
    assert "per image for 2 images" in said(quorate(*JOIN))
    (late,) = write_videos(Path("images"), videos=1, frames=1, seed=2)
    name_patients(videos, alone + late)
    assert sets_in_a_run() == names_of(*videos, alone)


def test_later_look_alikes_stop_nothing_and_reach_only_the_owner(
    worker: MagicMock, told: MagicMock, monkeypatch, tmp_path_factory
):
    assert quorate(*JOIN, "images").exit_code == 0
    write_videos(Path("images"), videos=2, noise=12)
    monkeypatch.chdir(shutil.copytree(".", tmp_path_factory.mktemp("moved"), dirs_exist_ok=True))
    assert in_terminal("", "join").exit_code == 0 and worker.call_count == 2 and not told.called
    checked = quorate("check", "site.yaml")
    assert checked.exit_code == 0 and "look alike in 2 sets" in said(checked)
    assert list(groups_in_a_run()) == [""]
    quorate("join", "--look-alikes", "group")
    assert sorted(map(len, groups_in_a_run().values())) == [1] * 30 + [6, 6]


def test_an_answer_does_not_hold_for_the_data_that_replace_its_own(worker: MagicMock):
    quorate(*JOIN, "images", "--look-alikes", "distinct")
    write_videos(Path("frames"))
    quorate("init", "frames", "--site", "--force")
    assert "--look-alikes" in said(quorate("join")) and worker.call_count == 1


def test_patients_that_are_filled_in_after_the_first_start_become_the_shown_unit(worker: MagicMock):
    quorate(*JOIN, "images")
    site = read_site(Path("site.yaml"))
    images = site_images(site, Path("cache"))
    assert "no patients" in recorded_unit(site)
    with_fixed_groups(replace(images, groups=("p",) * len(images)), site)
    assert "no patients" not in recorded_unit(site)


def test_other_data_are_looked_at_again(worker: MagicMock):
    quorate(*JOIN, "images")
    write_videos(Path("frames"))
    write_site({"root": "frames"})
    assert "--look-alikes" in said(quorate("join")) and worker.call_count == 1


def test_a_blank_picture_that_patients_share_is_asked_about_and_adopting_joins_them(worker: MagicMock, videos):
    for number, files in enumerate(videos[:2]):
        (note := PngImagePlugin.PngInfo()).add_text("number", str(number))
        files.append(files[0].with_name(f"blank{number}.png"))
        Image.new("RGB", (64, 64)).save(files[-1], pnginfo=note)
    name_patients(videos)
    stopped = quorate(*JOIN, "--yes")
    assert stopped.exit_code == 2 and "share 1 picture" in said(stopped) and "blank0.png" in said(stopped)
    quorate(*JOIN, "--look-alikes", "group")
    (later,) = write_videos(Path("images"), videos=1, frames=1, seed=1)
    videos[1] += later
    name_patients(videos, look_alikes="group")
    assert sets_in_a_run() == names_of(videos[0] + videos[1], *videos[2:])


def test_a_damaged_row_costs_one_image_and_a_damaged_table_or_record_stops_the_run(videos):
    quorate(*JOIN, "images", "--look-alikes", "group")
    header, first, *rows = (PRIVATE / TABLE).read_bytes().splitlines(keepends=True)
    (PRIVATE / TABLE).write_bytes(b"".join([header, b'"\xff' + first, *rows]))
    assert sum(map(len, groups_in_a_run().values())) == 59
    for name in (TABLE, RECORD):
        (PRIVATE / name).write_bytes(b"\0" * 10)
        with pytest.raises(DataError, match="restart"):
            groups_in_a_run()


@pytest.mark.parametrize("words", [("init", "images", "--site"), (*JOIN, "images", "--yes")])
def test_a_class_with_fewer_than_five_units_is_not_proposed(words):
    write_site_images(Path("more"), seed=1)
    for name, count in (("sarcoma", 4), ("cyst", 5)):
        Path("images", name).mkdir()
        for file in sorted(Path("more").glob("*/*"))[:count]:
            file.rename(Path("images", name, file.name))
    shutil.copy(next(Path("images/sarcoma").iterdir()), "images/sarcoma/copy.png")
    assert "sarcoma" in said(quorate(*words))
    assert read_site_file().classes == ("blue", "cyst", "green", "red")


def test_one_video_is_one_unit_of_its_class(videos):
    write_videos(Path("more"), videos=1, seed=1)
    Path("more/boat").rename("images/sarcoma")
    assert "--look-alikes" in said(quorate("init", "images", "--site"))
    assert read_site_file().classes is None
    quorate(*JOIN, "--yes", "--look-alikes", "group")
    assert read_site_file().classes == ("boat", "fish")


def test_a_site_without_patients_says_so_wherever_it_names_its_unit():
    commands = [("init", "images", "--site"), ("check", "site.yaml", "--verbose"), JOIN, ("join",), WORKER]
    for words in commands:
        text = said(quorate(*words))
        assert "no patients are named" in text and "per patient" not in text, words


@pytest.mark.parametrize(("has_patients", "unit"), [(False, "image (no patients"), (True, "patient or other group")])
def test_approve_and_ledger_name_the_unit_of_the_site(videos, has_patients, unit):
    name_patients(videos) if has_patients else write_site(look_alikes="distinct")
    quorate(*JOIN)
    Approvals(PRIVATE).request("jan", EXPERIMENT)
    sent = SentRecord(time="2026-01-01T00:00:00Z", run="jan", what="answer", to="stream", bytes=1, sha256="0" * 64)
    Ledger(PRIVATE).append(sent)
    for words in (("approve", "jan", "--yes"), ("ledger",)):
        text = said(quorate(*words))
        assert f"per {unit}" in text and "patient or image" not in text, words


@pytest.mark.parametrize(
    ("lines", "key"),
    [
        ("policy:\n  protection:\n  epsilon: 3", "line 3: policy.protection"),
        ("policy: {protection: null}", "policy.protection"),
        ("policy: {protection: ~, masks: true}", "policy.protection"),
        ("policy:\n  protection:  # noise", "policy.protection"),
        ("policy:\n  methods:", "policy.methods"),
        ("key_holder:", "key_holder"),
        ("classes:", "classes"),
        ("look_alikes:", "look_alikes"),
    ],
)
def test_a_key_without_a_value_is_refused(lines, key):
    SITE_FILE.write_text(f"data: {{params: {{root: images}}}}\n{lines}\n")
    with pytest.raises(ConfigError, match=f"{key} has no value"):
        read_site_file()
