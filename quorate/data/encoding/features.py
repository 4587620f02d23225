"""Frozen features: computed once for each image content and backbone, then read from `feature_cache`.

Features are raw (not normalised) and rounded to float16 before use, so a first run and one that finds everything in the
cache compute with the same bits. While one chunk of images is encoded, the next one is read and decoded. Images that
another process is encoding come last.

A deadline may interrupt the work. The chunk under way is still encoded and cached, and chunks are large only where they
are fast, so that the next attempt continues from there.
"""

import os
import struct
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence, Sized
from concurrent.futures import Executor
from contextlib import closing, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from itertools import chain, cycle, islice
from pathlib import Path
from typing import cast

import numpy as np
import torch

from quorate.data.encoding.backbone_input import min_side, read_for_encoding
from quorate.data.encoding.encoding_progress import EncodingRate, Step, progress_of, report
from quorate.data.encoding.prefetch import decoder_count, decoders, prefetch, run_to_end
from quorate.data.encoding.reused_batches import ReusedBatch
from quorate.data.feature_cache.cache import IMAGE, FeatureCache, image_key
from quorate.data.feature_cache.claims import EncodingClaims
from quorate.data.feature_cache.sqlite_store import Read
from quorate.infra import activity
from quorate.infra.plugins import with_defaults
from quorate.models._base import Backbone
from quorate.models._clip import Clip
from quorate.models._inner_blocks import WithStatistics, inner_blocks
from quorate.models._reproducible import one_by_one
from quorate.models._weights_hash import SETTLED_S
from quorate.pixels.decoding_processes import Reader, lasting_processes, read_resized
from quorate.pixels.image_files import read
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import DataError

MAX_CHUNK = 256
"""Files looked up at a time, and most images decoded, encoded and cached together."""

MIN_CHUNK = 32
"""The fewest images in a chunk for each torch thread, because a backbone takes as long for fewer. The first chunk has
no more than that in all, and one batch for each thread, so that something is cached soon and the speed is known."""

MIN_BATCHES = 4
"""Batches that take the place of MIN_CHUNK if they are fewer images. A CPU may take seconds for each image."""

FAST_S, SLOW_S = 1.0, 4.0
"""Seconds for a chunk: below the first, later chunks are twice as large; above the second, half as large."""

FEW_FILES = 16
"""Up to this number, reading the files takes less time than starting threads for it."""

MANY_FILES = 1000
"""From this number on, processes that decode may save more time than their start takes."""

FEW_CORES = 2
"""Up to this number, threads decode faster than processes."""

Decode = Callable[[dict[str, Path]], tuple[torch.Tensor, dict[Path, DataError]]]
"""From files by their keys to the pixels of those that can be read, in this order, and to why the others cannot."""

Keys = Callable[[Sequence[Path]], Iterable[str]]

KEY_BYTES = 96
"""Remembered keys are padded to this size, because the cache reads values of one size."""


@dataclass(frozen=True)
class Encoded:
    """Features of N images, float32 (N, D), and how many images were encoded to get them."""

    features: torch.Tensor
    encodes: int


@dataclass(frozen=True)
class _Chunk:
    """Some files. keys: those of all, in order. cached: features found in the cache.

    fresh: images to encode here, with one file for each key; pixels: theirs, (F, 3, H, W), which the chunk after the
    next overwrites. claimed: images that another process is encoding. unreadable: why files have no pixels.
    paths: of all files, in order.
    """

    keys: list[str]
    cached: dict[str, bytes]
    fresh: dict[str, Path]
    pixels: torch.Tensor
    claimed: dict[str, Path]
    unreadable: dict[Path, DataError]
    paths: list[Path] = field(default_factory=list)


