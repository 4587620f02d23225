"""What a run learns about an image: its class, any number of labels, or which caption fits it."""

from typing import Annotated, Literal, get_args

from pydantic import Field

Objective = Literal["single_label", "multi_label", "captions"]
OBJECTIVES: tuple[Objective, ...] = get_args(Objective)

StoredObjective = Annotated[Objective, Field(exclude_if=lambda objective: objective == "single_label")]
"""A field that reports and adapters leave out while it has its default."""

FEWEST_CLASSES = {"single_label": 2, "multi_label": 1, "captions": 0}
"""How many classes a run needs."""

DEFAULT_METHODS: dict[Objective, str] = {"single_label": "logistic", "multi_label": "logistic", "captions": "cca"}
"""What `init` chooses."""

IN_WORDS: dict[Objective, str] = {
    "single_label": "one label per image",
    "multi_label": "several labels per image",
    "captions": "captions",
}

ACCURACY: dict[Objective, str] = {
    "multi_label": "Accuracy is top-1: the likeliest class of an image is one of its labels.",
    "captions": "Accuracy is image-to-text recall@1, among the captions of each owner's test images.",
}
"""What accuracy means, where it is not the share of images whose one class is found."""

THRESHOLD = 0.5
"""With several labels, an image gets each class whose probability is above this."""

PRESENT, ABSENT, UNKNOWN = 1, 0, -1
"""What is known of one of several labels in one image. An unknown label counts in no loss and in no score."""
