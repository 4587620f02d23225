"""Server optimisers (Reddi et al., Adaptive Federated Optimization, arXiv 2003.00295), and scores to select one."""

from dataclasses import dataclass

import torch

from quorate.compute.tensors import Tensors, norm

RULES = ("fedavg", "fedadagrad", "fedyogi", "fedadam")
"""The rules, in the order of their scores. The first one has no moments."""


@dataclass(frozen=True)
class FedOpt:
    """Algorithm 2 of the paper. eta: step size. beta1, beta2: decays. tau: in the denominator; v starts at tau^2."""

    eta: float
    beta1: float
    beta2: float
    tau: float

    def moments(self, step: Tensors, kept: Tensors) -> Tensors:
        """The next moments: m as `m/<name>`, and the v of every rule as `<rule>/<name>`. kept: the last ones, or {}."""
        moments = Tensors()
        for k, d in step.items():
            square, start = d.square(), torch.full_like(d, self.tau**2)
            adagrad, yogi, adam = (kept.get(f"{rule}/{k}", start) for rule in RULES[1:])
            moments[f"m/{k}"] = self.beta1 * kept.get(f"m/{k}", torch.zeros_like(d)) + (1 - self.beta1) * d
            moments[f"fedadagrad/{k}"] = adagrad + square
            moments[f"fedyogi/{k}"] = yogi - (1 - self.beta2) * square * torch.sign(yogi - square)
            moments[f"fedadam/{k}"] = self.beta2 * adam + (1 - self.beta2) * square
        return moments

    def updated(self, model: Tensors, moments: Tensors, rule: str) -> Tensors:
        """model + eta m / (sqrt(v) + tau)."""
        return {
            k: t + self.eta * moments[f"m/{k}"] / (moments[f"{rule}/{k}"].sqrt() + self.tau) for k, t in model.items()
        }


def drifts(model: Tensors, candidates: list[Tensors]) -> torch.Tensor:
    """By how much the L2 norm of each rule's candidate exceeds that of the model, float64 (rules,)."""
    return torch.tensor([norm(c) - norm(model) for c in candidates], dtype=torch.float64)


def decreases(losses: Tensors, kept: Tensors) -> torch.Tensor:
    """The latest effect of each rule on the members' losses, log(after / before); -inf for a rule not tried yet.

    The new losses are those of the model that the last rule made, so only its score changes: to the median over the
    members who also reported a loss the last time.
    """
    scores = kept.get("scores", torch.full((len(RULES),), -torch.inf)).clone()
    if both := sorted(losses.keys() & kept.keys()):
        changes = torch.stack([(losses[k] / kept[k]).log() for k in both])
        scores[int(kept["last"].argmax())] = changes.quantile(0.5)
    return scores
