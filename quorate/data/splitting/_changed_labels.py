"""Notices labels that were corrected after a run began. The run keeps the old ones, which its model has learned."""

from collections import defaultdict

from quorate.data.image_contents import with_contents
from quorate.data.images import Images


def changed_labels(before: Images, now: Images) -> int:
    """How many images of a run have other labels or captions now. An image is known by its content."""
    old, new = labels_by_content(before), labels_by_content(now)
    return sum(labels != new[content] for content, labels in old.items() if content in new)


def labels_by_content(images: Images) -> dict[str, set[str]]:
    """The labels or captions of each image, together with those of its copies."""
    found: dict[str, set[str]] = defaultdict(set)
    texts = images.texts or [(images.classes[label],) for label in images.labels.tolist()]
    for content, own in zip(with_contents(images).contents, texts, strict=True):
        found[content].update(own)
    return found
