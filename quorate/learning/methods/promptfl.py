"""PromptFL: clients learn a prompt together."""

from pydantic import NonNegativeFloat, PositiveFloat

from quorate.learning.method import Traits
from quorate.learning.methods._local import AdapterChoice, LocalTraining, Training
from quorate.schemas.base import Choice
from quorate.schemas.objective import OBJECTIVES


class PromptFl(LocalTraining):
    """FedAvg of a prompt: the words before the class name become trainable vectors. Image features stay cached."""

    when = (
        "To send as little as possible, if CLIP already knows the classes, perhaps by other names. Try `quorate run "
        "starter --set method=promptfl`."
    )
    costs = (
        "Every step passes one text per class through the frozen text tower, which takes several times as long as "
        "training a linear head, and grows with the number of classes."
    )
    sends = "Up and down: a few vectors, fewer numbers than any other adapter."
    paper = (
        "Guo et al., PromptFL: Let Federated Participants Cooperatively Learn Prompts Instead of Models "
        "- Federated Learning in Age of Foundation Model, arXiv 2208.11625"
    )
    deviations = (
        "owners use AdamW instead of SGD",
        "the prompt starts from the words in the experiment instead of from noise",
    )
    traits = Traits(objectives=OBJECTIVES)

    class Params(Training):
        """How an owner trains the prompt. lr: the learning rate."""

        adapter: AdapterChoice = Choice(name="prompt")
        lr: PositiveFloat = 1e-3
        weight_decay: NonNegativeFloat = 0.0
