"""Sites with a folder and a site.yaml each, in one process and in virtual time."""

from pathlib import Path
from typing import Any

import yaml
from click.testing import CliRunner, Result

from quorate.cli.app import quorate
from quorate.infra.clock import VirtualClock
from quorate.infra.object_store.blobs import FileBlobs
from quorate.infra.runtime import Runtime
from quorate.infra.state_store.state import FileState
from quorate.infra.state_store.stream import Author, Entry, FileStream
from quorate.orchestrator import run as runs
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.messages import Task
from quorate.schemas.site_records import SentRecord
from quorate.workers.execution.site import Site, read_site
from quorate.workers.execution.worker import Worker
from quorate.workers.governance.ledger import Ledger
from tests.support.policies import unprotected
from tests.support.toys import experiment, paint

TOY = "tests.support.toys:ToyBackbone"
DOMAINS = {"north": "flat", "south": "noisy"}


def site_in(folder: Path, name: str = "north", per_class: int = 10, **keys: Any) -> Site:
    """A site whose images and site.yaml are in this folder. keys: of that file."""
    if not (folder / "images").exists():
        paint(folder / "images", domains=(DOMAINS[name],), per_class=per_class)
    values = {
        "data": {"params": {"root": "images"}},
        "plugins": [TOY],
        **keys,
        "policy": unprotected(keys.get("policy")),
    }
    (folder / "site.yaml").write_text(yaml.safe_dump(values))
    return Site(name, read_site(folder / "site.yaml"))


def ledger_of(folder: Path) -> list[SentRecord]:
    """The lines of the ledger of the site in this folder, none of which is damaged."""
    damaged: list[int] = []
    records = list(Ledger(folder / "private").records(damaged.append))
    assert not damaged
    return records


def command(*words: str, typed: str | None = None) -> Result:
    """A command in this process, on a terminal of 80 columns."""
    return CliRunner().invoke(quorate, list(words), input=typed, env={"COLUMNS": "80"})


class _Listener:
    """The stream, which notes what one site appends."""

    def __init__(self, stream: FileStream, heard: list[bytes]) -> None:
        self.stream, self.heard = stream, heard

    def append(self, run: str, author: Author, body: str) -> Entry:
        self.heard.append(body.encode())
        return self.stream.append(run, author, body)


class Federation:
    """The bus to `north`, `south` and a pool. received: by site, all that the two stores got from it.

    shared: keys of both site files.
    """

    def __init__(self, root: Path, shared: dict[str, Any] | None = None, **keys_of_north: Any) -> None:
        self.root, self.clock = root, VirtualClock()
        self.stream, self.state = FileStream(root / "state", self.clock), FileState(root / "state")
        self.received: dict[str | None, list[bytes]] = {"north": [], "south": [], None: []}
        sites = {
            "north": site_in(root / "north", **(shared or {}) | keys_of_north),
            "south": site_in(root / "south", "south", **(shared or {})),
            None: None,
        }
        self.workers = {
            name: Worker(name="w", stream=_Listener(self.stream, self.received[name]), state=self.state,
                         cache=root / "cache", site=site)
            for name, site in sites.items()
        }  # fmt: skip

    def run(self, name: str = "r", **changes: Any) -> Outcome:
        """A run of two versions, unless the changes say otherwise."""
        rounds = {"versions": 2, "in_flight": 2, "quorum": 2, "floor": 2, "max_staleness": 0}
        rounds |= changes.pop("rounds", {})
        asked = experiment(**{"sites": tuple(DOMAINS), "rounds": rounds} | changes)
        blobs, key_holder = FileBlobs(self.root / "blobs"), f"file:{self.root}/key-holder"
        runtime = Runtime(blobs=blobs, state=self.state, stream=self.stream, bus=self, key_holder=key_holder)
        return runs.execute(plan(asked), runtime, name, lambda _: None)

    def send(self, task: Task, site: str | None) -> None:
        before = self._objects()
        self.workers[site].handle(task.model_dump_json())
        self.received[site] += [path.read_bytes() for path in self._objects() - before]

    def backlog(self, site: str | None) -> int:
        return 0

    def waiting(self, site: str | None) -> str:
        return "unknown"

    def _objects(self) -> set[Path]:
        return {path for path in (self.root / "blobs").rglob("*") if path.is_file()}
