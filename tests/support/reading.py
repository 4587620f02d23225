"""Reads folders and tables as an experiment with these parameters does."""

from pathlib import Path

from quorate.data.images import Images
from quorate.data.splitting.owners import read_images
from quorate.schemas.experiment import Data


def read_data(name: str, **params: object) -> Images:
    return read_images(Data(name=name, params=params), Path("cache"))


def read_table(file: Path | str, on_unreadable: str = "fail", **params: object) -> Images:
    return read_data("csv", file=file, on_unreadable=on_unreadable, **params)


def warning_kinds(images: Images) -> set[str]:
    return {finding.kind for finding in images.findings if finding.level == "warning"}
