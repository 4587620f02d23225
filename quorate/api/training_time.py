"""Estimates how long this machine needs for the method `lora`, and warns if it has no GPU."""

import time

from quorate.api.findings import Findings
from quorate.api.gpu_check.trials import Side, updates
from quorate.data.splitting.owners import Owners
from quorate.infra.terminal.formatting import counted, duration
from quorate.learning.methods.lora import SMALLEST_BATCH
from quorate.orchestrator.experiment.plan import Plan

ELSEWHERE = "workers need GPUs: per image and round, a CPU takes 0.5 s with ViT-B/32, and 1.3 s with SigLIP"
NO_TURNS = "in our trials, lora beat logistic only with `augment: [crop, flip, turn]`: set it if it suits your images"


def check_training_time(plan: Plan, owners: Owners, findings: Findings) -> None:
    """Time a task on made-up images, after one that loads the weights."""
    device, images = plan.backbone.device, sum(len(owner.parts.train) for owner in owners.clients.values())
    side, count = Side(plan.experiment, plan.backbone, device), SMALLEST_BATCH * (1 if device.type == "cpu" else 16)
    updates(plan.experiment.method, side, 1)()
    task = updates(plan.experiment.method, side, count)
    began = time.monotonic()
    task()
    asked = min(1, plan.experiment.rounds.in_flight / len(owners.clients))
    round_s, rounds = asked * images * (time.monotonic() - began) / count, plan.versions - 1
    total = f"about {duration(rounds * round_s)} on this machine"
    findings.add_fact(f"training takes {total}: {counted(rounds, 'round')} of {duration(round_s)}", is_main=True)
    if device.type == "cpu" and plan.backbone.is_slow:
        findings.warnings.append(f"without a GPU, method lora takes {total} (use a GPU, or method logistic)")
