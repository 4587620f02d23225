"""Lets commands and `quorate.run` reach sites without a broker."""

from contextlib import contextmanager
from pathlib import Path
from unittest import mock

from quorate.infra.runtime import connect
from quorate.orchestrator.experiment import preflight
from quorate.orchestrator.launching import launcher
from quorate.workers.execution.site import Site, read_site
from quorate.workers.execution.worker import Worker


@contextmanager
def sites_at_work(*folders):
    """A worker in this process serves the site.yaml of each folder. The folder's name is that of the site."""
    files = {Path(folder).name: Path(folder, "site.yaml").absolute() for folder in folders}

    def connect_to_sites(settings, *others):
        runtime = connect(settings, *others)
        stores = {"stream": runtime.stream, "state": runtime.state, "cache": settings.cache}
        workers = {name: Worker(name=name, site=Site(name, read_site(file)), **stores) for name, file in files.items()}
        workers[None] = Worker(name="pool", **stores)
        runtime.bus.send = lambda task, site: workers[site].handle(task.model_dump_json())
        return runtime

    with (
        mock.patch.object(launcher, "connect", connect_to_sites),
        mock.patch.object(preflight, "check_locally", return_value=[]),  # a coordinator has no images
    ):
        yield
