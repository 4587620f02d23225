"""Everything that the author of a plugin imports: the base class of each family, and what its methods take and return.

    from quorate.plugin import Fit, LocalMethod, Recipe

Data sets and partitions need no base class. Importing this module loads torch.
"""

from quorate.compute.tensors import Tensors
from quorate.data.images import Images, Indices, ListedImage, build_images
from quorate.data.reading.loader import read_folder
from quorate.learning.adapters._base import Adapter
from quorate.learning.local import Fit, LocalMethod
from quorate.learning.method import Client, Examples, Merged, Method, State, Traits, Update
from quorate.learning.orchestrator_plugins import Aggregator, Fold, Latency, Presence, Selector
from quorate.learning.pipeline import Codec, Transform
from quorate.learning.readout import Cosine
from quorate.learning.setting import Setting
from quorate.learning.training import Recipe, local_update
from quorate.models._base import Backbone
from quorate.schemas.base import Choice, Frozen, Plugin
from quorate.schemas.method_profile import MethodProfile

__all__ = [
    "Adapter", "Aggregator", "Backbone", "Choice", "Client", "Codec", "Cosine", "Examples", "Fit", "Fold", "Frozen",
    "Images", "Indices", "Latency", "ListedImage", "LocalMethod", "Merged", "Method", "MethodProfile", "Plugin",
    "Presence", "Recipe", "Selector", "Setting", "State", "Tensors", "Traits", "Transform", "Update", "build_images",
    "local_update", "read_folder",
]  # fmt: skip
