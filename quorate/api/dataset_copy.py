"""Copies the datasets of `quorate.train` into the cache, as image files and a table that the data set `csv` reads.

The table names each file by the hash of its content, and the folder is named by the hash of the table. So equal data
give the same experiment, and other data never do.
"""

import csv
import filecmp
import hashlib
import io
import json
import shutil
import tempfile
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from quorate.api.dataset_classes import ClassNames
from quorate.api.dataset_items import Item, read_items
from quorate.api.hints import name_items
from quorate.api.user_warnings import warn
from quorate.data.cached_images import cached_image
from quorate.data.python_copies import FOLDER, ORIGINALS, TABLE
from quorate.data.reading.caption_files import are_phrases
from quorate.data.reading.cells import parse_cell
from quorate.data.reading.part_names import part_named
from quorate.data.splitting.owner_names import owner_names
from quorate.infra.disk.file_status import is_dir, is_file
from quorate.infra.disk.files import files_in, os_errors
from quorate.infra.memory import is_out_of_memory
from quorate.infra.runtime import connect
from quorate.infra.settings import Settings
from quorate.infra.terminal.formatting import print_warning
from quorate.orchestrator.experiment.refused_changes import refusal
from quorate.orchestrator.run import spent_so_far, stored_experiment
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import Commits
from quorate.pixels import decoding
from quorate.schemas.base import digest
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Data
from quorate.schemas.names import reading
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.splits import shared_tests_warning

Row = dict[str, Any]
NUMBERING = "numbering"
PLACE = "place"
"""Keys of a row that are no columns of the table: the index of its labels' numbering, and its item in words."""

KINDS = {"label": "one label", "labels": "a list of labels", "caption": "captions"}

ROLES = {
    "label": "class", "labels": "labels", "caption": "caption", "client": "owner", "group": "group", "split": "split",
}  # fmt: skip
"""The role of each column that the table may have."""


@dataclass(frozen=True)
class Copy:
    """table: lists the images, which lie below its folder. columns: those of its columns that count."""

    table: Path
    columns: tuple[str, ...]

    def data(self, **options: Any) -> Data:
        """Return the data set that reads it. options: further parameters of the data set `csv`.

        A stored run continues only with the same parameters, so none may be dropped.
        """
        roles = {role: column for column, role in ROLES.items() if column in self.columns}
        place = {"file": self.table, "root": self.table.parent, "key": "path", "layout": ["*/*/*"]}
        return Data(name="csv", params={**place, "roles": roles, **options})


def copy_test(test: Any, names: ClassNames, cache: Path) -> Copy:
    """Copy a central test set, whose items need no owner and no split. Raises ConfigError, DataError."""
    if isinstance(test, Mapping):
        raise ConfigError("`test` is a dict, and not one dataset", hint="pass one split, as in test=dataset['test']")
    copy = copy_datasets({CENTRAL_TEST: test}, names, cache)
    return replace(copy, columns=tuple(name for name in copy.columns if name not in ("client", "split")))


def copy_datasets(owners: Any, names: ClassNames, cache: Path, *, is_quiet: bool = False) -> Copy:
    """Copy the owners' datasets, and hold one image at a time. Raises ConfigError, DataError.

    is_quiet: nothing else will be printed, so it warns of shared test images too.
    """
    datasets = _by_owner(owners)
    kept = cache.absolute() / FOLDER
    with os_errors(DataError, f"cannot copy the images to {kept}", hint="QUORATE_CACHE chooses another folder"):
        kept.mkdir(parents=True, exist_ok=True)
        building = Path(tempfile.mkdtemp(prefix=".", dir=kept))
        try:
            columns = _write_table(rows := _Rows(datasets, names, building), building / TABLE)
            with (building / TABLE).open("rb") as file:
                entry = kept / hashlib.file_digest(file, "sha256").hexdigest()[:16]
            _publish(building, entry)
            if rows.has_only_originals:
                (entry / ORIGINALS).touch()
        finally:
            shutil.rmtree(building, ignore_errors=True)
    for warning in rows.warnings():
        print_warning(warning)
    if is_quiet and (shared := sum(len(testers) > 1 for testers in rows.testers.values())):
        print_warning(shared_tests_warning(shared))
    for key, role in rows.likely_roles.items():
        if role not in (key, *columns):
            warn(f"the key {key!r} is not used; if it gives the {role}, rename it to `{role}`")
    name_items(entry / TABLE, rows.places)
    return Copy(entry / TABLE, tuple(columns))


