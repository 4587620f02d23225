"""Writes a set from its sources, and computes its checksum."""

import hashlib
import io
import shlex
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path, PurePosixPath
from zipfile import BadZipFile

from PIL import Image

from benchmarks.samples import listing
from benchmarks.samples.catalogue import REPOSITORIES, Sample
from benchmarks.samples.labels import Table
from quorate.infra.disk import file_status
from quorate.infra.disk.files import whole_folder
from quorate.schemas.errors import DataError

SIDE = 256


def find_missing(sample: Sample, sources: Path) -> Iterator[DataError]:
    """An error for each repository that is absent, or lacks a file of the sample."""
    files = [str(entry.source) for entry in listing.read(sample.name)]
    files += sample.table.files if sample.table else ()
    missing = {file.split("/")[0]: file for file in files if not file_status.is_file(sources / file)}
    for repository, file in missing.items():
        absent = file if file_status.exists(sources / repository) else repository
        yield DataError(f"{sources / absent} is missing", hint=_advise(sources, file))


def build(sample: Sample, sources: Path, folder: Path) -> None:
    """Create the folder, whole or not at all. Raises DataError for a bad source, and OSError if it cannot write."""
    stems = {}
    with whole_folder(folder) as partial:
        for entry in listing.read(sample.name):
            with _reading(sources, entry.source) as file:
                name, data = _convert(file, entry, sample)
            (partial / name).parent.mkdir(parents=True, exist_ok=True)
            (partial / name).write_bytes(data)
            stems[name] = entry.source.stem
        if sample.table:
            (partial / "labels.csv").write_bytes(_tabulate(sample.table, sources, stems).encode())


def checksum(folder: Path) -> str:
    """A digest of the files' paths and bytes. Hidden files, such as .DS_Store, do not count."""
    names = sorted(path.relative_to(folder).as_posix() for path in folder.rglob("[!.]*") if file_status.is_file(path))
    lines = (f"{hashlib.sha256((folder / name).read_bytes()).hexdigest()}  {name}\n" for name in names)
    return hashlib.sha256("".join(lines).encode(errors="replace")).hexdigest()[:16]


def _convert(file: Path, entry: listing.Entry, sample: Sample) -> tuple[str, bytes]:
    """The image's path in the sample, and its bytes."""
    with Image.open(file) as original:
        image = original.convert("RGB").crop(entry.box)
    if sample.copies_small and max(image.size) <= SIDE:
        return entry.target + file.suffix, file.read_bytes()
    scale = (sample.side or min(SIDE, *image.size)) / min(image.size)
    image = image.resize((round(image.width * scale), round(image.height * scale)), sample.resampling)
    encoded = io.BytesIO()
    image.save(encoded, "JPEG", quality=sample.quality, optimize=sample.optimises)
    return f"{entry.target}.jpg", encoded.getvalue()


def _tabulate(table: Table, sources: Path, stems: dict[str, str]) -> str:
    """The text of labels.csv. stems: those of the source images, by their paths in the sample."""
    cells: dict[str, str] = {}
    for name in table.files:
        with _reading(sources, name) as file:
            cells |= table.read(file)
    if unlabelled := set(stems.values()) - cells.keys():
        first = table.files[0]
        raise DataError(f"{(sources / first).parent} has no labels for {min(unlabelled)}", hint=_advise(sources, first))
    return f"{table.header}\n" + "".join(f"{path},{cells[stem]}\n" for path, stem in sorted(stems.items()))


@contextmanager
def _reading(sources: Path, file: str | PurePosixPath) -> Iterator[Path]:
    try:
        yield sources / file
    except (OSError, ValueError, KeyError, SyntaxError, BadZipFile, zlib.error, Image.DecompressionBombError) as e:
        raise DataError(f"cannot read {sources / file}: {e}", hint=_advise(sources, str(file))) from e


def _advise(sources: Path, file: str) -> str:
    """How to get the file's repository."""
    name = file.split("/", maxsplit=1)[0]
    account, commit = REPOSITORIES[name]
    folder = shlex.quote(str(sources / name))
    first = f"move {folder} away, and " if file_status.exists(sources / name) else ""
    return f"{first}run: git clone https://github.com/{account}/{name} {folder} && git -C {folder} checkout {commit}"