class _Result:
    """The features of some files, which go straight into their rows, so that memory holds them only once.

    places: the row of each image's first file. sources: that row for each file so far. claimed: images that another
    process is encoding. encodes: images encoded here.
    """

    def __init__(self, files: int, dim: int, *, half: bool) -> None:
        self.rows = np.zeros((files, dim), np.float16 if half else np.float32)
        self.places, self.sources, self.claimed, self.encodes = dict[str, int](), list[int](), dict[str, Path](), 0

    def add(self, chunk: _Chunk, fresh: dict[str, bytes]) -> None:
        for key in chunk.keys:
            self.sources.append(self.places.setdefault(key, len(self.sources)))
            if data := fresh.get(key) or chunk.cached.get(key):
                self.rows[self.places[key]] = np.frombuffer(data, "<f2")
        self.claimed |= chunk.claimed
        self.encodes += len(fresh)

    def encoded(self) -> Encoded:
        copies = [row for row, source in enumerate(self.sources) if row != source]
        self.rows[copies] = self.rows[[self.sources[row] for row in copies]]
        return Encoded(torch.from_numpy(self.rows), self.encodes)


class BackboneCache(FeatureCache):
    """A cache that also finds an embedding as the first part of a feature with inner blocks, which has the same bits.

    variant: the `image_variant` of the backbone, whose images have a file of their own. For int8, features in bf16
    serve too, because they are nearer to fp32.
    """

    def __init__(self, folder: Path, backbone: Backbone, variant: str = "") -> None:
        name = digest(canonical([backbone.fingerprint, variant])) if variant else backbone.fingerprint
        super().__init__(folder, name)
        self._backbone = backbone
        self._others = list[BackboneCache]()
        if isinstance(backbone, Clip) and inner_blocks(backbone).numbers:
            self._others.append(BackboneCache(folder, WithStatistics(backbone), variant))
        if variant == "int8":
            finer = BackboneCache(folder, backbone, "bf16")
            self._others += [finer, *finer._others]

    @contextmanager
    def reading(self) -> Iterator[Read]:
        """`read` for many calls."""

        def read(keys: Iterable[str], size: int) -> dict[str, bytes]:
            found = own(wanted := list(keys), size)
            for other in self._others:
                if images := [key for key in wanted if key.startswith(IMAGE) and key not in found]:
                    found |= other._first_parts(images, size)
            return found

        with super().reading() as own:
            yield read

    def _first_parts(self, images: list[str], size: int) -> dict[str, bytes]:
        if not os.path.exists(self._store.path):  # reading would create the file
            return {}
        return {key: row[:size] for key, row in self.read(images, 2 * self._backbone.dim).items()}


