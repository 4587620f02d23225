"""The rows of the log, and the images of the archive that hold their pixels."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from quorate.data.reading.stored_hashes import Content, Stored, follow, read_content
from quorate.use.labelling.events import Entry, Event, Picture, Row
from quorate.use.labelling.history import History
from quorate.use.labelling.listing import Listing, PathCells
from quorate.use.labelling.log_file import LogFile


class Target(NamedTuple):
    """What an answer is about: the file that the labeller saw, and the image that has its content now, if any."""

    picture: Picture
    image: int | None


class Labels:
    """What the log says about the images. All threads may call it. Raises StoreError.

    images: of the rows that have an entry, by their keys. A row whose content is gone has none.
    """

    def __init__(self, log: LogFile, listing: Listing, table: Path) -> None:
        self.log = log
        self.listing = listing
        self.cells = PathCells(listing, table.parent)
        self.history = History()
        self.images: dict[int, int] = {}
        self._keys: dict[int, int] = {}
        self._entries: dict[int, Entry] = {}
        self._checked: dict[int, Picture] = {}
        with log.locked() as events:
            for event in events:
                self.history.add(event)
        self._locate(self.history.rows)  # this reads many files, so other labellers must not wait for it

    @contextmanager
    def updating(self) -> Iterator[None]:
        """Take in what other processes have logged, and keep them out until the block ends."""
        with self.log.locked() as events:
            self._locate({key for event in events for key in self.history.add(event)})
            yield

    def entries(self) -> dict[int, Entry]:
        """Return those of all images that are not open."""
        return self._entries.copy()

    def entry(self, image: int) -> Entry:
        """Return that of one image."""
        return self._entries.get(image, Entry())

    def row(self, image: int) -> Row | None:
        """Return the row of an image that is not open."""
        key = self._keys.get(image)
        return None if key is None else self.history.rows[key]

    def picture(self, image: int) -> Picture:
        """Return what the file of an image holds now."""
        return Picture(self.cells.cell(image), *(read_content(self.listing.path(image)) or ()))

    def hashed(self, picture: Picture) -> Picture:
        """Return a picture with its hash. One without takes that of the file at its exact path."""
        if picture.sha256:
            return picture
        return Picture(picture.path, *(read_content(self.cells.path(picture.path)) or ()))

    def targets(self, pictures: Iterable[Picture]) -> dict[Picture, Target]:
        """Return where these pictures are now. A moved one is with its row, or else prefers a file without one."""
        pictures = set(pictures)
        found = self._images_of(self._follow({own: own for own in pictures}, ()))
        keys = {own: self.history.keys.get(own.place) for own in pictures - found.keys()}
        found |= {own: self.images[key] for own, key in keys.items() if key in self.images}
        for is_free in (True, False):
            others = (i for i in range(len(self.listing.names)) if (i not in self._keys) == is_free)
            lost = {own: own for own in pictures - found.keys()}
            taken = set(found.values())
            found |= self._images_of(self._follow(lost, (image for image in others if image not in taken)))
        return {own: Target(own, found.get(own)) for own in pictures}

    def key(self, target: Target) -> int | None:
        """Return the key of a target's row, if it has ever had one. A copy of a labelled image has none."""
        own = None if target.image is None else self._keys.get(target.image)
        if own is not None and self.history.rows[own].picture.sha256 == target.picture.sha256:
            return own
        key = self.history.keys.get(target.picture.place)
        return key if target.image is None or key not in self.images else None

    def entry_of(self, target: Target) -> Entry:
        """Return the entry of a target, also if its file is gone."""
        key = self.key(target)
        return Entry() if key is None else self.history.rows[key].entry

    def append(self, event: Event, images: Mapping[int, int | None] | None = None) -> None:
        """Save an event. images: of those of its rows that need not be looked for, by their keys."""
        with self.updating():
            self.log.append(event)
            keys = self.history.add(event)
            for key, image in (images or {}).items():
                self._bind(key, image)
            self._locate(keys)

    def _locate(self, keys: Collection[int]) -> None:
        """Bring the images of these rows up to date, and log the files that have moved."""
        rows = {key: self.history.rows[key] for key in sorted(keys)}
        for key, row in rows.items():
            if not any(row.entry):
                self._unbind(key)
            elif key in self.images:
                self._entries[self.images[key]] = row.entry
        new = {
            key: row.picture for key, row in rows.items() if any(row.entry) and self._checked.get(key) != row.picture
        }
        if new:
            pictures = {key: self.hashed(picture) for key, picture in new.items()}
            staying = {image for image, key in self._keys.items() if key not in new}
            free = (image for image in range(len(self.listing.names)) if image not in staying)
            self._settle(new, pictures, self._follow(pictures, free))

    def _settle(
        self, logged: Mapping[int, Picture], pictures: Mapping[int, Picture], paths: Mapping[int, Path]
    ) -> None:
        images = self._images_of(paths)
        moved = {key: image for key, image in images.items() if paths[key] != self.cells.path(logged[key].path)}
        now = {**pictures, **{key: pictures[key]._replace(path=self.cells.cell(own)) for key, own in moved.items()}}
        with self.updating():
            rows = {key: row for key in logged if (row := self.history.rows[key]).picture == logged[key]}
            if changed := {key: row._replace(picture=now[key]) for key, row in rows.items() if now[key] != row.picture}:
                event = Event(kind="move", rows=changed)
                self.log.append(event)
                self.history.add(event)
            for key in rows:
                self._bind(key, images.get(key, self.images.get(key)))

    def _follow[K](self, pictures: Mapping[K, Picture], among: Iterable[int]) -> dict[K, Path]:
        stored = {
            key: Stored(self.cells.path(own.path), Content(own.sha256, own.size))
            for key, own in pictures.items()
            if own.sha256
        }
        return follow(stored, lambda: map(self.listing.path, among))

    def _images_of[K](self, paths: Mapping[K, Path]) -> dict[K, int]:
        return {key: image for key, path in paths.items() if (image := self.listing.image_at(path)) is not None}

    def _bind(self, key: int, image: int | None) -> None:
        """Of two rows for one file, the first counts. A row for new content displaces that of the old."""
        row = self.history.rows[key]
        self._unbind(key)
        self._checked[key] = row.picture
        if image is None or not any(row.entry):
            return
        if (other := self._keys.get(image)) is not None:
            if self.history.rows[other].picture.sha256 == row.picture.sha256:
                return
            del self.images[other]
        self.images[key] = image
        self._keys[image] = key
        self._entries[image] = row.entry

    def _unbind(self, key: int) -> None:
        self._checked.pop(key, None)
        if (image := self.images.pop(key, None)) is not None:
            del self._keys[image]
            del self._entries[image]
