"""Images from the Hugging Face hub, or from files in its format."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Self

from pydantic import model_validator

from quorate.data.cached_images import cached_image
from quorate.data.datasets._library_files import is_library_path, read_library_file
from quorate.data.findings import Finding, note
from quorate.data.images import NO_DOMAIN, Images, ListedImage, OnUnreadable, Part, build_images, check_files
from quorate.data.reading.cells import parse_cell, split_labels, without_vector
from quorate.data.reading.image_texts import build_with_texts
from quorate.data.reading.part_names import part_named
from quorate.data.train_test_split import complete_split
from quorate.infra.disk.file_status import exists, is_dir
from quorate.schemas.base import Frozen
from quorate.schemas.collected_errors import skippable
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.objective import Objective
from quorate.schemas.validation_errors import suggestion


class HuggingFace:
    """A data set of the Hugging Face library `datasets`: from the hub (downloaded once), or in a folder.

    Needs the extra `huggingface`. Columns are chosen by name: `image`, `label`, and optionally `domain` and `client`.
    The images are copied into the cache once, by their content. No code of a data set is run.
    """

    class Params(Frozen):
        """Either `name` or `folder`.

        name: on the hub, e.g. flwrlabs/pacs. folder: parquet files, what `save_to_disk` wrote, or images in class
        folders or with a `metadata.csv`.
        split: which of its splits is read, and then split again; null reads all, and keeps them as the split.
        image, label, domain, client, group: columns; null where there is none. on_unreadable: as in `folder`.
        labels: a multi-label column, to read in place of `label`.
        caption: a column with one or more captions, to read in place of `label`.
        """

        name: str | None = None
        folder: Path | None = None
        split: str | None = "train"
        image: str = "image"
        label: str = "label"
        labels: str | None = None
        caption: str | None = None
        domain: str | None = None
        client: str | None = None
        group: str | None = None
        on_unreadable: OnUnreadable = "fail"

        @model_validator(mode="after")
        def _one_source(self) -> Self:
            if (self.name is None) == (self.folder is None):
                raise ValueError("give either `name` (on the hub) or `folder` (on this machine)")
            if self.labels and self.caption:
                raise ValueError("name either `labels` or `caption`")
            return self

    def __init__(self, params: Params) -> None:
        self.params = params
        self.texts = params.labels or params.caption
        self.label = None if self.texts else params.label
        self.where = f"data set {params.name or params.folder}"

    def images(self, cache: Path) -> Images:
        """All images that are read, by domain, class and content. Raises DataError; ConfigError without the library."""
        library, kept = _library(), cache / "huggingface"
        loaded = self._load(library, kept)
        if not isinstance(loaded, dict) or len(loaded) == 1:
            only = loaded if not isinstance(loaded, dict) else next(iter(loaded.values()))
            others = sorted(set(only.info.splits or ()) - {self.params.split}) if self.params.split else []
            text = f"not read: split {', '.join(others)} (data.params.split: null keeps all splits)"
            images = self._build(self._listed(library, only, kept))
            return images.with_findings(note("other splits", text)) if others else images
        parts = {name: self._part(name, loaded) for name in loaded}
        listed = [i._replace(part=parts[name]) for name in loaded for i in self._listed(library, loaded[name], kept)]
        if self.texts:  # the rows of an image are joined, so it can be in one part only
            validated = {image.path for image in listed if image.part == "val"}
            listed = [image for image in listed if image.part != "train" or image.path not in validated]
        tested = {image.path for image in listed if image.part == "test" and (image.label or self.texts)}
        images = self._build(image for image in listed if image.part == "test" or image.path not in tested)
        return complete_split(images, {name: part for name, part in parts.items() if part in images.parts})

    def column_types(self, cache: Path) -> dict[str, str]:
        """The name of each column's type, such as Image or ClassLabel. Raises DataError, ConfigError."""
        loaded = self._load(_library(), cache / "huggingface")
        first = next(iter(loaded.values())) if isinstance(loaded, dict) else loaded
        return {name: type(feature).__name__ for name, feature in first.features.items()}

    def _build(self, listed: Iterable[ListedImage]) -> Images:
        if self.texts:
            objective: Objective = "multi_label" if self.params.labels else "captions"
            return build_with_texts(list(listed), objective, Path(self.where), self.params.on_unreadable)
        listed = list(listed)
        ordered = sorted((image for image in listed if image.label), key=lambda image: image[:3])
        if listed and not ordered:
            raise DataError(f"{self.where}: no row has a label")
        images = build_images(*check_files(ordered, Path(self.where), self.params.on_unreadable))
        unlabelled = len(listed) - len(ordered)
        left = Finding("no label", f"left out (no label): {unlabelled:,}", level="left out")
        return images.with_findings(left) if unlabelled else images

    def _part(self, split: str, known: Iterable[str]) -> Part:
        """What a split is for. Raises DataError."""
        if part := part_named(split):
            return part
        raise DataError(
            f"{self.where}: it is not clear whether split {split!r} is for training or testing",
            hint=f"name one split to read: data.params.split, one of {', '.join(known)}",
        )

    def _listed(self, library: Any, dataset: Any, cache: Path) -> Iterator[ListedImage]:
        """The images of one split. Raises DataError."""
        p = self.params
        for column in filter(None, (p.image, self.label, self.texts, p.domain, p.client, p.group)):
            if column not in dataset.column_names:
                raise DataError(f"{self.where}: no column {column!r}", hint=suggestion(column, dataset.column_names))
            feature = _item(dataset.features[column]) if column == self.texts else dataset.features[column]
            if column != p.image and not isinstance(feature, library.Value | library.ClassLabel):
                hint = f"if it lists several labels, set data.params.labels: {column}" if column == self.label else ""
                raise DataError(f"{self.where}: column {column!r} contains neither text nor numbers", hint=hint)
        if not isinstance(dataset.features[p.image], library.Image):
            raise DataError(f"{self.where}: column {p.image!r} contains no images")
        return self._rows(dataset.cast_column(p.image, library.Image(decode=False)), cache / "images")

    def _load(self, library: Any, cache: Path) -> Any:
        """The split to read, or all splits by name. Raises DataError."""
        p = self.params
        if p.folder is not None and not is_dir(p.folder):
            raise DataError(f"{self.where}: the folder does not exist")
        library.disable_progress_bars()
        try:
            if p.folder is not None and exists(p.folder / "state.json"):
                return library.load_from_disk(p.folder)
            if p.folder is not None and exists(p.folder / "dataset_dict.json"):
                splits = library.load_from_disk(p.folder)
                return splits[p.split] if p.split else splits
            return library.load_dataset(p.name or str(p.folder), split=p.split, cache_dir=str(cache))
        except Exception as e:  # the hub, sockets and parsers raise all kinds of errors
            why = " ".join(str(e).split())[:300]
            raise DataError(f"{self.where}: cannot be loaded: {type(e).__name__}: {why}") from None

    def _rows(self, dataset: Any, folder: Path) -> Iterator[ListedImage]:
        for number, row in enumerate(dataset, start=1):
            with skippable():
                yield from self._row(row, dataset.features, folder, f"{self.where}: row {number}: ")

    def _row(self, row: Any, features: Any, folder: Path, at: str) -> list[ListedImage]:
        """An entry for each label or caption of one row. Raises DataError."""
        p = self.params
        if self.label and not _text(features[self.label], row[self.label]):
            return [ListedImage(NO_DOMAIN, "", Path(), at=at)]
        columns = {"label": self.label, "domain": p.domain, "client": p.client, "group": p.group}
        values = {
            kind: parse_cell(kind, _text(features[column], row[column]), at)
            for kind, column in columns.items()
            if column is not None
        }
        path = _file(row[p.image] or {}, folder, at)
        name = _own_path(row[p.image]).name
        texts = self._texts(features[self.texts], row[self.texts], at) if self.texts else [values["label"]]
        image = ListedImage(values.get("domain", NO_DOMAIN), "", path, values.get("client"), at=at, name=name)
        return [image._replace(label=text, group=values.get("group", "")) for text in texts or [""]]

    def _texts(self, feature: Any, value: Any, at: str) -> list[str]:
        """The labels or captions in one cell. Raises DataError."""
        texts = [_text(_item(feature), item) for item in (value if isinstance(value, list) else [value])]
        if self.params.caption:
            return [parse_cell("caption", text, at) for text in texts or [""]]
        names = split_labels(texts[0], None, at) if isinstance(value, str) else without_vector(texts, at)
        return [parse_cell("label", name, at) for name in names]


