"""A group stays in one part and with one simulated owner, and copies stay in one part."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from PIL import Image

from quorate import DataError
from quorate.data.image_contents import short_hash
from quorate.data.image_copies import with_copies
from quorate.data.splitting.owners import Owners, owners_of
from quorate.data.splitting.run_split import SiteRecords, Splitter
from quorate.data.splitting.train_test_overlap import find_overlap
from quorate.data.train_test_split import PARTS, complete_split
from quorate.discovery.check.leak_checks import leak_warnings
from quorate.infra.clock import VirtualClock
from quorate.infra.state_store.stream import FileStream
from quorate.plugin import Choice, Frozen, Images, Indices, read_folder
from quorate.schemas.experiment import Setting
from quorate.workers.execution.run_data import RunData
from quorate.workers.execution.worker import Worker
from tests.support.policies import site_data
from tests.support.product import Data, FileState, Site, canonical, read_images, read_owners
from tests.support.toys import Office, experiment, paint


class Alternating:
    """Somebody else's partition, which knows nothing of groups."""

    class Params(Frozen):
        pass

    def __init__(self, params: Params) -> None:
        pass

    def split(self, images: Images, generator: np.random.Generator) -> dict[str, Indices]:
        return {f"client-{i}": np.arange(i, len(images), 2) for i in range(2)}


class Patients:
    """A folder in which the name of a file says whose image it is."""

    class Params(Frozen):
        root: Path

    def __init__(self, params: Params) -> None:
        self.root = params.root

    def images(self, cache: Path) -> Images:
        images = read_folder(self.root)
        return replace(images, groups=tuple(f"Mustermann{path.stem}" for path in images.paths))


PARTITIONS = [
    Choice(name="by_domain", params={"clients_per_domain": 3}),
    *(Choice(name=name, params={"clients": 3}) for name in ("dirichlet", "iid", "long_tailed", "quantity", "shards")),
    Choice(name=f"{__name__}:Alternating"),
]


def patients(sizes: Sequence[int], classes: int = 2, **fields: Any) -> Images:
    """Images without files. Patient i has sizes[i] of them, all of class i modulo `classes`."""
    owner = np.repeat(np.arange(len(sizes)), sizes)
    images = Images(
        paths=tuple(Path(f"{i}.png") for i in range(len(owner))),
        labels=owner % classes,
        domains=("all",) * len(owner),
        classes=tuple(f"class {i}" for i in range(classes)),
        groups=tuple(f"p{i}" for i in owner),
        contents=tuple(f"{i:08}" for i in range(len(owner))),
    )
    return replace(images, **fields)


def places(owners: Owners) -> dict[str, set[tuple[str, str]]]:
    """The owners and parts of each group."""
    found = defaultdict(set)
    for name, owner in (owners.clients | owners.held_out).items():
        for part in PARTS:
            for i in getattr(owner.parts, part):
                found[owner.images.groups[i]].add((name, part))
    return found


def counts(owners: Owners) -> list[list[int]]:
    """The images of the only client, by part and class."""
    (owner,) = owners.clients.values()
    return [owner.images.take(getattr(owner.parts, part)).class_counts().tolist() for part in PARTS]


def layout(owners: Owners) -> list[tuple[str, tuple[Path, ...], list[list[int]]]]:
    everyone = (owners.clients | owners.held_out).items()
    return [(name, o.images.paths, [getattr(o.parts, part).tolist() for part in PARTS]) for name, o in everyone]


UNEVEN = [1 + i * 7 % 12 for i in range(60)]


@pytest.mark.parametrize("split", ["stratified", "permutation"])
@pytest.mark.parametrize("partition", PARTITIONS, ids=lambda choice: choice.name)
def test_a_group_has_one_owner_and_one_part_in_every_task(partition: Choice, split: Any) -> None:
    images = patients(UNEVEN)
    images = replace(images, labels=np.where(np.arange(len(images)) % 5, images.labels, 0))
    splitter = Splitter(Data(partition=partition, split=split), seed=1)
    owners = splitter.owners(images, splitter.decide(images)[0])
    assert {len(found) for found in places(owners).values()} == {1}
    assert layout(owners) == layout(owners_of(images, splitter.data, seed=1))
    owned = sum(len(owner.images) for owner in owners.clients.values())
    assert owned == len(images) or partition.name == "long_tailed"


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("sizes", [UNEVEN, [50, 50] + [1] * 100])
def test_uneven_groups_come_close_to_the_shares_in_each_class(sizes: list[int], seed: int) -> None:
    found = np.array(counts(owners_of(patients(sizes), Data(), seed=seed)))
    assert np.abs(found / found.sum(axis=0) - [[0.6], [0.2], [0.2]]).max() < 0.02


