"""Stand-ins that let the commands of a coordinator work without its servers."""

import os
import socket
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

import redis

from quorate.infra.queues import celery_flower

ANSWERS = {"INFO": {"redis_version": "8.0.0"}, "TIME": (1, 0), "SCAN": (0, []), "EXISTS": 0, "LLEN": 0, "GET": None}
"""What an empty Redis says. Any other command gets an empty list."""


@contextmanager
def no_connections():
    """Refuse every connection and every lookup of a name, before it leaves this process."""
    refuse = mock.Mock(side_effect=ConnectionRefusedError("this test has no server"))
    with (
        mock.patch.object(socket.socket, "connect", refuse),
        mock.patch.multiple(socket, create_connection=refuse, getaddrinfo=refuse),
    ):
        yield


@contextmanager
def empty_redis():
    """Answer for every Redis. Yields the list of the commands that it gets, each as one text."""
    received = []

    def answer(_, *words, **__):
        received.append(" ".join(word.decode() if isinstance(word, bytes) else str(word) for word in words))
        return ANSWERS.get(words[0], [])

    with mock.patch.object(redis.Redis, "execute_command", answer):
        yield received


@contextmanager
def program(name, script):
    """Put a shell script on the PATH, ahead of any real program with this name. Yields its file."""
    file = Path("bin", name).absolute()
    file.parent.mkdir(exist_ok=True)
    file.write_text(f"#!/bin/sh\n{script}\n", encoding="utf-8")
    file.chmod(0o700)
    with mock.patch.dict(os.environ, PATH=os.pathsep.join([str(file.parent), *os.get_exec_path()])):
        yield file


@contextmanager
def flower_visited():
    """Render the live page in place of serving Flower. Yields the list that gets it."""
    shown = []
    with mock.patch.object(celery_flower, "serve", lambda _, pages, __: shown.append(pages[celery_flower.HOME]())):
        yield shown
