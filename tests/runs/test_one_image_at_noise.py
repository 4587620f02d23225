"""A site at the level `noise` shows nothing of a single file or row that is added, damaged or deleted.

Each test holds the same conversation with a site twice, once with such a change. It compares every exact value that has
left, and the side and the unit of every other image.
"""

import io
import json
import re
import shutil
from pathlib import Path

import numpy as np
import pytest
from PIL import Image
from structlog.testing import capture_logs

from quorate import DataError
from quorate.data.splitting.private_units import private_units
from quorate.workers.execution.site import site_owners
from tests.support.policies import site_data
from tests.support.private_site import PRIVACY, Hospital
from tests.support.product import BlobRef, Data, Ledger, unpack
from tests.support.worker_bench import CLASSES

VARYING = {"seconds", "sha256", "outcomes"}
"""Times, and what follows from the noise."""

OWN = "p0"
"""The patient, or the start of the name, of the images that a change may concern."""


def picture(seed):
    file = io.BytesIO()
    Image.fromarray(np.random.default_rng(seed).integers(0, 256, (8, 8, 3), dtype=np.uint8)).save(file, "PNG")
    return file.getvalue()


def write(path, data):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


def names(*above):
    return [f"{folder}{CLASSES[n % 3]}/p{n // 2}_{len(folder)}{n}.png" for folder in above for n in range(24)]


def in_folders(*above):
    def make(root):
        for seed, name in enumerate(names(*above)):
            write(root / name, picture(seed))
        return Data(params={"root": str(root)})

    return make


def in_table(root):
    in_folders("")(root)
    rows = [f"{name},{Path(name).parent},{patient_of(name)}\n" for name in names("")]
    (root / "table.csv").write_text("".join(["path,label,patient\n", *rows]))
    params = {"file": str(root / "table.csv"), "key": "path", "roles": {"class": "label", "group": "patient"}}
    return Data(name="csv", params=params)


def with_patients(root):
    in_table(root)
    tables = {"table.csv": {"key": "path"}}
    return Data(params={"root": str(root), "roles": {"group": "table.csv:patient"}, "tables": tables})


def with_corrections(root):
    data = in_folders("")(root)
    rows = [f"{name},{Path(name).parent}\n" for name in names("")]
    (root / "table.csv").write_text("".join(["path,label\n", *rows]))
    return data.model_copy(update={"corrections": str(root / "table.csv")})


def patient_of(path):
    return Path(path).name.partition("_")[0]


def first(root):
    return min(root.rglob(f"{OWN}_*.png"))


def adding(place):
    """place: from the root; `{}` is the folder of the first image, and `{up}` the one above that."""
    return lambda root: write(root / place.format(first(root).parent, up=first(root).parent.parent), picture(999))


def row(change):
    """change: gets the first row, with its line end."""

    def apply(root):
        header, own, *others = (root / "table.csv").read_bytes().splitlines(keepends=True)
        (root / "table.csv").write_bytes(b"".join([header, change(own), *others]))

    return apply


OF_FILES = {
    "deleted": lambda root: first(root).unlink(),
    "emptied": lambda root: first(root).write_bytes(b""),
    "cut off": lambda root: first(root).write_bytes(first(root).read_bytes()[:60]),
    "replaced": lambda root: first(root).write_bytes(picture(999)),
    "another one": adding("{}/p0_new.png"),
    "a copy of another's": lambda root: shutil.copy(max(root.rglob("p7_*.png")), first(root).with_name("p0_copy.png")),
    "no image": lambda root: write(first(root).with_name("p0_notes.docx"), b"notes"),
    "a broken link": lambda root: first(root).with_name("p0_link.png").symlink_to("gone.png"),
    "at the top": adding("p0_new.png"),
    "unknown": adding("{up}/unknown/p0_new.png"),
    "unknown at the top": adding("unknown/p0_new.png"),
    "NA": adding("{up}/NA/p0_new.png"),
    "in capitals": adding("{up}/Amber/p0_new.png"),
    "in a subfolder": adding("{}/000/p0_new.png"),
    "a wrong name": adding("{up}/a\tb/p0_new.png"),
}
OF_ROWS = {
    "deleted": row(lambda own: b""),
    "repeated": row(lambda own: own * 2),
    "with another label": row(lambda own: own + own.replace(b",amber", b",blue")),
    "with another patient": row(lambda own: own + own.replace(b",p0", b",p7")),
    "a stray comma": row(lambda own: own.replace(b",p0", b",,p0")),
    "a stray quotation mark": row(lambda own: own.replace(b",p0", b',"p0')),
    "cut off": row(lambda own: own.rpartition(b",")[0] + b"\n"),
    "a broken formula": row(lambda own: own.replace(b",p0", b",#REF!")),
    "another encoding": row(lambda own: own.replace(b",p0", b",p\xe40")),
    "zeros": row(lambda own: b"\0" * 20 + b"\n"),
    "a question mark": row(lambda own: own.replace(b",amber", b",?")),
    "no path": row(lambda own: b"," + own.partition(b",")[2]),
    "another folder": row(lambda own: b"elsewhere/" + own),
    "a missing file": row(lambda own: own + b"amber/p0_gone.png,amber,p0\n"),
}
LAYOUTS = {
    "classes": in_folders(""),
    "domains": in_folders("east/", "north/"),
    "split": in_folders("train/", "test/"),
    "table": in_table,
    "patients": with_patients,
    "corrected": with_corrections,
}


