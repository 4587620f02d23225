"""No test image was ever trained on, however the files change within a run and between runs."""

import shutil
import tempfile
from collections import Counter
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from PIL import Image

from quorate import ConfigError, DataError
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.splitting.run_split import Splitter
from quorate.data.train_test_split import PARTS
from quorate.plugin import Indices, ListedImage, build_images
from quorate.schemas.experiment import Setting
from quorate.schemas.splits import EarlierRun
from quorate.workers.execution.run_data import RunData
from tests.support.policies import site_data
from tests.support.product import Data, Site, read_owners
from tests.support.toys import experiment

DOMAINS, CLASSES = ("east", "north", "west"), ("cat", "dog")
DATA: list[dict[str, Any]] = [
    {},
    {"partition": {"name": "by_domain"}},
    {"partition": {"name": "by_domain"}, "split": "permutation"},
    {"partition": {"name": "dirichlet", "params": {"clients": 3}}},
    {"partition": {"name": "long_tailed", "params": {"clients": 2, "imbalance": 2}}},
    {"hold_out": ["west"]},
]


class Lineage:
    """Images that show their number, and runs on them that each start from the one before."""

    def __init__(self, root: Path, *, is_site: bool = False, domains: tuple[str, ...] = DOMAINS) -> None:
        self.root, self.is_site, self.count, self.runs = root, is_site, 0, 0
        self.earlier: EarlierRun | None = None
        self.folders = [root / "images" / domain / name for domain in domains for name in CLASSES]
        for folder in self.folders * 5:
            self.add(folder)

    def add(self, folder: Path) -> None:
        self.count += 1
        folder.mkdir(parents=True, exist_ok=True)
        Image.new("L", (2, 2), self.count).save(folder / f"new-{self.count}.png")

    def change(self, random: Random) -> None:
        """Add, copy, move, remove and bring back some files, and perhaps number all anew."""
        for _ in range(random.randrange(8)):
            source, target = random.sample([*self.folders, self.root], 2)
            files, name = sorted(source.glob("*.png")), target / f"{random.getrandbits(64)}.png"
            if len(files) > (source != self.root) and random.random() < 0.7:
                (shutil.move if random.random() < 0.7 else shutil.copy)(random.choice(files), name)
            else:
                self.add(target)
        for folder in random.sample(self.folders, random.randrange(len(self.folders))):
            files = [path.rename(path.with_suffix(".old")) for path in sorted(folder.iterdir())]
            for number, path in enumerate(random.sample(files, len(files))):
                path.rename(folder / f"{number}.png")

    def begin(self, seed: int = 0, folder: str = "images", **data: Any) -> None:
        self.runs += 1
        self.data = Data(params={"root": str(self.root / folder)}, **data)
        self.site = Site("clinic", site_data(data=self.data, private=self.root / "private")) if self.is_site else None
        asked = experiment(self.root, seed=seed, data=self.data.model_dump())
        self.setting = Setting(experiment=asked, earlier=self.earlier)
        record, self.changes = self._worker().begin()
        assert (record is None) == self.is_site
        self.setting = self.setting.model_copy(update={"split": record})
        self.earlier = EarlierRun(run=f"run-{self.runs}", seed=seed, split=record)

    def parts(self) -> set[tuple[int, str]]:
        """What a new worker process takes each image for."""
        owners, tracker = self._worker().owners()
        return {
            (_number(path), "held out" if name in owners.held_out else part)
            for name, owner in (owners.clients | owners.held_out).items()
            for part in PARTS
            for path in filter(None, tracker.find(owner.images.take(getattr(owner.parts, part)).paths))
        }

    def _worker(self) -> RunData:
        return RunData(self.setting, f"run-{self.runs}", self.root / "cache", self.site)


def _number(path: Path) -> int:
    with Image.open(path) as image:
        return image.tobytes()[0]


@settings(max_examples=20)
@given(
    st.booleans(),
    st.integers(),
    st.lists(st.tuples(st.sampled_from(DATA), st.integers(0, 2), st.booleans()), min_size=2, max_size=4),
)
def test_an_image_keeps_its_part_whatever_happens_to_the_files(
    is_site: bool, chance: int, runs: list[tuple[dict[str, Any], int, bool]]
) -> None:
    random, first = Random(chance), dict[int, str]()

    def check() -> None:
        for number, part in sorted(lineage.parts(), reverse=True):
            if part == "held out":
                assert first.get(number, "test") == "test"
            else:
                assert first.setdefault(number, part) == part

    with tempfile.TemporaryDirectory() as folder:
        lineage = Lineage(Path(folder), is_site=is_site)
        for data, seed, loses_cache in runs:
            lineage.begin(seed, **data)
            check()
            lineage.change(random)
            if loses_cache:
                shutil.rmtree(lineage.root / "cache")
            check()  # the run is resumed, or gets more versions
            lineage.change(random)
    assert set(first.values()) == set(PARTS)


def _without_seen(owner: Owner, owners: Owners) -> Owner:
    def unseen(places: Indices, *parts: str) -> Indices:
        seen = {o.images.contents[i] for o in owners.clients.values() for p in parts for i in getattr(o.parts, p)}
        return places[[owner.images.contents[i] not in seen for i in places]]

    parts = owner.parts
    return replace(owner, parts=replace(parts, val=unseen(parts.val, "train"), test=unseen(parts.test, "train", "val")))