def refuse_other_copy(run: str, tables: list[Path], environment: Settings) -> None:
    """Raise ConfigError if the run has other data. It would take a copy with further images for its own, moved."""
    runtime = connect(environment)
    if keys.experiment(keys.valid_run_name(run)) not in runtime.blobs.keys(keys.experiment(run)):
        return
    known, final = stored_experiment(runtime, run), (commits := Commits(run, runtime.blobs)).final()
    datasets = [known.data, known.data.test] if known.data else []
    copies = [Path(str(own.params.get("file", ""))).parent.name for own in datasets if own]
    is_same = copies == [table.parent.name for table in tables]
    if not is_same and (not final or final.status == "finished"):  # else a new run begins
        hint = refusal(run, known, known, spent_so_far(commits)).hint
        raise ConfigError(f"run {run} exists with other data, or with the same items in another order", hint=hint)


def _by_owner(owners: Any) -> dict[str, Any]:
    """The datasets by the checked names of their owners, sorted. Raises ConfigError, DataError."""
    hint = "pass {'north': dataset, 'south': other}; torch's random_split can divide one dataset"
    if not isinstance(owners, Mapping) or not owners:
        raise ConfigError(f"train needs a dict from owners to datasets, not this {type(owners).__name__}", hint=hint)
    if sum(bool(part_named(str(name))) for name in owners) >= min(2, len(owners)):
        raise ConfigError(f"{', '.join(owners)}: these are splits, not owners", hint="pass {'north': splits, ...}")
    names = {parse_cell("client", str(name), f"owner {name!r}: "): dataset for name, dataset in owners.items()}
    if len(set(map(reading, names))) < len(owners):
        raise ConfigError(f"two of the owners {list(owners)} have the same name", hint="case and spaces do not count")
    return dict(sorted(names.items()))


class _Rows:
    """Stores the images while it yields their rows. first: the first item with its place; all others must be alike."""

    def __init__(self, datasets: Mapping[str, Any], classes: ClassNames, folder: Path) -> None:
        self.datasets, self.classes, self.folder = datasets, classes, folder
        self.first: tuple[str, Item] | None = None
        self.likely_roles: dict[str, str] = {}
        self.places: dict[str, str] = {}
        self.has_only_originals = True
        self.list_lengths: set[int] = set()
        self.test_files: dict[str, Path] = {}  # by their pixels
        self.testers = defaultdict[str, set[str]](set)

    def __iter__(self) -> Iterator[Row]:
        """The labels are still as the datasets gave them, because only all of them tell which names fit."""
        for owner, folder in sorted(owner_names(self.datasets, None).items()):
            for at, number, item in _items_of(owner, self.datasets[owner], self.classes):
                self._check(at, item)
                self.likely_roles |= item.likely_roles
                self.has_only_originals &= item.image.is_original
                # Without its number, an image that comes once for each of its captions is one image.
                prefix = "" if item.column == "caption" else f"{number}-"
                if item.split == "test" or owner == CENTRAL_TEST:
                    file = self._store_test_image(at, item, owner, self.folder / folder, prefix)
                else:
                    file = cached_image(item.image.data, self.folder / folder, _suffix(at, item), prefix)
                row = {"path": file.relative_to(self.folder).as_posix(), "client": owner, item.column: item.texts}
                yield row | {"group": item.group, "split": item.split, NUMBERING: item.numbering.index, PLACE: at}

    def _store_test_image(self, at: str, item: Item, owner: str, folder: Path, prefix: str) -> Path:
        """The same pixels get the same bytes, whether they came as a file or as an array. So they count once."""
        data, suffix = item.image.data, _suffix(at, item)
        pixels = decoding.decode(data, min_side=0)
        key = f"{pixels.size} {digest(pixels.tobytes())}"
        if first := self.test_files.get(key):
            data, suffix = first.read_bytes(), first.suffix
        self.testers[key].add(owner)
        self.test_files[key] = cached_image(data, folder, suffix, prefix)
        return self.test_files[key]

    def named(self, rows: Iterable[Row]) -> Iterator[Row]:
        """The same rows with their final cells, once all have been read. Raises DataError."""
        names = self.classes.names()
        column = self.first[1].column if self.first else "label"
        labels = Counter[str]()
        count = 0
        for row in rows:
            self.places.setdefault(row["path"], row[PLACE])
            texts = row[column]
            if column != "caption":
                texts = sorted({names[row[NUMBERING]][label] for label in texts})
                labels.update(texts)
            if column == "labels":
                self.list_lengths.add(len(texts))
            count += 1
            # Escaped, because the reader takes a list with ' ' for one that NumPy has printed.
            listed = json.dumps(texts, ensure_ascii=False).replace("'", r"\u0027")
            yield row | {column: texts[0] if column == "label" else listed}
        _check_labels(labels, count)

    def warnings(self) -> Iterator[str]:
        """Yield a warning for each way in which the labels may have been misread."""
        if self.list_lengths == {1}:
            yield (
                "each item has a list or vector with exactly one label, so the model learns several labels per image; "
                "for one class per image, pass the label itself, such as int(vector.argmax())"
            )

    def _check(self, at: str, item: Item) -> None:
        where, first = self.first = self.first or (at, item)
        if item.column != first.column:
            message = f"{at} has {KINDS[item.column]}, but {where} has {KINDS[first.column]}"
            raise DataError(message, hint="give all items the same form")
        if bool(item.split) != bool(first.split):
            raise DataError(f"only one of {where} and {at} has a split", hint="give a split for all owners, or none")


