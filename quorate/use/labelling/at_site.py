"""What labelling takes from the folder of a site: the classes of the federation, and whether runs read the table."""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from quorate.infra.disk.file_status import matching
from quorate.infra.sites.invitation import Invitation, read_invitation
from quorate.infra.sites.joining import stored_credentials
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import SiteData
from quorate.schemas.site_records import KeptEvaluation
from quorate.workers.governance.kept_results import KeptResults
from quorate.workers.governance.site_file import site_here


@dataclass(frozen=True)
class AtSite:
    """The current folder is that of a site, or has its invitation.

    classes: those of the federation; empty if it has named none. data: its site.yaml, if it has one.
    invitation: the file with which it has still to join. reads_table: its site.yaml names the table of labels.
    run: that of the newest model here; empty if there is none.
    """

    classes: tuple[str, ...]
    data: SiteData | None
    invitation: Path | None
    reads_table: bool
    run: str

    @property
    def is_for_site(self) -> bool:
        """Whether the labels are for the site, and not for another archive."""
        return self.reads_table or self.data is None


def find_site(table: Path) -> AtSite | None:
    """Return None if the current folder has no site.yaml, and not just one invitation. Raises ConfigError."""
    data = site_here()
    credentials = stored_credentials()
    file, invitation = (None, credentials) if credentials else _only_invitation()
    if data is None and not (invitation and invitation.role == "site"):
        return None
    newest = _newest(KeptResults(data.private)) if data else None
    classes = (
        (newest and newest.setting.classes) or (invitation and invitation.classes) or (data and data.classes) or ()
    )
    return AtSite(classes, data, file, bool(data and _reads(data, table)), newest.run if newest else "")


def _only_invitation() -> tuple[Path | None, Invitation | None]:
    files = list(matching(Path(), "*.invitation"))
    with suppress(ConfigError):  # `join` says what is wrong with it
        if len(files) == 1:
            return files[0], read_invitation(files[0])
    return None, None


def _newest(results: KeptResults) -> KeptEvaluation | None:
    """The newest model here. Its classes include those that only other sites have."""
    kept: list[KeptEvaluation] = []
    for run in results.runs():
        with suppress(ConfigError):
            kept += results.read(run, results.versions(run)[-1]).values()
    return max(kept, key=lambda own: own.time, default=None)


def _reads(site: SiteData, table: Path) -> bool:
    params = site.data.params
    root = Path(str(params.get("root") or "")).expanduser()
    tables = params.get("tables")
    files = [root / name for name in tables] if isinstance(tables, dict) else []
    files.append(Path(str(params.get("file") or "")).expanduser())
    return table.resolve() in {file.resolve() for file in files}