class Features:
    """The features that one backbone computes for images and texts. cache: the folder of the feature cache."""

    def __init__(self, backbone: Backbone, cache: Path) -> None:
        self.backbone: Backbone = with_defaults(backbone, Backbone)
        self.backbone.use_cache(cache)
        self.cache = BackboneCache(cache, self.backbone)
        self._rate, self._chunk_size, self._cached = EncodingRate(), 0, 0

    @cached_property
    def _image_cache(self) -> FeatureCache:
        """The same cache, unless this machine computes images in a lower precision."""
        if variant := self.backbone.image_variant:
            return BackboneCache(self.cache.folder, self.backbone, variant)
        return self.cache

    def images(self, paths: Sequence[Path], *, half: bool = False) -> Encoded:
        """Features in the order of the paths. half: as float16. Raises DataError naming a file that cannot be read."""
        with self._image_cache.claims() as claims:
            result = latest = self._encode_unclaimed(paths, claims, half=half)
            while latest.claimed:
                claims.wait(latest.claimed)
                latest = self._encode_unclaimed(list(latest.claimed.values()), claims)
                result.rows[[result.places[key] for key in latest.places]] = latest.rows[list(latest.places.values())]
                result.encodes += latest.encodes
        return result.encoded()

    def stream(self, paths: Iterable[Path]) -> Generator[torch.Tensor | DataError]:
        """For each file, in order, its feature float32 (D,), or why it has none. Memory holds two chunks.

        It claims no images, because other processes would then wait for as long as the caller pauses. Of more than
        MAX_CHUNK files, it reads only those that are new or have changed.
        """
        paths, count = counted(paths)
        with closing(self._encoded_chunks(paths, count, None)) as chunks:
            for chunk, fresh in chunks:
                for key, path in zip(chunk.keys, chunk.paths, strict=True):
                    if data := fresh.get(key) or chunk.cached.get(key):
                        yield torch.from_numpy(np.frombuffer(data, "<f2").astype(np.float16)).float()  # numpy is slower
                    elif path in chunk.unreadable:
                        yield chunk.unreadable[path]
                    else:  # its chunk has failed, or it is a copy of an unreadable image or of one in the chunk before
                        yield or_error(lambda one: self.images([one]).features[0], path)

    def missing(self, paths: Sequence[Path]) -> list[Path]:
        """One file for each image whose feature is not cached. Raises DataError naming a file that cannot be read."""
        files: dict[str, Path] = {}
        with self._image_cache.reading() as cached:
            for start in range(0, len(paths), MAX_CHUNK):
                by_key = {self._key(path): path for path in paths[start : start + MAX_CHUNK]}
                known = cached(by_key, 2 * self.backbone.dim)
                files |= {k: path for k, path in by_key.items() if k not in known}
        return list(files.values())

    def texts(self, classes: Sequence[str], prompts: Sequence[str]) -> torch.Tensor:
        """One unit row per class, float32 (K, D): the mean of its normalised prompt embeddings, normalised."""
        wanted = {f"text:{digest(canonical([name, *prompts]))}": name for name in classes}
        rows = self.cache.read(wanted, 4 * self.backbone.dim)
        if fresh := {k: name for k, name in wanted.items() if k not in rows}:
            rows |= run_to_end(lambda: self.cache.write(self._encode_classes(fresh, prompts)))
        data = b"".join(rows[k] for k in wanted)
        return torch.from_numpy(np.frombuffer(data, "<f4").reshape(len(wanted), self.backbone.dim).astype(np.float32))

    def scale(self) -> float:
        """exp(logit_scale). Cached too, so that CLIP need not be built when nothing is left to encode."""
        data = self.cache.read(["scale"], 8).get("scale")
        if data is None:
            data = run_to_end(lambda: self.cache.write({"scale": struct.pack("<d", self.backbone.scale)}))["scale"]
        return float(struct.unpack("<d", data)[0])

    def _encode_unclaimed(self, paths: Sequence[Path], claims: EncodingClaims, *, half: bool = False) -> _Result:
        """Encode the images that no other process is encoding. Holds no claims when it returns."""
        result = _Result(len(paths), self.backbone.dim, half=half)
        with closing(self._encoded_chunks(paths, len(paths), claims)) as chunks:
            for chunk, fresh in chunks:
                result.add(chunk, fresh)
        return result

    def _encoded_chunks(
        self, paths: Iterable[Path], count: int, claims: EncodingClaims | None
    ) -> Generator[tuple[_Chunk, dict[str, bytes]]]:
        """Each chunk with the features of its fresh images. Raises DataError, unless it is for `stream`.

        count: of the files, as far as it is known. claims: None for `stream`.
        """
        began, left, is_loaded, progress = time.monotonic(), count, False, progress_of(count)
        first_size = min(self._min_chunk, self.backbone.image_batch * torch.get_num_threads())
        self._chunk_size = self._chunk_size or first_size
        is_alone = claims is None and count == 1
        threaded = count > min(self._chunk_size, MAX_CHUNK)
        with closing(prefetch(self._chunks(paths, count, claims), threaded=threaded)) as chunks:
            for chunk in chunks:
                left, fresh = max(0, left - len(chunk.keys)), dict[str, bytes]()
                self._cached += len(chunk.keys) - len(chunk.fresh) - len(chunk.claimed) - len(chunk.unreadable)
                if chunk.fresh:
                    began, is_loaded = began + (0 if is_loaded else self._load()), True
                    progress.begin(left + len(chunk.fresh))
                    with nullcontext() if claims else suppress(DataError):
                        fresh = run_to_end(partial(self._encode, chunk, is_alone=is_alone))
                    if claims:
                        claims.drop(chunk.fresh)
                    seconds, cached, self._cached = time.monotonic() - began, self._cached, 0
                    step = Step(len(chunk.fresh), seconds, left, cached, not self._image_cache.has_failed)
                    progress.add(step)
                    report(step, self._rate)
                    self._resize_chunks(seconds)
                else:
                    progress.skip(left)
                yield chunk, fresh
                began = time.monotonic()

    @activity.meanwhile("loading the backbone")
    def _load(self) -> float:
        """Load the backbone. Returns the seconds for that, which say nothing about the speed of encoding."""
        began = time.monotonic()
        run_to_end(self.backbone.load_for_encoding)
        return time.monotonic() - began

    def _resize_chunks(self, seconds: float) -> None:
        """Choose the size of later chunks by how long the last one took."""
        size = self._chunk_size
        wanted = 2 * size if seconds < FAST_S else size // 2 if seconds > SLOW_S else size
        self._chunk_size = min(MAX_CHUNK, max(wanted, self._min_chunk * torch.get_num_threads()))

    @property
    def _min_chunk(self) -> int:
        return min(MIN_CHUNK, MIN_BATCHES * self.backbone.image_batch)

    def _chunks(self, paths: Iterable[Path], count: int, claims: EncodingClaims | None) -> Iterator[_Chunk]:
        """The files in chunks that have at most `_chunk_size` images to encode, already decoded."""
        seen: set[str] = set()  # keys in earlier chunks: they are encoded already, or about to be
        rest = iter(paths)
        with self._image_cache.reading() as cached, decoders() as pool:
            decode = self._decoder(pool, fastest_reader(count), skips_unreadable=not claims)
            while some := list(islice(rest, MAX_CHUNK)):
                each = pool.map if len(some) > FEW_FILES else map  # which starts no threads
                keys_of = cast(Keys, partial(each, self._key if claims else self._key_or_name))
                if not claims and count > MAX_CHUNK:
                    keys_of = partial(remembered_keys, keys_of, self._image_cache, min_side(self.backbone))
                files = list(zip(keys_of(some), some, strict=True))
                known = cached({k for k, _ in files} - seen, 2 * self.backbone.dim)
                missing = {k: path for k, path in files if k not in known and k not in seen}
                known |= self._image_cache.migrate(missing, 2 * self.backbone.dim, cached, pool)
                while files:
                    places = [i for i, (k, _) in enumerate(files) if k not in known and k not in seen]
                    size = min(self._chunk_size, MAX_CHUNK)
                    end = places[size] if len(places) > size else len(files)
                    keys, own = [k for k, _ in files[:end]], [path for _, path in files[:end]]
                    chunk = self._chunk(dict(files[i] for i in places[:size]), cached, claims, decode)
                    yield replace(chunk, keys=keys, paths=own, cached=known | chunk.cached)
                    if not claims:
                        seen.clear()  # a stream may have any length, and all chunks before this one are cached by now
                    seen.update(keys if claims else chunk.fresh)
                    files = files[end:]

    def _chunk(self, missing: dict[str, Path], cached: Read, claims: EncodingClaims | None, decode: Decode) -> _Chunk:
        """Claim images that were not in the cache, and decode those that no other process has claimed."""
        mine = self._image_cache.claim(claims, missing) if claims else set(missing)
        done = cached(mine, 2 * self.backbone.dim)  # since the first look
        if claims:
            claims.drop(done)
        wanted = {k: path for k, path in missing.items() if k in mine and k not in done}
        claimed = {k: path for k, path in missing.items() if k not in mine}
        pixels, unreadable = decode(wanted)
        fresh = {k: path for k, path in wanted.items() if path not in unreadable}
        return _Chunk(list(missing), done, fresh, pixels, claimed, unreadable)

    def _decoder(self, pool: Executor, reader: Reader, *, skips_unreadable: bool) -> Decode:
        """The threads of the pool fill two batches in turn: one is encoded while the other is decoded."""
        batches = cycle([ReusedBatch(), ReusedBatch()])

        def decode(files: dict[str, Path]) -> tuple[torch.Tensor, dict[Path, DataError]]:
            batch = next(batches)
            batch.begin(len(files))
            fill = partial(self._fill, batch, reader)
            jobs = range(len(files)), files, files.values()
            errors = list(pool.map(partial(or_error, fill) if skips_unreadable else fill, *jobs))
            unreadable = {path: error for path, error in zip(files.values(), errors, strict=True) if error}
            return batch.rows([row for row, path in enumerate(files.values()) if path not in unreadable]), unreadable

        return decode

    def _key(self, path: Path) -> str:
        return image_key(read(path), min_side(self.backbone))

    def _key_or_name(self, path: Path) -> str:
        """A file that cannot be read gets a key that no cache has. It fails again when it is decoded."""
        key = or_error(self._key, path)
        return key if isinstance(key, str) else f"unreadable:{digest(os.fsencode(path))}"

    def _fill(self, batch: ReusedBatch, reader: Reader, row: int, key: str, path: Path) -> None:
        # The file is read again, because the files of a whole chunk may not fit into memory.
        content, pixels = read_for_encoding(path, self.backbone, reader)
        if not key.startswith(IMAGE + content):
            raise DataError(f"cannot use {path}: it was changed while it was read")
        batch.put(row, pixels)

    def _encode(self, chunk: _Chunk, *, is_alone: bool) -> dict[str, bytes]:
        """Encode and cache the fresh images of a chunk.

        is_alone: somebody waits for this one image. A GPU rounds differently then, so its feature is not cached.
        """
        with one_by_one() if is_alone else nullcontext():
            rows = self.backbone.encode_images(chunk.pixels).to(torch.float16)
        for path, is_finite in zip(chunk.fresh.values(), rows.isfinite().all(dim=1).tolist(), strict=True):
            if not is_finite:
                raise DataError(f"cannot use {path}: the backbone's feature of it is not finite in half precision")
        features = {k: row.tobytes() for k, row in zip(chunk.fresh, rows.numpy().astype("<f2"), strict=True)}
        return features if is_alone and self.backbone.device.type != "cpu" else self._image_cache.write(features)

    def _encode_classes(self, names: dict[str, str], prompts: Sequence[str]) -> dict[str, bytes]:
        """Features of class names by key. One call encodes all texts, which is faster than one for each class."""
        rows = self.backbone.encode_texts([p.replace("{}", name) for name in names.values() for p in prompts])
        return dict(zip(names, map(_mean_direction, torch.split(rows, len(prompts))), strict=True))


