"""An environment of its own for each peer, in the cache folder. To measure another version, change it here."""

import json
import os
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType
from typing import Any

from benchmarks.machine import ROOT


@dataclass(frozen=True)
class Peer:
    """package, version: on the Python package index. torch: whether it uses this environment's torch."""

    package: str
    version: str
    torch: bool = False

    @property
    def folder(self) -> str:
        """The name of its environment."""
        return f"{self.package.replace('[', '-').rstrip(']')}-{self.version}"


OURS = ("quorate", "quorate_s3", "quorate_workers")
"""The set-ups of Quorate, which run in this environment."""

PEERS = {
    "flwr": Peer("flwr", "1.42.0"),
    "nvflare": Peer("nvflare", "2.9.0"),
    "flwr_simulation": Peer("flwr[simulation]", "1.42.0", torch=True),
    "pfl": Peer("pfl", "0.6.0", torch=True),
    "peft": Peer("peft", "0.21.2", torch=True),
}
APPFL = Peer("appfl", "1.12.0", torch=True)
"""Only `compass.py` installs it."""

ALONE = (
    "setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--pid", "--fork", "--kill-child", "--mount", "--mount-proc",
    "sh", "-c", 'ip link set lo up && mount --bind "$0" /etc/resolv.conf && exec "$@"',
)  # fmt: skip
"""Before a resolv.conf and a command: it sees loopback alone, and ends with this process and with all that it has
started."""


def installed(folder: Path, only: Collection[str] = ()) -> dict[str, Path]:
    """The Python of each peer's environment, or `only` of some. Installs those that are missing in the folder."""
    return {name: python_of(peer, folder) for name, peer in PEERS.items() if not only or name in only}


def ran(python: Path, *command: str | Path, env: Mapping[str, str] = MappingProxyType({})) -> Any:
    """What Python prints as JSON in its last line. It finds this checkout. env: variables to add."""
    found = {**os.environ, "PYTHONPATH": str(ROOT), **env}
    done = subprocess.run([python, *command], cwd=ROOT, env=found, stdout=subprocess.PIPE, check=True, encoding="utf-8")
    return json.loads(done.stdout.splitlines()[-1])


def ran_alone(command: Sequence[str], given: str = "") -> str:
    """What a command prints for this input. It reaches loopback alone, and asks no other machine for names.

    Some peers look for a cloud or for the way out as they start.
    """
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", suffix=".conf") as names:
        names.write("nameserver 127.0.0.1\n")
        names.flush()
        words = [*ALONE, names.name, *command]
        return subprocess.run(words, cwd=ROOT, input=given, stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout


def python_of(peer: Peer, folder: Path) -> Path:
    """The Python of one peer. A file named `complete` says that an earlier installation has come to its end."""
    home = folder / peer.folder
    python, complete = home / "bin" / "python", home / "complete"
    if complete.exists():
        return python
    subprocess.run([sys.executable, "-m", "venv", "--clear", home], check=True)
    packages = next(home.glob("lib/python*/site-packages"))
    if peer.torch:  # after its own packages on the path, so that all products run on the same torch
        (packages / "torch.pth").write_text(sysconfig.get_path("purelib") + "\n", encoding="utf-8")
    subprocess.run([python, "-m", "pip", "install", "-qq", f"{peer.package}=={peer.version}"], check=True)
    if peer.package == "nvflare":
        _keep_to_loopback(packages)
    complete.touch()
    return python


def _keep_to_loopback(packages: Path) -> None:
    """A client of NVFLARE learns its own address from a UDP socket to a private one, and no setting changes that."""
    module = packages / "nvflare" / "private" / "fed" / "authenticator.py"
    text = module.read_text(encoding="utf-8")
    module.write_text(text.replace('s.connect(("10.255.255.255", 1))', 's.connect(("127.0.0.1", 1))'), encoding="utf-8")
