# mypy: ignore-errors
"""FedCompass with a linear head, run in APPFL's environment: `appfl_job.py FEATURES PORT [SITE]`.

Without a site it is the server. APPFL has clients for cloud services, so start it only through `compass.py`.
Each process prints `ready` and waits for a line of input. Then a client starts to train, and the server saves all
versions as `APPFL.pt` beside the features.
"""

import gc
import logging
import sys
import threading
import time
from pathlib import Path

import torch
from appfl.agent import ServerAgent
from appfl.algorithm.trainer import VanillaTrainer
from appfl.comm.grpc import GRPCClientCommunicator, GRPCServerCommunicator, serve
from appfl.logger import ClientAgentFileLogger
from omegaconf import OmegaConf
from torch.utils.data import TensorDataset

TUNED = {
    "inputs": "standardised", "optimiser": ("SGD", 0.03), "steps": (2, 10), "batch": 32, "weight_decay": 0.1,
    "alpha": 1.5, "staleness": 0.0, "latest_time_factor": 1.5,
}  # fmt: skip
"""What `appfl_tuning.py` has found. steps: the fewest and the most of a task. staleness: the discount's exponent."""

QUICK = {"optimize_memory": False}
"""By default APPFL collects garbage many times per task, which takes far longer than the training."""


class Server(ServerAgent):
    """versions: each model with its time, as a weight and a bias for the unchanged features."""

    def __init__(self, data, settings, clock=time.time):
        self.data, self.versions = data, []
        fewest, most = settings["steps"]
        scheduler = {"min_local_steps": fewest, "max_local_steps": most, "speed_momentum": 0.9}
        aggregator = {"staleness_fn": "polynomial", "staleness_fn_kwargs": {"a": settings["staleness"]}}
        own = QUICK | {
            "num_clients": len(data["sites"]), "num_global_epochs": 10**9,
            "scheduler": "CompassScheduler", "aggregator": "FedCompassAggregator",
            "scheduler_kwargs": QUICK | scheduler | {"latest_time_factor": settings["latest_time_factor"]},
            "aggregator_kwargs": QUICK | aggregator | {"alpha": settings["alpha"]},
        }  # fmt: skip
        shared = {"train_configs": {"send_gradient": True}}
        super().__init__(OmegaConf.create({"server_configs": own, "client_configs": shared}))
        aggregate, (centre, scale) = self.aggregator.aggregate, _scaling(data, settings)

        def recorded(*given, **named):
            model = aggregate(*given, **named)
            weight = model["weight"] * scale
            self.versions.append((clock(), {"weight": weight, "bias": model["bias"] - weight @ centre}))
            return model

        self.aggregator.aggregate = recorded

    def _load_model(self):
        self.model = _head(self.data)


def trainer(data, settings, site):
    (x, y), (centre, scale), (optimiser, lr) = data["sites"][site], _scaling(data, settings), settings["optimiser"]
    training = QUICK | {
        "mode": "step", "num_local_steps": settings["steps"][1], "train_batch_size": settings["batch"],
        "optim": optimiser, "optim_args": {"lr": lr, "weight_decay": settings["weight_decay"]}, "send_gradient": True,
    }  # fmt: skip
    return VanillaTrainer(
        _head(data), torch.nn.CrossEntropyLoss(), lambda *_: 0.0, TensorDataset((x - centre) * scale, y),
        train_configs=OmegaConf.create(training), logger=ClientAgentFileLogger(site),
    )  # fmt: skip


def update(client, model, orders):
    """The update of one task. orders: from the server, with the number of steps."""
    client.load_parameters(model)
    client.train(**orders)
    return client.get_parameters()[0]


def quieten():
    torch.set_num_threads(1)
    logging.disable(logging.INFO)
    gc.freeze()  # some collections cannot be turned off, and would go through all imported modules


def _head(data):
    head = torch.nn.Linear(next(iter(data["sites"].values()))[0].shape[1], len(data["classes"]))
    head.load_state_dict({name: torch.zeros_like(tensor) for name, tensor in head.state_dict().items()})
    return head


def _scaling(data, settings):
    """What to subtract from the features, and then their factors. The mean variance becomes 1."""
    x = torch.cat([x for x, _ in data["sites"].values()])
    variance = x.var(dim=0) if settings["inputs"] == "standardised" else x.var(dim=0).mean().expand(x.shape[1])
    return x.mean(dim=0), (variance + 1e-12).rsqrt()


def _wait():
    print("ready", flush=True)
    sys.stdin.readline()


def _serve(data, address, to):
    server = Server(data, TUNED)
    servicer = GRPCServerCommunicator(server, logger=server.logger, **QUICK)
    threading.Thread(target=serve, args=(servicer,), kwargs={"server_uri": address}, daemon=True).start()
    _wait()
    torch.save(list(server.versions), to)
    print("saved", flush=True)


def _train(data, address, site):
    client = trainer(data, TUNED, site)
    update(client, _head(data).state_dict(), {})  # the first step imports much of torch
    gc.freeze()
    line = GRPCClientCommunicator(site, server_uri=address, **QUICK)
    _wait()
    model, orders = line.get_global_model(init_model=True), {}
    while True:
        model, orders = line.update_global_model(update(client, model, orders))


def main(features: Path, port: str, site: str = "") -> None:
    quieten()
    data, address = torch.load(features), f"127.0.0.1:{port}"
    if site:
        _train(data, address, site)
    else:
        _serve(data, address, features.with_name("APPFL.pt"))


if __name__ == "__main__":
    main(Path(sys.argv[1]), *sys.argv[2:])
