"""Different adapters in one run: which client trains which."""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from typing import Annotated

import torch
from pydantic import BeforeValidator, Field, model_validator
from torch import nn

from quorate.compute.tensors import Tensors
from quorate.infra.plugins import load
from quorate.learning.method import Method, first_generator
from quorate.learning.methods._local import LocalTraining, Training, _by_name
from quorate.learning.setting import Setting
from quorate.learning.unused_params import under
from quorate.schemas.base import Choice, Frozen, Name
from quorate.schemas.errors import ConfigError
from quorate.schemas.messages import ALL, VISITORS
from quorate.schemas.names import assigned

BACKBONE = "backbone-"
"""An adapter on another backbone has a tensor with this name, followed by that backbone's fingerprint."""


class Adapted(Training):
    """An adapter, how it is trained, and by which clients or sites. backbone: if it is not the run's."""

    clients: tuple[Name, ...] = ()
    backbone: Annotated[Choice | None, BeforeValidator(_by_name)] = Field(default=None, exclude_if=lambda b: b is None)


class Kind(LocalTraining):
    """Builds and trains one of the adapters. The setting must be that of its backbone."""

    def __init__(self, params: Adapted) -> None:
        super().__init__(params)
        self.other_backbone = params.backbone
        if params.backbone and ":" in params.backbone.name:
            self.needs_consent = (params.backbone.name,)
        elif params.backbone:
            load("quorate.models", params.backbone)  # checks name and parameters, and reads no weights

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The adapter. It records another backbone in a tensor's name, which no codec or mean changes."""
        if self.other_backbone and self.adapter_needs_text and not setting.has_text:
            raise ConfigError(f"the backbone of adapter {group} has no text tower", hint="use the adapter linear")
        model = super().build(setting, group, generator)
        if self.other_backbone:
            model.register_buffer(BACKBONE + setting.fingerprint, torch.zeros(1))
        return model

    def restore(self, setting: Setting, group: str, tensors: Tensors) -> nn.Module:
        """The adapter with these tensors. Raises ConfigError if they were made for other weights."""
        if (made_for := backbone_fingerprint(tensors)) and made_for != setting.fingerprint:
            raise ConfigError(
                f"the backbone of adapter {group} here is {setting.fingerprint[:12]}, the run's is {made_for[:12]}",
                hint="install the same weights on every worker",
            )
        return super().restore(setting, group, tensors)


def backbone_fingerprint(tensors: Tensors) -> str:
    """The fingerprint of the backbone of these tensors; empty if it is the run's."""
    return next((found[1] for name in tensors if (found := re.search(BACKBONE + "([0-9a-f]{64})$", name))), "")


class AdaptersOfClients(Frozen):
    """The adapters of the owners.

    adapters: by a name of your choice, each with the parameters of `fedavg` and its `clients` (or sites), and
    perhaps its own `backbone`. Owners that none names train the one called `all`, or else the first by name.
    """

    adapters: Annotated[dict[Name, Adapted], Field(min_length=1)] = {ALL: Adapted(adapter=Choice(name="gate"))}

    @model_validator(mode="after")
    def _each_client_once(self) -> "AdaptersOfClients":
        if VISITORS in self.adapters:
            raise ValueError(f"an adapter cannot be called {VISITORS}")
        named = Counter(client for adapted in self.adapters.values() for client in adapted.clients)
        if twice := sorted(client for client, count in named.items() if count > 1):
            raise ValueError(f"{twice[0]} is among the owners of two adapters")
        return self

    def by_client(self) -> dict[str, str]:
        """The name of the adapter of each client that is named."""
        return {client: name for name, adapted in self.adapters.items() for client in adapted.clients}

    def adapter_of(self, client: str) -> str:
        """The name of the adapter of one client."""
        return assigned(self.by_client(), client) or (ALL if ALL in self.adapters else min(self.adapters))


class SeveralAdapters(Method):
    """The base of methods whose clients train different adapters. kinds: these, by name."""

    def __init__(self, params: AdaptersOfClients) -> None:
        super().__init__(params)
        self.adapters, self.named = params, frozenset(params.by_client())
        self.kinds = {name: Kind(adapted) for name, adapted in params.adapters.items()}
        kinds = self.kinds.values()
        self.traits = replace(self.traits, mixed=any(k.other_backbone or not k.traits.cached for k in kinds))
        self.needs_consent = tuple(name for kind in kinds for name in kind.needs_consent)
        if self.traits.mixed or self.learns_words:
            self.rule_out_noise("has an adapter inside a tower or on another backbone")

    @property
    def learns_words(self) -> bool:
        """Whether one of the adapters does."""
        return any(kind.learns_words for kind in self.kinds.values())

    @property
    def adapter_needs_text(self) -> bool:
        """Whether one of the adapters on the run's backbone does."""
        return any(kind.adapter_needs_text and not kind.other_backbone for kind in self.kinds.values())

    def model_warnings(self, setting: Setting) -> Iterator[str]:
        """Those of each adapter on the run's backbone, and of adapters that nobody trains."""
        for name, adapted in self.adapters.adapters.items():
            if not adapted.clients and name != self.adapters.adapter_of(""):
                yield f"adapters.{name} has no effect, because no owner trains it (name its clients)"
            elif not adapted.backbone:
                yield from under(f"adapters.{name}", self.kinds[name].model_warnings(setting))

    def adapter_of(self, client: str) -> str:
        """Its name in the experiment; empty if there is only one."""
        return self.adapters.adapter_of(client) if len(self.kinds) > 1 else ""

    def initial(self, setting: Setting, name: str) -> nn.Module:
        """An adapter before any training, on its own backbone. Raises ConfigError."""
        kind = self.kinds[name]
        return kind.build(setting.with_backbone(kind.other_backbone), name, first_generator(setting))
