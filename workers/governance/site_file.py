"""Reads a site.yaml without loading its plugins."""

from pathlib import Path

from quorate.infra.disk.file_status import exists, is_file
from quorate.infra.formats.yaml_files import Document
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import SiteData
from quorate.schemas.validation_errors import parse

SITE_FILE = Path("site.yaml")
"""Where the owner's commands look for the site."""


def parse_site(document: Document, path: Path) -> SiteData:
    """The site in the document of a file, with the absolute path of its private folder. Raises ConfigError."""
    if not document.values.get("data"):
        raise ConfigError(f"{path} has no `data`", hint="e.g. `data: {name: folder, params: {root: images}}`")
    site = parse(SiteData, document.values, document.place, document.written)
    return site.model_copy(update={"private": path.absolute().parent / site.private.expanduser()})


def read_site_file(path: Path | None = None) -> SiteData:
    """The site of a file; by default that of the current folder. Raises ConfigError."""
    if path is None and not exists(SITE_FILE):
        raise ConfigError(f"there is no {SITE_FILE} here", hint="go to the site's folder, or add --data site.yaml")
    return parse_site(Document(path or SITE_FILE), path or SITE_FILE)


def site_here(path: Path | None = None) -> SiteData | None:
    """As `read_site_file`, but None if no file is named and the current folder has none."""
    return read_site_file(path) if path or is_file(SITE_FILE) else None
