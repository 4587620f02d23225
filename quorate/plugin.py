"""Everything that the author of a plugin imports: the base class of each family, and what its methods take and return.

    from quorate.plugin import Fit, LocalMethod, Recipe

Data sets and partitions need no base class. Importing this module loads torch.
"""

from quorate.schemas.base import Choice, Frozen, Plugin
from quorate.workers.adapters._base import Adapter
from quorate.workers.data.images import Images, Indices, ListedImage, build_images
from quorate.workers.data.reading.loader import read_folder
from quorate.workers.local import Fit, LocalMethod
from quorate.workers.method import Client, Examples, Merged, Method, State, Traits, Update
from quorate.workers.models._base import Backbone
from quorate.workers.orchestrator_plugins import Aggregator, Fold, Latency, Presence, Selector
from quorate.workers.pipeline import Codec, Transform
from quorate.workers.readout import Cosine
from quorate.workers.setting import Setting
from quorate.workers.tensors import Tensors
from quorate.workers.training import Recipe, local_update

__all__ = [
    "Adapter", "Aggregator", "Backbone", "Choice", "Client", "Codec", "Cosine", "Examples", "Fit", "Fold", "Frozen",
    "Images", "Indices", "Latency", "ListedImage", "LocalMethod", "Merged", "Method", "Plugin", "Presence", "Recipe",
    "Selector", "Setting", "State", "Tensors", "Traits", "Transform", "Update", "build_images", "local_update",
    "read_folder",
]  # fmt: skip
