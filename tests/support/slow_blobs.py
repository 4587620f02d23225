"""A store whose transfers last as long as a test wants."""

import time
from collections.abc import Callable

from quorate.infra.object_store.blobs import FileBlobs
from quorate.schemas.messages import BlobRef


class SlowBlobs(FileBlobs):
    """Files behind a slow line: each object takes until `enough` is true, and two minutes at most."""

    enough: Callable[[], bool]

    def put(self, key: str, data: bytes, *, if_absent: bool = False) -> BlobRef:
        self.wait()
        return super().put(key, data, if_absent=if_absent)

    def get(self, ref: BlobRef) -> bytes:
        self.wait()
        return super().get(ref)

    def read(self, key: str, *, limit: int) -> bytes:
        self.wait()
        return super().read(key, limit=limit)

    def wait(self) -> None:
        until = time.monotonic() + 120
        while not self.enough() and time.monotonic() < until:
            time.sleep(0.01)