@pytest.mark.parametrize(
    ("sizes", "wanted"), [([4], [4, 0, 0]), ([30, 2], [30, 0, 2]), ([4, 4, 4], [4, 4, 4]), ([4] * 5, [12, 4, 4])]
)
def test_few_groups_go_to_train_first_then_to_test(sizes: list[int], wanted: list[int]) -> None:
    for seed in range(5):
        assert counts(owners_of(patients(sizes, 1), Data(), seed=seed)) == [[count] for count in wanted]


def test_classes_of_two_groups_are_all_trained_on_and_add_up_to_the_shares() -> None:
    found = np.array(counts(owners_of(patients([3] * 100, 50), Data(), seed=0)))
    assert found[0].min() > 0 and np.abs(found.sum(axis=1) - [180, 60, 60]).max() <= 3


def test_seeds_choose_other_groups() -> None:
    assert len({repr(layout(owners_of(patients(range(1, 21)), Data(), seed=seed))) for seed in range(5)}) == 5


@pytest.mark.parametrize("field", ["clients", "domains"])
def test_a_patient_of_two_hospitals_stays_at_both_in_the_same_part(field: str) -> None:
    images = patients([4] * 20, **{field: ("east", "west") * 40})
    data = Data(partition=Choice(name="by_domain") if field == "domains" else None)
    for found in places(owners_of(images, data, seed=0)).values():
        assert len(found) == 2 and len({part for _, part in found}) == 1


def test_a_held_out_domain_is_tested_only_on_groups_that_nobody_learns_from() -> None:
    images, splitter = patients([4] * 20, domains=("east", "west") * 40), Splitter(Data(hold_out=("west",)), 0)
    record = splitter.decide(images)[0]
    owners = splitter.owners(images, record)
    assert [found for found in places(owners).values() if len(found) > 1] == [
        {("client-0", "test"), ("west", "test")}
    ] * 4
    assert next(leak_warnings(owners)).startswith("west: the test leaves out 32 images")
    later = replace(splitter, seed=1)
    assert layout(later.owners(images, later.decide(images, [record])[0])) == layout(owners)


def test_the_added_validation_part_has_whole_groups_and_the_test_part_stays() -> None:
    images = patients([5] * 24, parts=("train",) * 100 + ("test",) * 20)
    owners = owners_of(complete_split(images, {"train": "train", "test": "test"}), Data(), seed=0)
    assert counts(owners) == [[40, 40], [10, 10], [10, 10]]
    assert {len(found) for found in places(owners).values()} == {1}
    assert owners.find("client-0").parts.test.tolist() == list(range(100, 120))


def test_a_later_run_keeps_the_part_of_each_group_with_new_images_and_another_partition() -> None:
    first, later = Splitter(Data(), 0), Splitter(Data(partition=PARTITIONS[1]), 1)
    record = first.decide(patients([3] * 20))[0]
    grown = patients([4] * 30, contents=tuple(f"n{i:07}" for i in range(120)))
    grown = replace(grown, paths=tuple(Path(f"new-{path}") for path in grown.paths))
    after = places(later.owners(grown, later.decide(grown, [record])[0]))
    assert len(after) == 30 and {len(found) for found in after.values()} == {1}
    for group, found in places(first.owners(patients([3] * 20), record)).items():
        assert {part for _, part in found} == {part for _, part in after[group]}


def test_too_few_groups_are_named_as_the_cause() -> None:
    with pytest.raises(DataError, match="2 images are too few for 3 owners") as found:
        owners_of(patients([9, 9]), Data(partition=PARTITIONS[2]), seed=0)
    assert "a group stays with one owner" in str(found.value.hint)


def test_a_run_that_began_with_divided_groups_keeps_its_owners_and_its_record_has_no_new_key() -> None:
    images, splitter = patients(UNEVEN), Splitter(Data(partition=PARTITIONS[2]), 0)
    pinned = replace(images, is_pinned=True)
    record = splitter.decide(pinned)[0]
    assert b"keeps_groups" not in canonical(record)
    assert layout(splitter.owners(images, record)) == layout(splitter.owners(pinned, None))
    assert max(map(len, places(splitter.owners(images, record)).values())) > 1


