"""The lists of DomainNet, PACS and Office-Home. A line is `PATH NUMBER`, and the number stands for its folder."""

import re

from quorate.data.reading.document import Document, Export

LINE = re.compile(r"(?P<path>(?:.*[/\\])?(?P<label>[^/\\]+)[/\\][^/\\]+\.\w+)\s+(?P<number>\d+)")


def read(document: Document) -> Export | None:
    """Return the folders as the labels, if each of several has a number of its own."""
    records = []
    for line in filter(None, document.lines):
        if not (found := LINE.fullmatch(line)):
            return None
        records.append(found.groupdict())
    pairs = {(record["label"], record["number"]) for record in records}
    if not 1 < len(pairs) == len({label for label, _ in pairs}) == len({number for _, number in pairs}):
        return None
    return Export("a list of images and class numbers", records, image="path", label="label")