class Conversation:
    """A run at one site. After its first update, the worker may start again and be asked everything once more."""

    def __init__(self, root, layout):
        self.root = root
        self.data = LAYOUTS[layout](root / "own")
        write(root / "private/.secret", b"s" * 32)
        self.told = []

    def start_worker(self):
        asked = {"privacy": PRIVACY | {"unit": "auto"}, "evaluate": {"noisy_scores": True}}
        self.site = Hospital(self.root, self.data, policy={"protection": "noise"}, **asked)

    def ask(self, task):
        author, body = self.site.bench.say(task)
        self.told.append((author, self.exact(json.loads(body))))

    def begin(self):
        self.start_worker()
        self.ask(self.site.office.task("describe", f"d{len(self.told)}"))
        self.ask(self.site.task(0).model_copy(update={"task_id": f"t{len(self.told)}"}))

    def end(self):
        self.ask(self.site.office.task("encode", "c"))
        self.ask(self.site.task(1))
        self.ask(self.site.office.task("evaluate", "e", ["north"], model=self.site.model, base=3))

    def exact(self, value):
        """A message without its noise and times. A blob stands for its content, or for the shapes of its tensors."""
        if isinstance(value, list):
            return list(map(self.exact, value))
        if not isinstance(value, dict):
            return value
        if "noise" in value:
            return value["noise"], len(value["outcomes"]), len(value["classes"])
        if "sha256" not in value:
            return {key: self.exact(own) for key, own in value.items() if key not in VARYING}
        data = self.site.office.blobs.get(BlobRef.model_validate(value))
        is_json = data.startswith(b"{")
        return json.loads(data) if is_json else (len(data), {name: t.shape for name, t in unpack(data).items()})

    def owner(self):
        resources = self.site.bench.worker._resources
        return resources.available(resources.owners_in(self.site.task()).find("north"))

    def sides(self):
        """The part of each image, by its file's name."""
        owner = self.owner()
        parts = {part: getattr(owner.parts, part) for part in ("train", "val", "test")}
        return {owner.images.paths[i].name: part for part, own in parts.items() for i in own.tolist()}

    def of_others(self):
        """The side and the unit of each image that no change concerns. A copy belongs to its picture."""
        images = self.owner().images
        units = dict(zip((path.name for path in images.paths), private_units(images, by_patient=True), strict=True))
        copied = units[max(self.root.rglob("p7_*.png")).name] if not images.groups else None
        others = (name for name in self.sides() if patient_of(name) != OWN and units[name] != copied)
        sides = self.sides()
        return {name: (sides[name], units[name]) for name in others}

    def spent(self):
        return [
            (line.what, line.epsilon, line.noise_multiplier) for line in Ledger(self.root / "private").records(print)
        ]


def talk(root, layout, when, change):
    run = Conversation(root, layout)
    if when == "before":
        change(root / "own")
    run.begin()
    if when != "before":
        change(root / "own")
    if when == "a new cache":
        shutil.rmtree(root / "w1")
    if when in ("a restart", "a new cache"):
        run.begin()
    run.end()
    return run


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory):
    kept = {}

    def of(layout, when):
        if (layout, when) not in kept:
            run = talk(tmp_path_factory.mktemp("same"), layout, when, lambda root: None)
            assert {author for author, _ in run.told} == {"manifest"} and run.told[-1][1]["results"][0]["noisy_counts"]
            assert {"train", "test"} <= set(run.sides().values())
            kept[layout, when] = run.told, run.spent(), run.of_others()
        return kept[layout, when]

    return of


def cases():
    for layout in LAYOUTS:
        changes = {f"file {name}": own for name, own in OF_FILES.items() if layout != "corrected"}
        if layout in ("table", "patients", "corrected"):
            changes |= {f"row {name}": own for name, own in OF_ROWS.items()}
        for name, change in changes.items():
            is_during = name.split(" ", 1)[1] in ("deleted", "cut off", "with another patient", "another one")
            times = ["before", "a task", "a restart", "a new cache"] if is_during else ["before"]
            for when in times if layout in ("split", "patients") else times[:1]:
                yield pytest.param(layout, when, change, id=f"{layout}, {name}, {when}")


@pytest.mark.parametrize(("layout", "when", "change"), list(cases()))
def test_one_file_or_row_changes_no_exact_value_and_no_other_unit(tmp_path, undisturbed, layout, when, change):
    run = talk(tmp_path, layout, when, change)
    told, spent, others = undisturbed(layout, when)
    assert run.told == told
    assert run.spent() == spent
    assert run.of_others() == others


