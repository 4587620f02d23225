"""A public coordinator on loopback, and the commands that people type there and at its sites."""

import json
import os
import re
import shutil
import sys
from dataclasses import dataclass, field
from pathlib import Path

import redis

from quorate.infra.local.child_process import Child, wait_for
from quorate.infra.sites.invitation import Invitation
from tests.support.fork_server import run, start


@dataclass
class Coordinator:
    """`quorate up --public` in the folder `coordinator`; the other folders are those of its sites."""

    root: Path
    port: int
    children: list[Child] = field(default_factory=list)

    @property
    def keys(self) -> Path:
        return self.root / "coordinator/.quorate/up"

    def type(self, line: str, where: str = "coordinator", status: int = 0, **variables: str) -> str:
        (self.root / where).mkdir(exist_ok=True)
        done = run(as_command(line), cwd=self.root / where, env=os.environ | variables, timeout=400)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    def keep_running(self, line: str, where: str, **variables: str) -> Child:
        self.children.append(start("shell", as_command(line), self.root / where, cwd=self.root / where, env=variables))
        return self.children[-1]

    def hand_over(self, name: str, where: str) -> None:
        (self.root / where).mkdir(exist_ok=True)
        shutil.copy(self.keys / "sites" / name, self.root / where)

    def states(self) -> dict[str, dict]:
        sites, _ = json.JSONDecoder().raw_decode(self.type("quorate site list --json"))  # stderr may follow
        return {site["name"]: site for site in sites}

    def redis_of(self, credentials: Invitation) -> redis.Redis:
        return redis.Redis.from_url(credentials.state, password=credentials.password, ssl_ca_data=credentials.ca)


def as_command(line: str) -> list[str]:
    """A command that can be forked, unless the line needs a shell."""
    if re.fullmatch(r"quorate [\w ./=-]+", line):
        return [sys.executable, "-m", *line.split()]
    return ["sh", "-c", line]


def ready(child: Child, text: str = '"event": "ready"') -> None:
    wait_for(lambda: text in child.log.read_text(), child, 400)