def copied(root: Path, domains: Sequence[str] = ("east", "west")) -> Path:
    """The same twenty pictures in two domains, as PNG and as JPEG."""
    for i in range(20):
        pixels = np.random.default_rng(i).integers(0, 256, (6, 6, 3), dtype=np.uint8)
        for domain, suffix in zip(domains, ("png", "jpg"), strict=True):
            (folder := root / domain / ("cat", "dog")[i % 2]).mkdir(parents=True, exist_ok=True)
            Image.fromarray(pixels).resize((96, 96)).save(folder / f"{i}.{suffix}", quality=90)
    return root


def test_copies_at_two_owners_are_in_one_part_also_for_a_worker_with_an_empty_cache(tmp_path: Path) -> None:
    data = Data(params={"root": str(copied(tmp_path / "images"))}, partition=Choice(name="by_domain"))
    setting = Setting(experiment=experiment(tmp_path, data=data.model_dump()))
    record, _ = RunData(setting, "run", tmp_path / "one", None).begin()
    owners, _ = RunData(setting.model_copy(update={"split": record}), "run", tmp_path / "other", None).owners()
    east, west = ([parts, [path.stem for path in paths]] for _, paths, parts in layout(owners))
    assert east == west and list(map(len, east[0])) == [12, 4, 4]
    checked = read_owners(data, seed=0, cache=tmp_path / "one")
    assert layout(checked) == layout(owners) and not list(leak_warnings(checked))


def test_the_split_of_the_paper_parts_copies_but_does_not_test_on_them(tmp_path: Path) -> None:
    data = Data(params={"root": str(copied(tmp_path / "images"))}, split="permutation")
    drawn = read_owners(data, seed=0, cache=tmp_path)
    assert layout(drawn) == layout(owners_of(read_images(data, tmp_path), data, seed=0))
    owners = Splitter(data, 0).first_owners(with_copies(read_images(data, tmp_path), tmp_path))
    assert owners.not_tested == len(list(find_overlap(drawn.clients.values()))) > 0
    assert not list(find_overlap(owners.clients.values()))
    assert owners.find("client-0").parts.train.tolist() == drawn.find("client-0").parts.train.tolist()


def test_a_picture_in_two_classes_is_named(tmp_path: Path) -> None:
    root = copied(tmp_path / "images")
    (root / "west/cat/0.jpg").rename(root / "west/dog/0.jpg")
    (warning,) = leak_warnings(read_owners(Data(params={"root": str(root)}), seed=0, cache=tmp_path))
    assert warning.startswith("in two classes: 1 picture") and "0.png (cat)" in warning and "0.jpg (dog)" in warning


def test_a_site_keeps_the_record_of_a_run_that_began_with_copies_in_two_parts(tmp_path: Path) -> None:
    data = Data(params={"root": str(copied(tmp_path / "images"))})
    records, site = SiteRecords(tmp_path), Site("clinic", site_data(data=data, private=tmp_path))
    records.write("run", record := Splitter(data, 0, "clinic").decide(read_images(data, tmp_path))[0])
    RunData(Setting(experiment=experiment()), "run", tmp_path / "cache", site).begin()
    kept = records.read("run").without_labels()
    assert kept.copies and kept.model_copy(update={"copies": ()}) == record


@pytest.mark.parametrize("clients", [2, 11])
def test_no_name_or_hash_of_a_group_leaves_a_site_even_in_an_error(tmp_path: Path, clients: int) -> None:
    params, partition = {"root": str(paint(tmp_path / "images"))}, Choice(name="iid", params={"clients": clients})
    data = Data(name=f"{__name__}:Patients", params=params, partition=partition)
    plugins, sent = (data.name, "tests.support.toys:ToyBackbone"), tmp_path / "sent"
    site = Site("clinic", site_data(data=data, private=tmp_path / "private", plugins=plugins))
    office, stream = Office(sent, experiment()), FileStream(sent / "stream", VirtualClock())
    worker = Worker(name="w", stream=stream, state=FileState(sent / "state"), cache=tmp_path / "cache", site=site)
    worker.handle(office.task("describe", "t").model_dump_json())
    text = "".join(path.read_text() for path in sent.rglob("*") if path.is_file())
    assert ("clinic.client-1" if clients == 2 else "DataError at site clinic") in text
    assert "Mustermann" not in text and short_hash(b"group Mustermann000") not in text
