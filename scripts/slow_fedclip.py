"""A slow FedCLIP, so that faults at random times hit tasks that are running."""

import time
from random import Random

from pydantic import NonNegativeFloat

from quorate.learning.method import Client, Update
from quorate.learning.methods.fedclip import FedClip
from quorate.schemas.base import Frozen, derive


class SlowFedClip(FedClip):
    """FedCLIP whose clients sleep before they train. The results are the same."""

    class Params(FedClip.Params):
        """longest_s: the longest sleep. Each is drawn by client and base."""

        longest_s: NonNegativeFloat = 0.5

    def __init__(self, params: Frozen) -> None:
        super().__init__(FedClip.Params())
        self.longest_s = params.longest_s if isinstance(params, SlowFedClip.Params) else 0.0

    def train(self, client: Client) -> Update:
        """Sleep, then train."""
        time.sleep(self.longest_s * Random(derive(0, client.name, client.base)).random())
        return super().train(client)