def _check_labels(labels: Counter[str], count: int) -> None:
    """Raise DataError if the labels of so many items seem to be something else."""
    if count > 1 and list(labels.values()) == [count, count]:
        hint = "pass one-hot labels as tensors or arrays, because a list holds the numbers of classes"
        raise DataError(f"every item has both labels, {' and '.join(labels)}", hint=hint)
    if 2 * len(labels) > count and are_phrases(labels, 3):
        hint = "pass each item as {'image': image, 'caption': text}"
        raise DataError(f"labels such as {min(labels)!r} seem to be captions, not classes", hint=hint)


def _items_of(owner: str, dataset: Any, classes: ClassNames) -> Iterator[tuple[str, int, Item]]:
    """The items of an owner, each with its place in words and its index. Raises DataError."""
    is_split = isinstance(dataset, Mapping)
    is_empty = True
    whose = "`test`" if owner == CENTRAL_TEST else f"owner {owner!r}"
    for name, part in sorted(dataset.items(), key=lambda pair: str(pair[0])) if is_split else [("", dataset)]:
        where = f"{whose}{f' ({name})' if name else ''}"
        number = 0
        if name in ("image", *KINDS):
            raise DataError(f"owner {owner!r} has a dict of columns", hint="pass zip(images, labels)")
        split = parse_cell("split", str(name), f"owner {owner!r}: ") if is_split else ""
        try:
            for item in read_items(part, classes, where):
                if split and item.split not in ("", split):
                    raise DataError(f"its own split is {item.split}", hint="remove the items' key `split`")
                yield f"item {number} of {where}", number, replace(item, split=split or item.split)
                number, is_empty = number + 1, False
        except DataError as e:
            raise DataError(f"item {number} of {where}: {e.message}", hint=e.hint) from None
        except Exception as e:  # the user's code
            if is_out_of_memory(e):
                raise
            hint = "repair the dataset, or leave the item out"
            raise DataError(f"item {number} of {where}: {type(e).__name__}: {e}", hint=hint) from e
    if is_empty:
        raise DataError(f"{whose} has no items", hint="leave it out; a generator can be read only once")


def _suffix(at: str, item: Item) -> str:
    """The suffix for the format of an image. Raises DataError unless it can be decoded."""
    try:
        decoding.verify(item.image.data)
        with decoding.open_image(io.BytesIO(item.image.data)) as image:
            return ".jpeg" if image.format == "MPO" else f".{image.format}"
    except ValueError as e:
        name = item.image.path or "the image"
        raise DataError(f"{at}: cannot read {name}: {e}", hint="repair it, or leave the item out") from None


def _write_table(rows: _Rows, path: Path) -> list[str]:
    """Write the table without its empty columns, which are known only at the end. Returns the other ones."""
    filled: dict[str, None] = {}
    with tempfile.TemporaryFile("w+", encoding="utf-8", dir=path.parent) as lines:
        for row in rows:
            filled |= {key: None for key, cell in row.items() if cell != "" and key not in (NUMBERING, PLACE)}
            print(json.dumps(row), file=lines)
        lines.seek(0)
        with path.open("w", encoding="utf-8", errors="replace", newline="") as file:
            writer = csv.DictWriter(file, list(filled), extrasaction="ignore")
            writer.writeheader()
            writer.writerows(rows.named(map(json.loads, lines)))
    return list(filled)


def _publish(building: Path, entry: Path) -> None:
    """Give the copy its name. If an earlier call has done so, only replace the files that were changed or deleted."""
    try:
        building.rename(entry)
    except OSError:
        if not is_dir(entry):
            raise
        for new in files_in(building):
            old = entry / new.relative_to(building)
            if not (is_file(old) and filecmp.cmp(new, old, shallow=False)):
                old.parent.mkdir(parents=True, exist_ok=True)
                new.replace(old)
