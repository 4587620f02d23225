"""How each product is started, given the job and stopped. Every process is a child of this one."""

import json
import os
import shutil
import subprocess
from collections.abc import Sequence
from operator import itemgetter
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt
import yaml
from safetensors.numpy import load_file

from benchmarks.machine import ROOT
from benchmarks.peers import quorate_job
from benchmarks.peers.processes import descendants, slay, wait_for
from benchmarks.peers.work import CLIENTS
from quorate.schemas.experiment import Experiment

HERE = Path(__file__).parent


class Product:
    """clients: the process of each client, which has children. folder: all files of a run are in it."""

    name = ""
    server: subprocess.Popen[bytes]

    def __init__(self, folder: Path, python: Path) -> None:
        self.folder, self.python = folder, python
        self.env = {
            **os.environ, "PEERS_FOLDER": str(folder), "HOME": str(folder), "PYTHONPATH": str(ROOT),
            "PATH": f"{python.parent}:{os.environ['PATH']}", "PYTHONDONTWRITEBYTECODE": "",
        }  # fmt: skip
        self.children: list[subprocess.Popen[bytes]] = []
        self.clients: list[int] = []

    def start(self) -> None:
        """Start the server and the clients. Returns when they are ready for a job."""
        raise NotImplementedError

    def serve(self) -> subprocess.Popen[bytes]:
        """Start the server."""
        raise NotImplementedError

    def run(self, rounds: int, quorum: int) -> subprocess.Popen[bytes]:
        """Give it the job, in a process that ends with it. quorum: clients without whom no round is closed."""
        raise NotImplementedError

    def restart(self, run: subprocess.Popen[bytes]) -> subprocess.Popen[bytes]:
        """Kill the server and start it again. Returns the process that ends with the job."""
        slay(descendants(self.server.pid))
        self.server.wait()
        self.server = self.serve()
        return run

    def result(self) -> npt.NDArray[np.float32]:
        """The model at the end."""
        found: npt.NDArray[np.float32] = np.load(self.folder / "result.npy")
        return found

    def tasks(self, number: int, client: int | None = None) -> list[dict[str, Any]]:
        """What the clients have noted of their tasks in a round, the first one first."""
        path = self.folder / "notes.jsonl"
        lines = path.read_text(encoding="utf-8").splitlines() if path.exists() else []
        notes: list[dict[str, Any]] = sorted(map(json.loads, lines), key=itemgetter("at"))
        return [n for n in notes if n["round"] == number and client in (None, n["client"])]

    def stop(self) -> None:
        """End all that was started, the newest first."""
        for child in reversed(self.children):
            family = descendants(child.pid)
            child.terminate()
            try:
                child.wait(20)
            except subprocess.TimeoutExpired:
                child.kill()
                child.wait()
            slay(family)

    def begin(self, name: str, *command: str | Path) -> subprocess.Popen[bytes]:
        """Start a process of this product, with a log of its name."""
        with (self.folder / f"{name}.log").open("ab") as log:
            child = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.env, cwd=self.folder,
                start_new_session=True,
            )  # fmt: skip
        self.children.append(child)
        return child

    def said(self, name: str, text: str) -> bool:
        """Whether a process has printed the text."""
        return text in (self.folder / f"{name}.log").read_text(encoding="utf-8", errors="replace")


class Quorate(Product):
    """`quorate up` and `quorate run`. folders: whether a folder is the object store, which sites cannot use."""

    name = "Quorate"
    workers = CLIENTS
    folders = True

    def start(self) -> None:
        self.begin("up", *self.quorate("up", "--workers", str(self.workers)))
        wait_for(lambda: self.said("up", "Ctrl-C stops"), "quorate up")
        up = self.folder / ".quorate" / "up"
        lines = [line.split() for line in (up / "pids").read_text(encoding="utf-8").splitlines()]
        self.clients = [int(pid) for pid, name in lines if name.startswith("worker")]
        for line in (up / "env").read_text(encoding="utf-8").splitlines():
            variable, _, value = line.removeprefix("export ").partition("=")
            self.env[variable] = value.strip("'")
        if self.folders:
            self.env["QUORATE_BLOBS"] = f"file:{self.folder / 'blobs'}"

    def run(self, rounds: int, quorum: int) -> subprocess.Popen[bytes]:
        job = self.job(rounds, quorum).model_dump(mode="json", exclude_none=True)
        (self.folder / "job.yaml").write_text(yaml.safe_dump(job), encoding="utf-8")
        return self.begin("run", *self.quorate("run", "job.yaml", "--name", "peers"))

    def job(self, rounds: int, quorum: int) -> Experiment:
        """The experiment."""
        return quorate_job.experiment(rounds, quorum=quorum < CLIENTS)

    def restart(self, run: subprocess.Popen[bytes]) -> subprocess.Popen[bytes]:
        """Its server is the orchestrator, which `quorate run` is."""
        slay(descendants(run.pid))
        run.wait()
        return self.begin("run", *self.quorate("run", "--resume", "peers"))

    def result(self) -> npt.NDArray[np.float32]:
        found: npt.NDArray[np.float32] = load_file(self.folder / "runs" / "peers" / "adapter.safetensors")["numbers"]
        return found

    def quorate(self, *arguments: str) -> Sequence[str | Path]:
        """The command `quorate`."""
        return [self.python, "-m", "quorate.cli.app", *arguments]


