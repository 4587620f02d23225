"""Keeps the examples of small simulated owners between rounds. Selecting them again takes longer than training."""

from dataclasses import dataclass, field
from weakref import WeakKeyDictionary

from quorate.data.splitting.owners import Owner
from quorate.learning.method import Examples

MAX_BYTES = 128 * 1024 * 1024


@dataclass
class ExampleCache:
    """The training and validation examples of the owners that come first, until it is full.

    setting: the hash of the setting that they belong to. An owner whose files have changed is a new key.
    """

    setting: str = ""
    used: int = 0
    examples: WeakKeyDictionary[Owner, tuple[Examples, Examples]] = field(default_factory=WeakKeyDictionary)

    def keep(self, owner: Owner, train: Examples, val: Examples) -> None:
        """Keep an owner's examples, if there is room for them."""
        size = sum(part.x.nbytes + part.y.nbytes for part in (train, val))
        if self.used + size <= MAX_BYTES:
            self.examples[owner] = (train, val)
            self.used += size
