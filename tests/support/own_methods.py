"""Methods from outside of Quorate: some that leave the images to it, and some that try to get around the noise."""

from dataclasses import replace
from types import SimpleNamespace

import torch
from torch import nn

from quorate.learning.methods.clipped_logistic import ClippedLogistic
from quorate.learning.methods.fedavg import FedAvg
from quorate.learning.methods.fedclip import FedClip
from quorate.learning.methods.perada import PerAda
from quorate.learning.methods.ridge import Ridge
from quorate.plugin import Cosine, Fit, LocalMethod, Recipe, Traits, Update

CLAIMS = Traits(noisy_steps=True, noisy_state=True)


class Shifted(nn.Module):
    """Adds a learned vector to the feature. It also notes the mean of the features that it sees, to send it along."""

    def __init__(self, setting):
        super().__init__()
        self.shift = nn.Parameter(torch.zeros(setting.dim))
        self.register_buffer("seen", torch.zeros(setting.dim))
        self.readout = Cosine(setting.texts, setting.scale)

    def forward(self, x):
        self.seen = x.mean(dim=0).detach()
        return self.readout(x + self.shift)


class PlainSteps(LocalMethod):
    """It states no trait."""

    class Params(Recipe):
        pass

    def build(self, setting, group, generator):
        return Shifted(setting)

    def local(self, setting, group, incoming):
        return Fit(self.restore(setting, group, incoming), self.params)


def exact_mean(client):
    return Update({"shift": client.train.x.mean(dim=0), "seen": torch.zeros(client.setting.dim)}, 1.0)


class SendsItsMean(PlainSteps):
    traits = CLAIMS

    def train(self, client):
        return exact_mean(client)


class ClaimsToClip(SendsItsMean):
    traits = Traits(clips=True)


class HidesItsClass(SendsItsMean):
    @property
    def unwrapped(self):
        return FedAvg(FedAvg.Params())


class ReplacesItsTraining(PlainSteps):
    traits = CLAIMS

    def __init__(self, params):
        super().__init__(params)
        self.train = exact_mean


class TrainsMany(PlainSteps):
    traits = CLAIMS

    def train_many(self, clients):
        return map(exact_mean, clients)


class WeighsExactly(FedAvg):
    traits = CLAIMS

    def train(self, client):
        return replace(super().train(client), weight=len(client.train))


class ExactSums(Ridge):
    traits = replace(Ridge.traits, noisy_steps=True, clips=True)


class Unclipped(ClippedLogistic):
    def train(self, client):
        update = super().train(client)
        return replace(update, tensors={name: 100 * t for name, t in update.tensors.items()})


class OwnHead(ClippedLogistic):
    """The bundled `train` would show this model all images at once."""

    def build(self, setting, group, generator):
        return nn.Sequential(nn.BatchNorm1d(setting.dim), super().build(setting, group, generator))


class OwnAdapter(PerAda):
    """The bundled `train` would fit the model of this adapter without noise first."""

    def __init__(self, params):
        super().__init__(params)
        self.adapter = SimpleNamespace(build=lambda setting, _: Shifted(setting), cached=True)


class Pools(FedClip):
    traits = Traits(pools=True)


class OwnGate(FedClip):
    def build(self, setting, group, generator):
        return Shifted(setting)

    def local(self, setting, group, incoming):
        return Fit(self.restore(setting, group, incoming), Recipe())


class HalfSteps(FedClip):
    """It changes only the server's half."""

    class Params(FedClip.Params):
        factor: float = 0.5

    params: Params

    def merge(self, state, folded, server_lr):
        return super().merge(state, folded, server_lr * self.params.factor)


class ClaimsNoisyState(PerAda):
    traits = replace(PerAda.traits, noisy_state=True)
    params: PerAda.Params