@pytest.mark.parametrize("data", DATA)
def test_a_first_run_has_the_split_of_its_seed_also_with_copies(tmp_path: Path, data: dict[str, Any]) -> None:
    lineage = Lineage(tmp_path)
    shutil.copytree(lineage.folders[0], lineage.folders[-1], dirs_exist_ok=True)
    lineage.begin(7, **data)
    found = lineage._worker().owners()[0]
    wanted = read_owners(lineage.data, seed=7, cache=tmp_path)
    if lineage.data.split == "permutation":  # it parts copies, which then are not scored
        wanted = replace(wanted, clients={name: _without_seen(own, wanted) for name, own in wanted.clients.items()})
    for name, owner in (wanted.clients | wanted.held_out).items():
        assert (found.find(name).images.paths, repr(found.find(name).parts)) == (owner.images.paths, repr(owner.parts))


def test_images_that_come_one_by_one_keep_the_shares_and_a_rare_class_is_trained_and_tested(tmp_path: Path) -> None:
    lineage = Lineage(tmp_path, domains=("east",))
    for _ in range(10):
        lineage.add(lineage.folders[0])
        lineage.begin()
    before = lineage.parts()
    assert Counter(part for _, part in before) == {"train": 12, "val": 4, "test": 4}
    for _ in range(2):
        lineage.add(tmp_path / "images" / "east" / "yak")
    lineage.begin()
    assert sorted(part for _, part in lineage.parts() - before) == ["test", "train"]


def test_a_run_finds_images_that_were_moved_and_the_next_one_those_that_were_saved_anew(tmp_path: Path) -> None:
    lineage = Lineage(tmp_path)
    lineage.begin()
    before = lineage.parts()
    (tmp_path / "images" / "east").rename(tmp_path / "images" / "south")
    assert lineage.parts() == before
    for path in sorted(tmp_path.glob("images/west/*/*.png")):
        Image.new("L", (1, 1), _number(path)).save(path.with_suffix(".bmp"))
        path.unlink()
    lineage.begin(seed=1)
    assert lineage.parts() == before


def test_a_training_image_in_the_test_folder_is_not_tested_but_a_test_image_may_be_trained_on(tmp_path: Path) -> None:
    lineage = Lineage(tmp_path, domains=PARTS)
    lineage.begin()
    (lineage.folders[0] / "new-1.png").rename(lineage.folders[4] / "a.png")
    (lineage.folders[4] / "new-5.png").rename(lineage.folders[0] / "b.png")
    lineage.begin()
    assert {(1, "train"), (5, "train")} <= lineage.parts()
    assert lineage.changes and lineage.changes.not_tested == 1


def test_a_group_keeps_its_part_when_all_its_images_are_new() -> None:
    found, earlier = [], []  # type: ignore[var-annotated]
    for seed in (0, 1):
        listed = build_images([ListedImage("all", "cat", Path(f"{seed}-{i}")) for i in range(40)])
        contents, groups = tuple(f"{seed}{i:07}" for i in range(40)), tuple(str(i // 2) for i in range(40))
        images, splitter = replace(listed, contents=contents, groups=groups), Splitter(Data(), seed)
        earlier = [splitter.decide(images, earlier)[0]]
        found.append(repr(splitter.owners(images, earlier[0]).find("client-0").parts))
    assert found[0] == found[1]


def test_without_a_record_the_earlier_list_stands_in_and_all_later_runs_know_of_it(tmp_path: Path) -> None:
    lineage = Lineage(tmp_path)
    lineage.begin()
    before, lineage.earlier = lineage.parts(), EarlierRun(run="run-1", seed=0)
    for seed in (1, 2):
        lineage.add(lineage.folders[0])
        lineage.begin(seed)
        assert before < lineage.parts() and lineage.changes and not lineage.changes.is_complete


def test_a_site_has_one_split_for_runs_of_one_name_and_never_guesses_a_lost_one(tmp_path: Path) -> None:
    lineage = Lineage(tmp_path, is_site=True)
    lineage.begin()
    before, lineage.earlier, lineage.runs = lineage.parts(), None, 0
    lineage.begin(seed=1)
    assert lineage.parts() == before
    lineage.begin()
    record = tmp_path / "private" / ".splits" / "run-2.json"
    record.write_bytes(record.read_bytes()[:50])
    with pytest.raises(ConfigError, match="cannot be read"):
        lineage.parts()
    record.unlink()
    with pytest.raises(ConfigError, match="lacks the record"):
        lineage.parts()


def test_scaled_copies_in_a_folder_of_another_name_keep_their_parts(tmp_path: Path) -> None:
    lineage = Lineage(tmp_path, domains=("",))
    lineage.begin()
    before, small = lineage.parts(), shutil.copytree(tmp_path / "images", tmp_path / "small")
    for path in small.rglob("*.png"):
        Image.new("L", (1, 1), _number(path)).save(path)
    lineage.begin(seed=1, folder="small")
    assert lineage.parts() == before


def test_a_site_that_has_moved_keeps_its_split_and_refuses_other_images_of_the_same_names(tmp_path: Path) -> None:
    lineage = Lineage(tmp_path / "old", is_site=True)
    lineage.begin()
    before = lineage.parts()
    for place in ("same", "other"):
        lineage.root = shutil.copytree(tmp_path / "old", tmp_path / place)
        data = Data(params={"root": str(lineage.root / "images")})
        lineage.site = Site("clinic", site_data(data=data, private=lineage.root / "private"))
        if place == "same":
            assert lineage.parts() == before
    for path in lineage.root.glob("images/*/*/*.png"):
        Image.new("L", (2, 2), 100 + _number(path)).save(path)
    with pytest.raises(DataError, match="none of the images"):
        lineage.parts()