def _item(feature: Any) -> Any:
    """The type of the items of a list column; of another column its own."""
    return getattr(feature, "feature", feature)


def _library() -> Any:
    try:
        import datasets  # noqa: PLC0415
    except ImportError as e:
        raise ConfigError(f"data set huggingface needs the library datasets: {e}", hint="pip install datasets") from e
    return datasets


def _text(feature: Any, value: Any) -> str:
    """The text of a cell; for a numbered class its name, if the column has names. Empty for a missing value."""
    names = getattr(feature, "names", None)
    if value is None or (names and not 0 <= value < len(names)):
        return ""
    return str(names[value] if names else value).strip()


def _own_path(image: dict[str, Any]) -> Path:
    """The path of an image, without that of the zip file that holds it."""
    path = image.get("path") or ""
    return Path(path.partition("::")[0] if is_library_path(path) and image.get("bytes") is None else path)


def _file(image: dict[str, Any], folder: Path, at: str) -> Path:
    """The file of an image: its own, or one in the folder that is named after the hash of its content."""
    data = image.get("bytes")
    own = _own_path(image)
    if data is None and is_library_path(image.get("path")):
        data = read_library_file(image["path"])
    if data is None:
        if not own.name:
            raise DataError(f"{at}no image")
        return own
    return cached_image(data, folder, own.suffix)
