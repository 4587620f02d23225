"""Logs: structlog on stderr, one JSON line per event, or coloured text on a terminal.

Lines of the standard library's loggers (Celery, urllib3, warnings) look the same, with the run, version, client and
task of the process. The signature and the token of a presigned URL are cut out of every line, whoever logs it.
"""

import contextlib
import logging
import re
import sys
from collections.abc import MutableMapping
from typing import Any, TextIO

import structlog
from structlog.typing import Processor

from quorate.infra.queues.bus import split_id
from quorate.infra.terminal.host_commands import spelled
from quorate.schemas.errors import QuorateError
from quorate.schemas.messages import Task, TaskReference

Event = MutableMapping[str, Any]

_SIGNATURE = re.compile(r"(X-Amz-Signature=|X-Amz-Security-Token=)[\w%.~+/=-]+", re.IGNORECASE)
_LABEL = re.compile(r"v(?P<version>\d+) (?P<client>\S+) [a-z]+")


def setup(level: str = "info", *, json: bool = False, stream: TextIO | None = None) -> None:
    """Set up logging: JSON if `json` is set or the stream (by default stderr) is not a terminal. Can be called again.

    The level debug applies to our own loggers only: Celery's debug lines contain whole messages with their grants.
    """
    out = stream or sys.stderr
    as_json = is_json(json, out)
    shared: list[Processor] = [
        structlog.contextvars.merge_contextvars,
        structlog.stdlib.add_logger_name,
        structlog.stdlib.add_log_level,
        structlog.stdlib.PositionalArgumentsFormatter(),
        structlog.processors.TimeStamper(fmt="iso", utc=True),
        _celery_facts,
    ]
    handler = logging.StreamHandler(out)
    handler.setFormatter(structlog.stdlib.ProcessorFormatter(foreign_pre_chain=shared, processors=_last(as_json)))
    if not as_json and level == "warning":
        handler.addFilter(_is_no_news)
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level.upper())
    for name in ("celery", "kombu", "amqp", "urllib3", "PIL"):
        logging.getLogger(name).setLevel(max(logging.INFO, root.level))
    pool = logging.getLogger("multiprocessing")  # the logger of billiard, which does not propagate
    pool.handlers[:], pool.propagate = [handler], False
    pool.setLevel(logging.WARNING)
    logging.captureWarnings(True)
    _configure(*shared, structlog.stdlib.ProcessorFormatter.wrap_for_formatter)


def _is_no_news(record: logging.LogRecord) -> bool:
    """A site's terminal tells its owner in plain words what an event with `is_news` says."""
    return not (isinstance(record.msg, dict) and record.msg.get("is_news"))


def is_json(json: bool, stream: TextIO | None = None) -> bool:
    """Whether `setup` writes JSON with these arguments."""
    return json or not (stream or sys.stderr).isatty()


def set_up_library() -> None:
    """For a program that imports Quorate: its own logging gets our lines, by default only errors.

    The logger is called `quorate`. Changes nothing if structlog is configured already, as by `setup`.
    """
    if structlog.is_configured():
        return
    ours = logging.getLogger("quorate")
    ours.setLevel(ours.level or logging.ERROR)
    console = structlog.dev.ConsoleRenderer(colors=False)
    _configure(structlog.contextvars.merge_contextvars, structlog.processors.format_exc_info, _redact, console)


def _configure(*processors: Processor) -> None:
    structlog.configure(
        processors=[structlog.stdlib.filter_by_level, *processors],
        logger_factory=structlog.stdlib.LoggerFactory(),
        wrapper_class=structlog.stdlib.BoundLogger,
    )


def bind_task(task: Task | TaskReference) -> None:
    """Add the run, version, clients and task to the following lines of this thread. Replaces those of the last task."""
    structlog.contextvars.clear_contextvars()
    structlog.contextvars.bind_contextvars(**facts(task))


def facts(task: Task | TaskReference) -> dict[str, Any]:
    """The fields that describe a task. For several clients `client` is as in the label, e.g. `client-3+7` for eight."""
    fields = {"run": task.run, "version": task.base, "task_id": task.task_id, "attempt": task.attempt}
    return fields | _from_label(task.label)


def _last(as_json: bool) -> list[Processor]:
    """Format exceptions before cutting signatures: a traceback formatted later could contain some."""
    console = structlog.dev.ConsoleRenderer(exception_formatter=structlog.dev.plain_traceback)
    return [
        structlog.stdlib.ProcessorFormatter.remove_processors_meta,
        structlog.processors.format_exc_info,
        _redact,
        _spell_advice,
        structlog.processors.JSONRenderer(default=str) if as_json else console,
    ]


def _celery_facts(_: Any, __: str, event: Event) -> Event:
    """Celery's parent process knows only the id and the label of a task: log them as our own lines do."""
    data = getattr(event.get("_record"), "data", None)
    if isinstance(data, dict):
        with contextlib.suppress(ValueError):  # not a task of Quorate
            run, task_id, attempt = split_id(str(data.get("id", "")))
            fields = {"run": run, "task_id": task_id, "attempt": attempt} | _from_label(str(data.get("args", "")))
            event.update({name: value for name, value in fields.items() if name not in event})
    return event


def _from_label(label: str) -> dict[str, Any]:
    match = _LABEL.fullmatch(label)
    return {"version": int(match["version"]), "client": match["client"]} if match else {}


def _spell_advice(_: Any, __: str, event: Event) -> Event:
    """A line may hold a hint, or the stored words of another process."""
    for name, value in event.items():
        if isinstance(value, str | QuorateError):
            event[name] = spelled(value)
    return event


def _redact(_: Any, __: str, event: Event) -> Event:
    for name, value in event.items():
        if not isinstance(value, (int, float, bool, type(None))):
            text = value if isinstance(value, str) else str(value)
            if _SIGNATURE.search(text):
                event[name] = _SIGNATURE.sub(r"\1***", text)
    return event
