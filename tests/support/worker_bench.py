"""A worker that a test gives tasks to, without a loop."""

from pathlib import Path

from quorate.compute.tensors import Tensors, pack, unpack
from quorate.infra.clock import VirtualClock
from quorate.infra.state_store.state import FileState
from quorate.infra.state_store.stream import START, FileStream
from quorate.learning.codecs.raw import Raw
from quorate.learning.pipeline import open_update
from quorate.schemas.messages import ALL, BlobRef, Manifest, TaskFailure
from quorate.workers.execution.site import Site
from quorate.workers.execution.worker import Worker
from tests.support.toys import Office, ToyBackbone, experiment, paint

CLASSES = ("amber", "blue", "green")


class Bench:
    """A worker, an office and what the worker said last."""

    def __init__(self, tmp: Path, name: str = "w1", site: Site | None = None, **changes: object) -> None:
        self.root = tmp
        folder = tmp / name
        images = tmp / "images"
        asked = experiment(None if site else images if images.exists() else paint(images), **changes)
        self.office = Office(folder, asked)
        self.stream = FileStream(folder / "stream", VirtualClock())
        state = FileState(folder / "state")
        self.worker = Worker(name=name, stream=self.stream, state=state, cache=folder / "cache", site=site)
        self.office.agree(CLASSES, ToyBackbone(ToyBackbone.Params()).fingerprint)

    def do(self, task: object) -> Manifest:
        author, body = self.say(task)
        assert author == "manifest", body
        return Manifest.model_validate_json(body)

    def fail(self, task: object) -> TaskFailure:
        author, body = self.say(task)
        assert author == "failure", body
        return TaskFailure.model_validate_json(body)

    def say(self, task: object) -> tuple[str, str]:
        self.worker.handle(task.model_dump_json())  # type: ignore[attr-defined]
        last = self.stream.read("toy", START, 0)[-1]
        return last.author, last.body

    def model(self) -> BlobRef:
        made = self.do(self.office.task("init", "t-init")).outputs["state"]
        tensors = unpack(self.office.blobs.get(made))
        return self.office.put("model", pack({k.removeprefix(f"{ALL}/"): t for k, t in tensors.items()}))

    def update(self, ref: BlobRef | None) -> Tensors:
        assert ref is not None
        return open_update(self.office.blobs.get(ref), Raw(Raw.Params()))[0]
