"""Plugins that behave badly, named by dotted path: what a real worker does with such a task is what is tested."""

import errno
import os
import signal
import time
from pathlib import Path
from typing import Any

import torch

from quorate.compute.tensors import Tensors
from quorate.data.images import Images
from quorate.data.reading.loader import read_folder
from quorate.infra import activity
from quorate.infra.plugins import load
from quorate.learning.method import Client, Merged, Update
from quorate.learning.methods.fedclip import FedClip
from quorate.learning.methods.feddf import FedDF
from quorate.learning.methods.logistic import Logistic
from quorate.learning.methods.perada import PerAda
from quorate.schemas.base import Choice, Frozen
from tests.support.toys import ToyBackbone

FORGOTTEN_S = 540.0
"""A task that is told to wait gives up after this. By then its test has failed."""


class Blocking:
    """Says where it is at work (a file with its process id beside `root`), then waits for `root.go`, 60 s at most."""

    class Params(Frozen):
        """root: as of `folder`."""

        root: Path

    def __init__(self, params: Params) -> None:
        self.root = params.root

    def images(self, cache: Path) -> Images:
        """The images, once they may be seen. A process with the variable NOT_BLOCKED sees them at once."""
        if "NOT_BLOCKED" in os.environ:
            return read_folder(self.root)
        part = self.root.with_suffix(".part")
        part.write_text(str(os.getpid()))
        part.replace(self.root.with_suffix(".pid"))  # whoever sees it reads all of it
        until = time.monotonic() + FORGOTTEN_S
        while not self.root.with_suffix(".go").exists() and time.monotonic() < until:
            time.sleep(0.02)
        return read_folder(self.root)


class Deadly:
    """Kills the process that asks for its images."""

    class Params(Frozen):
        """No parameters."""

    def __init__(self, params: Params) -> None:
        pass

    def images(self, cache: Path) -> Images:
        """Nobody comes back from here."""
        os.kill(os.getpid(), signal.SIGKILL)
        raise AssertionError("unreachable")


class FullDisk(Deadly):
    """Finds the disk full when it is asked for its images."""

    def images(self, cache: Path) -> Images:
        """Raises what the system would."""
        raise OSError(errno.ENOSPC, "No space left on device")


class Obedient(FedClip):
    """FedCLIP whose clients do as files say: `<client>.<base>.wait` holds them up, `<client>.<base>.die` kills them.

    Leaves `<client>.<base>.at.<pid>` whenever it begins. Trains as FedCLIP does, whatever it was told.
    """

    class Params(FedClip.Params):
        """orders: the folder of those files."""

        orders: Path

    def __init__(self, params: Params) -> None:
        super().__init__(FedClip.Params())
        self.orders = params.orders

    def train(self, client: Client) -> Update:
        """Once it may."""
        obey(self.orders, f"{client.name}.{client.base}")
        return super().train(client)


class Failing(FedClip):
    """FedCLIP on a GPU that fails for good: in a process with FAILS_AFTER, after so many clients."""

    trained = 0

    def train(self, client: Client) -> Update:
        """As FedCLIP, or what torch raises then."""
        Failing.trained += 1
        if Failing.trained > int(os.environ.get("FAILS_AFTER", "1000000")):
            raise torch.AcceleratorError("CUDA error: an illegal memory access was encountered")
        return super().train(client)


class Merging(PerAda):
    """PerAda whose merges do as files say, `merge.<base>.wait` and `merge.<base>.die`, and clients as Obedient's."""

    class Params(PerAda.Params):
        """orders: the folder of those files."""

        orders: Path

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.orders = params.orders

    def train(self, client: Client) -> Update:
        """Once it may."""
        obey(self.orders, f"{client.name}.{client.base}")
        return super().train(client)

    def refine(self, merged: Merged) -> Tensors:
        """Once it may."""
        obey(self.orders, f"merge.{merged.base}")
        return super().refine(merged)


class Distilling(FedDF):
    """FedDF whose merges do as files say: `merge-<group>.<base>.wait` and `merge-<group>.<base>.die`."""

    class Params(FedDF.Params):
        """orders: the folder of those files."""

        orders: Path

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.orders = params.orders

    def refine(self, merged: Merged) -> Tensors:
        """Once it may."""
        obey(self.orders, f"merge-{merged.group}.{merged.base}")
        return super().refine(merged)


class Told:
    """Any method of Quorate, whose clients do as files say before they train, as Obedient's."""

    class Params(Frozen):
        """orders: the folder of those files."""

        method: Choice
        orders: Path

    def __new__(cls, params: Params) -> Any:
        """The method itself, with another `train`."""
        method = load("quorate.learning.methods", params.method)
        train = method.train

        def told(client: Client) -> Update:
            obey(params.orders, f"{client.name}.{client.base}")
            return train(client)  # type: ignore[no-any-return]

        method.train = told
        return method


class SlowBackbone(ToyBackbone):
    """Encodes 20 images a second."""

    is_slow = True

    def encode_images(self, batch: torch.Tensor) -> torch.Tensor:
        time.sleep(len(batch) / 20)
        return super().encode_images(batch)


def obey(orders: Path, name: str) -> None:
    """Say that a process is at it, then die or wait if that is ordered."""
    until = time.monotonic() + FORGOTTEN_S
    (orders / f"{name}.at.{os.getpid()}").touch()
    if (orders / f"{name}.die").exists():
        os.kill(os.getpid(), signal.SIGKILL)
    while (orders / f"{name}.wait").exists() and time.monotonic() < until:
        time.sleep(0.02)


class Moody(Logistic):
    """At the site `south`, its first update follows the name of the run: it takes long, has no end, or hangs."""

    def train(self, client: Client) -> Update:
        """As `logistic`."""
        experiment = client.setting.experiment
        if client.name == "south" and not client.base:
            until = time.monotonic() + 1.5 * experiment.rounds.deadline_s
            while experiment.name == "computes" and time.monotonic() < until:
                sum(range(100_000))
                time.sleep(0.05)
            while experiment.name == "endless":
                activity.check()
                time.sleep(0.05)
            if experiment.name == "spins":
                torch.ones(1, device="cuda").item()
            time.sleep(FORGOTTEN_S if experiment.name == "hangs" else 0)
        return super().train(client)


class Lengthy(Logistic):
    """Each update computes for two deadlines."""

    def train(self, client: Client) -> Update:
        """As `logistic`."""
        until = time.monotonic() + 2 * client.setting.experiment.rounds.deadline_s
        while time.monotonic() < until:
            sum(range(100_000))
            time.sleep(0.05)
        return super().train(client)