@pytest.mark.parametrize("place", ["unknown/amber/p0_new.png", "train/train/p0_new.png"])
def test_a_stray_folder_leaves_a_given_split_as_it_is(tmp_path, undisturbed, place):
    run = talk(tmp_path, "split", "before", adding(place))
    assert (run.told, run.spent(), run.of_others()) == undisturbed("split", "before")


@pytest.mark.parametrize("layout", ["table", "patients"])
@pytest.mark.parametrize(
    "damage",
    [
        "deleted", "with another patient", "a stray comma", "a stray quotation mark", "cut off", "a broken formula",
        "another folder",
    ],
)  # fmt: skip
def test_an_image_whose_patients_row_is_damaged_stays_out_and_its_owner_hears_of_it(tmp_path, layout, damage):
    with capture_logs() as logs:
        run = talk(tmp_path, layout, "before", OF_ROWS[damage])
    is_unlisted = (layout, damage) == ("table", "deleted")
    assert set(run.sides()) == {Path(name).name for name in names("")[1:]}
    assert is_unlisted or re.search(r"p0_00\.png|(line|row) 2\b", str(logs))


@pytest.mark.parametrize("layout", ["table", "patients"])
def test_an_image_whose_row_names_no_patient_is_a_unit_by_itself(tmp_path, layout):
    run = talk(tmp_path, layout, "before", row(lambda own: own.replace(b",p0", b",")))
    images = run.owner().images
    assert len(images) == 24 and len(set(private_units(images, by_patient=True))) == 13


@pytest.mark.parametrize("layout", ["table", "patients"])
@pytest.mark.parametrize("text", [b"", b"\0" * 500, b"path,label,patient\n", bytes(range(128, 256))], ids=len)
def test_a_wholly_unreadable_table_stops_the_site_before_it_spends(tmp_path, layout, text):
    run = Conversation(tmp_path, layout)
    (tmp_path / "own/table.csv").write_bytes(text)
    run.begin()
    assert [author for author, _ in run.told] == ["failure", "failure"]
    assert not any(multiplier for _, _, multiplier in run.spent())


def test_one_verified_row_casts_no_doubt_on_the_others_and_one_rejected_row_stays_out(tmp_path):
    run = Conversation(tmp_path, "table")
    header, rejected, verified, *others = (tmp_path / "own/table.csv").read_text().splitlines()
    rows = [f"{header},verified", f"{rejected},no", f"{verified},yes", *(f"{own}," for own in others)]
    (tmp_path / "own/table.csv").write_text("\n".join([*rows, ""]))
    run.start_worker()
    assert set(run.sides()) == {Path(name).name for name in names("")[1:]}


@pytest.mark.parametrize("level", ["noise", "none"])
def test_patients_of_another_study_stop_a_run_at_a_site_that_has_joined(tmp_path, level):
    data = with_patients(tmp_path / "own")
    table = tmp_path / "own/table.csv"
    table.write_text(re.sub(r"(?m)^\w+/", "other_study/", table.read_text()))
    site = Hospital(tmp_path, data, policy={"protection": level}, privacy=PRIVACY | {"unit": "auto"})
    with capture_logs() as logs:
        assert site.bench.fail(site.office.task("describe", "d")).code == "client"
    assert "no image has the path 'other_study/" in str(logs)


def test_a_worker_starts_beside_a_stray_file_only_with_noise(tmp_path):
    data = LAYOUTS["classes"](tmp_path)
    adding("p0_new.png")(tmp_path)
    assert (
        site_owners(site_data(data=data, policy={"protection": "noise"}), "north", tmp_path / ".cache").image_count
        == 24
    )
    with pytest.raises(DataError, match="p0_new"):
        site_owners(site_data(data=data), "north", tmp_path / ".cache")


def test_a_file_that_is_damaged_before_it_is_encoded_fails_no_task(tmp_path):
    run = Conversation(tmp_path, "classes")
    run.start_worker()
    run.ask(run.site.office.task("describe", "d"))
    assert len(run.sides()) == 24
    OF_FILES["cut off"](tmp_path / "own")
    run.end()
    assert {author for author, _ in run.told} == {"manifest"} and len(run.sides()) == 23


@pytest.mark.parametrize("keeps_cache", [True, False])
def test_no_image_changes_its_side_after_the_first_update(tmp_path, keeps_cache):
    run = Conversation(tmp_path, "split")
    run.begin()
    before = run.sides()
    (tmp_path / "own/train/amber").rename(tmp_path / "train-amber")
    (tmp_path / "own/test/amber").rename(tmp_path / "own/train/amber")
    (tmp_path / "train-amber").rename(tmp_path / "own/test/amber")
    write(tmp_path / "own/train/blue/p0_new.png", picture(999))
    if not keeps_cache:
        shutil.rmtree(tmp_path / "w1")
    run.begin()
    assert run.sides().items() <= before.items() and len(run.sides()) == (48 if keeps_cache else 32)


def test_a_site_that_has_lost_the_sides_of_a_run_sends_no_more(tmp_path):
    run = Conversation(tmp_path, "classes")
    run.begin()
    shutil.rmtree(tmp_path / "private/.splits")
    run.start_worker()
    assert run.site.bench.fail(run.site.task(1)).refused
