"""A method whose updates must reach the server unchanged."""

import torch
from torch import nn

from quorate.learning.method import Client, Method, Traits, Update
from quorate.learning.setting import Setting
from quorate.schemas.base import Frozen


class Exact(Method):
    """A method whose updates are exact numbers."""

    traits = Traits(lossy=False)

    class Params(Frozen):
        """No parameters."""

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        return nn.Linear(setting.dim, len(setting.classes))

    def train(self, client: Client) -> Update:
        return Update(tensors=client.incoming, weight=1.0)
