"""`quorate service`. Never imports torch."""

import contextlib
import time

import click
import structlog
from prometheus_client import CollectorRegistry

from quorate.infra import logs, settings
from quorate.orchestrator.monitoring.prometheus import ActionMetrics, serve
from quorate.orchestrator.service.overview import actions_here
from quorate.orchestrator.service.spool import Service, Spool
from quorate.orchestrator.service.supervisor import Supervisor

POLL_S = 0.5
GLANCES = 10
"""How often the service looks for a new submission between two steps."""

log = structlog.get_logger()


@click.command()
@click.option(
    "--max-runs",
    type=click.IntRange(1, 256),
    default=4,
    show_default=True,
    help="Runs at a time, paused ones included. Others wait for their turn.",
)
def service(max_runs: int) -> None:
    """Run what `quorate submit` hands over in this folder, and resume unfinished runs.

    It needs the settings of `quorate run`. `quorate up` starts it for you.
    """
    supervise(Service(bus=settings.read().bus.partition(":")[0], max_runs=max_runs))


def supervise(own: Service) -> None:
    """Be the service of this folder until a signal arrives."""
    environment, spool = settings.read(), Spool()
    logs.setup(environment.log, json=environment.log_json)
    supervisor = Supervisor(spool, own.max_runs, lacks=own.lacks)
    with spool.as_service(own), _serving_metrics(spool, environment):
        log.info("service ready", folder=str(spool.folder.absolute()), max_runs=own.max_runs)
        with contextlib.suppress(KeyboardInterrupt):
            while True:
                _step(supervisor)
        supervisor.stop()


def _serving_metrics(spool: Spool, environment: settings.Settings) -> contextlib.AbstractContextManager[None]:
    if environment.service_metrics_address is None:
        return contextlib.nullcontext()
    registry = CollectorRegistry()
    registry.register(ActionMetrics(lambda: actions_here(spool, environment)))
    return serve(registry, environment.service_metrics_address, "SERVICE_METRICS")


def _step(supervisor: Supervisor) -> None:
    changed_at = supervisor.spool.changed_at()
    try:
        supervisor.step(time.monotonic())
        supervisor.prepare()
    except OSError as e:  # a full disk must not stop the loops that run
        log.error("the spool cannot be used", error=str(e))
        time.sleep(10 * POLL_S)
    for _ in range(GLANCES):
        time.sleep(POLL_S / GLANCES)
        if supervisor.spool.changed_at() != changed_at:
            return
