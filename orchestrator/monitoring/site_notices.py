"""Lets the sites and the key holder of a run know when it pauses. They learn of its start and its end from the bus."""

from contextlib import suppress

from quorate.infra.runtime import Runtime
from quorate.schemas.errors import StoreError
from quorate.schemas.events import first
from quorate.schemas.experiment import Experiment
from quorate.schemas.run_records import Event
from quorate.schemas.waiting import WaitingEvent


class SiteNotices:
    """Watches one run. The run does not depend on its notices, so after an outage the next event tries again."""

    def __init__(self, run: str, experiment: Experiment, runtime: Runtime) -> None:
        self._run = run
        self._sent = runtime.sent
        self._has_sites = bool(experiment.sites)
        is_invited = experiment.secure_aggregation and runtime.key_holder.startswith("site:")
        self._untold_holder = runtime.key_holder.removeprefix("site:") if is_invited else ""

    def watch(self, event: Event) -> None:
        """Take in the next event."""
        if not (self._has_sites and event.event in ("started", "loaded", "waiting")):
            return
        with suppress(StoreError):
            if self._untold_holder:
                self._sent.tell_key_holder(self._run, self._untold_holder)
                self._untold_holder = ""
            if event.event == "waiting":
                waiting = first([event], WaitingEvent)
                self._sent.tell_pause(self._run, waiting.paused or waiting.on_hold or waiting.lacks_key_holder)