class QuorateS3(Quorate):
    """With the S3 of `quorate up` as the object store."""

    name, folders = "Quorate with S3", False


class QuorateSites(Quorate):
    """Each client is a site with a worker and data of its own."""

    workers, folders = 1, False

    def start(self) -> None:
        super().start()
        site = self.folder / "site.yaml"
        site.write_text(yaml.safe_dump(quorate_job.SITE | {"policy": {"protection": "none"}}), encoding="utf-8")
        for name in quorate_job.SITES:
            command = self.quorate("worker", "--site", name, "--data", str(site))
            self.clients.append(self.begin(name, *command).pid)
        wait_for(lambda: all(self.said(name, '"event": "ready"') for name in quorate_job.SITES), "sites")

    def job(self, rounds: int, quorum: int) -> Experiment:
        return quorate_job.among_sites(super().job(rounds, quorum))


class Flwr(Product):
    """SuperLink and SuperNodes. They ask for work every 0.1 s instead of every second."""

    name = "flwr"
    options: tuple[str, ...] = ()

    def start(self) -> None:
        home = self.folder / "flwr"
        home.mkdir(exist_ok=True)
        shutil.copy(HERE / "flwr.toml", home / "config.toml")
        self.env |= {
            "FLWR_HOME": str(home), "FLWR_TELEMETRY_ENABLED": "0", "FLWR_DISABLE_UPDATE_CHECK": "1",
            "FLWR_SUPEREXEC_TASK_POLL_INTERVAL": "0.1",
        }  # fmt: skip
        self.server = self.serve()
        for i in range(CLIENTS):
            config = f"partition-id={i} num-partitions={CLIENTS}"
            command = ["flower-supernode", "--insecure", "--superlink", "127.0.0.1:8000", "--port", str(9100 + i)]
            self.clients.append(self.begin(f"node-{i}", *command, "--node-config", config).pid)
        wait_for(lambda: all(self.said(f"node-{i}", "SuperNode ID") for i in range(CLIENTS)), "SuperNodes")

    def serve(self) -> subprocess.Popen[bytes]:
        command = ["flower-superlink", "--insecure", "--disable-runtime-dependency-installation", *self.options]
        link = self.begin("link", *command)
        wait_for(lambda: self.said("link", "Uvicorn running"), "SuperLink")
        return link

    def run(self, rounds: int, quorum: int) -> subprocess.Popen[bytes]:
        app = shutil.copytree(HERE / "flwr_app", self.folder / "app")
        return self.begin("run", "flwr", "run", app, "here", "--stream", "-c", f"rounds={rounds} quorum={quorum}")


class DurableFlwr(Flwr):
    """Its SuperLink keeps what it knows in a file."""

    options = ("--database", "state.db")


class Nvflare(Product):
    """A server and four clients, each a process that starts another for the job, with TLS as it comes."""

    name = "NVFLARE"
    sites = tuple(f"site-{i + 1}" for i in range(CLIENTS))

    def start(self) -> None:
        self.env["NVFLARE_POC_WORKSPACE"] = str(self.folder / "poc")
        prepare = ["nvflare", "poc", "prepare", "-n", str(CLIENTS), "--force"]
        subprocess.run(prepare, env=self.env, cwd=self.folder, check=True, capture_output=True)
        self.kits = self.folder / "poc" / "example_project" / "prod_00"
        self.server = self.serve()
        self.clients = [self.begin(site, *self.kit(site)).pid for site in self.sites]
        wait_for(lambda: all(self.said(site, "Successfully registered") for site in self.sites), "clients")

    def kit(self, who: str) -> Sequence[str | Path]:
        """The command that starts the server or a client."""
        return ["bash", self.kits / who / "startup" / "sub_start.sh", "--once"]

    def serve(self) -> subprocess.Popen[bytes]:
        return self.begin("server", *self.kit("server"))

    def run(self, rounds: int, quorum: int) -> subprocess.Popen[bytes]:
        admin = self.kits / "admin@nvidia.com"
        return self.begin("run", self.python, HERE / "nvflare_job.py", admin, self.folder, str(rounds), str(quorum))


PRODUCTS: dict[str, type[Product]] = {"quorate": Quorate, "quorate_s3": QuorateS3, "flwr": Flwr, "nvflare": Nvflare}
