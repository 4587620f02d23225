"""Reads a site.yaml without loading its plugins."""

from collections.abc import Set
from pathlib import Path

from quorate.infra.disk.file_status import exists, is_file
from quorate.infra.formats.yaml_files import Document
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment, SiteData
from quorate.schemas.validation_errors import parse
from quorate.workers.governance.ledger import Ledger
from quorate.workers.governance.run_states import ending_of

SITE_FILE = Path("site.yaml")
"""Where the owner's commands look for the site."""

_LEVEL = ("policy", "protection")


def is_site_file(keys: Set[str]) -> bool:
    """Whether a file with these keys is meant as a site.yaml, even if one of them belongs into an experiment."""
    foreign = keys & (Experiment.model_fields.keys() - SiteData.model_fields.keys())
    has_own = bool(keys & (SiteData.model_fields.keys() - {"data"}))
    return "data" in keys and "method" not in keys and (has_own or foreign.isdisjoint({"name", "model", "rounds"}))


def parse_site(document: Document, path: Path) -> SiteData:
    """The site in the document of a file, with the absolute path of its private folder. Raises ConfigError."""
    if not document.values.get("data"):
        raise ConfigError(f"{path} has no `data`", hint="e.g. `data: {name: folder, params: {root: images}}`")
    _refuse_blanks(document)
    site = parse(SiteData, document.values, document.place, document.written)
    return site.model_copy(update={"private": path.absolute().parent / site.private.expanduser()})


def _refuse_blanks(document: Document) -> None:
    """To YAML a blank is null, which would drop a demand. A written null is meant, but it is no level."""
    policy = document.values.get("policy")
    values: dict[tuple[str, ...], object] = {(key,): value for key, value in document.values.items()}
    values |= {("policy", key): value for key, value in policy.items()} if isinstance(policy, dict) else {}
    for keys, value in values.items():
        if value is None and (not document.written(keys) or keys == _LEVEL):
            message = f"{document.place(keys)}: {'.'.join(keys)} has no value"
            raise ConfigError(message, hint="give it one, or delete the line")


def read_site_file(path: Path | None = None) -> SiteData:
    """The site of a file; by default that of the current folder. Raises ConfigError."""
    if path is None and not exists(SITE_FILE):
        hint = "go to the site's folder, or add " + Flag("data", "site.yaml")
        raise ConfigError(f"there is no {SITE_FILE} here", hint=hint)
    return parse_site(Document(path or SITE_FILE), path or SITE_FILE)


def site_here(path: Path | None = None) -> SiteData | None:
    """As `read_site_file`, but None if no file is named and the current folder has none."""
    return read_site_file(path) if path or is_file(SITE_FILE) else None


def own_model_hint(site: SiteData) -> str:
    """Return how a site that waits for a joint model trains one on its own images."""
    params = site.data.params
    images = params.get("file") or params.get("root") or "IMAGES"
    return advise(
        "to train a model of your own meanwhile: {} && {}",
        Command("init", images, Flag("to", "own.yaml")),
        Command("run", "own.yaml"),
    )


def waiting_hint(site: SiteData, run: str) -> str:
    """Return what a site can do until a run sends a model; empty unless that run is under way. Raises LedgerError."""
    has_joined = any(record.run == run and record.kind for record in Ledger(site.private).records(lambda _: None))
    if not has_joined or ending_of(site.private, run):
        return ""
    return f"the run may still be waiting for other sites; {own_model_hint(site)}"
