"""The methods that learn several labels or captions, and a site whose answers are recorded."""

from pathlib import Path

from click.testing import CliRunner

from quorate.cli.app import quorate as cli
from quorate.infra.clock import VirtualClock
from quorate.infra.plugins import names, plugin_class
from quorate.infra.state_store.state import FileState
from quorate.infra.state_store.stream import FileStream
from quorate.learning import methods
from quorate.workers.execution.site import Site
from quorate.workers.execution.worker import Worker
from tests.support.policies import site_data

TEXTS = ["a boat", "a fish beside a star", "a tree"]
METHODS = {name: plugin_class(methods.__name__, name).traits.objectives for name in names(methods.__name__)}
FOR_CLASSES = [name for name, objectives in METHODS.items() if "single_label" in objectives]
ABLE = [(objective, name) for name in METHODS for objective in METHODS[name] if objective != "single_label"]


def command(*arguments):
    done = CliRunner().invoke(cli, arguments)
    assert done.exit_code == 0, done.output
    return done.stdout


class RecordedSite:
    """A bus to one site. sent: all that its worker has written to the stores, also what a run deletes later."""

    def __init__(self, folder, data, **keys):
        self.folder, self.clock, self.sent = folder, VirtualClock(), set()
        self.stream, self.state = FileStream(folder / "state", self.clock), FileState(folder / "state")
        site = Site("clinic", site_data(data=data, **keys))
        self.worker = Worker(name="w", stream=self.stream, state=self.state, cache=Path("cache"), site=site)

    def send(self, task, site):
        self.worker.handle(task.model_dump_json())
        self.sent |= {path.read_bytes() for path in self.folder.rglob("*") if path.is_file()}

    def backlog(self, site):
        return 0