def _mean_direction(rows: torch.Tensor) -> bytes:
    mean = torch.nn.functional.normalize(rows, dim=1).mean(dim=0)
    return torch.nn.functional.normalize(mean, dim=0).numpy().astype("<f4").tobytes()


def counted(paths: Iterable[Path]) -> tuple[Iterable[Path], int]:
    """The same paths, and their number. Those of an iterator are counted only up to MANY_FILES."""
    if isinstance(paths, Sized):
        return paths, len(paths)
    rest = iter(paths)
    first = list(islice(rest, MANY_FILES))
    return chain(first, rest), len(first)


def or_error[T](work: Callable[..., T], *args: object) -> T | DataError:
    """The result of the work, or its DataError without the frames, which hold the content of a file."""
    try:
        return work(*args)
    except DataError as e:
        e.__cause__ = e.__context__ = None
        return e.with_traceback(None)


def fastest_reader(files: int) -> Reader:
    """The fastest way to decode so many files on this machine."""
    return read_resized if files < MANY_FILES or decoder_count() <= FEW_CORES else lasting_processes().read_resized


def remembered_keys(read_keys: Keys, cache: FeatureCache, min_side: int, paths: Sequence[Path]) -> list[str]:
    """The key of each file. Those of unchanged files are remembered, so a search does not read a whole archive again.

    read_keys: computes those of new and changed files. min_side: as for `image_key`.
    """
    stamps = [_stamp(path, min_side) for path in paths]  # first, so that a file that changes meanwhile is read again
    known = cache.read(filter(None, stamps), KEY_BYTES)
    new = [place for place, stamp in enumerate(stamps) if stamp not in known]
    keys = dict(zip(new, read_keys([paths[place] for place in new]), strict=True))
    if lasting := {stamps[place]: key for place, key in keys.items() if stamps[place] and key.startswith(IMAGE)}:
        cache.write({stamp: key.encode().ljust(KEY_BYTES) for stamp, key in lasting.items()})
    return [keys.get(place) or known[stamp].decode().rstrip() for place, stamp in enumerate(stamps)]


def _stamp(path: Path, min_side: int) -> str:
    """Changes when a file is written or replaced. Empty if it is missing, or so new that a change might not show."""
    try:
        status = os.stat(path)
    except OSError:
        return ""
    if time.time() - max(status.st_mtime, status.st_ctime) < SETTLED_S:
        return ""
    facts = (os.path.abspath(path), status.st_size, status.st_mtime_ns, status.st_ctime_ns, min_side)
    return f"file:{status.st_ino}:{digest(ascii(facts).encode())[:32]}"  # the inode keeps a folder's rows together
