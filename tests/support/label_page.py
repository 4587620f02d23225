"""A session of `quorate label` on drawn images, and its server on a thread."""

import csv
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import httpx
from PIL import Image

from quorate.use.labelling.next_step import NextStep
from quorate.use.labelling.opening import Options, open_session
from quorate.use.labelling.page_state import PageState
from quorate.use.labelling.routes import make_app
from quorate.use.labelling.server import page_socket
from quorate.use.labelling.session import Session
from quorate.use.serving.server import make_server, url_of
from tests.support.serving import HANGS_S

SECRET = "the-secret-of-the-tests"
TICKET = "the-ticket-of-the-tests"
CLASSES = ("amber", "blue", "green")


def numbered(folder: Path, count: int) -> Path:
    """A flat folder in which the red of `N.png` is N."""
    folder.mkdir(exist_ok=True)
    for number in range(count):
        Image.new("RGB", (16, 16), (number, 97 * number % 256, 53 * number % 256)).save(folder / f"{number}.png")
    return folder


def answers_in(folder: Path) -> dict[str, str]:
    """The label of each file in the table on the disk."""
    if not (folder / "labels.csv").exists():
        return {}
    with (folder / "labels.csv").open(encoding="utf-8-sig", newline="") as file:
        return {Path(row["path"]).name: row["label"] for row in csv.DictReader(file)}


@dataclass(frozen=True)
class Served:
    """client: its paths are below the secret address. stop: ends the server."""

    session: Session
    client: httpx.Client
    url: str
    origin: str
    stop: Callable[[], None]


@contextmanager
def served(
    folder: Path, classes: Sequence[str] = CLASSES, size: int = 5, *, waits: bool = True, test: int = 0
) -> Iterator[Served]:
    """The page of a folder on a free port, with its first batch chosen unless `waits` is off."""
    options = Options(classes=classes, size=size, backbone="tiny", test=test)
    with open_session(folder, options, folder.with_name("cache")) as session, page_socket(0) as bound:
        session.batch(None if waits else 0)
        server = make_server(
            make_app(PageState(session, NextStep("to train:", ["quorate init images"])), SECRET, TICKET)
        )
        server.config.timeout_keep_alive = int(HANGS_S)  # or it closes after 5 s, just when httpx may still send
        thread = threading.Thread(target=server.run, args=([bound],))

        def stop() -> None:
            server.should_exit = True
            thread.join()

        origin = url_of(bound)
        url = f"{origin}/{SECRET}/"
        thread.start()
        try:
            with httpx.Client(base_url=url, timeout=HANGS_S, trust_env=False, verify=False) as client:
                client.get("state").raise_for_status()
                yield Served(session, client, url, origin, stop)
        finally:
            stop()
