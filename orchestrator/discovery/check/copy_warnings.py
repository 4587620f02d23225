"""Counts the files that are in two classes, or on both sides of a given split. It reads only those of equal size."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from quorate.orchestrator.discovery.propose.fields import below
from quorate.orchestrator.discovery.twins import identical_files
from quorate.orchestrator.formatting import counted
from quorate.workers.data.images import Images


def copy_warnings(images: Images, root: Path) -> Iterator[str]:
    """Warnings for `quorate init`. `quorate check` also finds copies that were resized or saved again."""
    sets, is_complete = identical_files(images.paths)

    def described(pairs: Sequence[tuple[int, int]], noun: str) -> str:
        one, other = (images.names[i] if images.names else below(images.paths[i], root) for i in pairs[0])
        return f"{'' if is_complete else 'at least '}{counted(len(pairs), noun)}, such as {one}, a copy of {other}"

    if pairs := [pair for own in sets if images.parts for pair in _across_split(own, images.parts)]:
        cure = "with --role split=, Quorate makes a split that keeps copies together"
        yield f"trained on and tested on: {described(pairs, 'image')} ({cure})"
    if images.objective == "single_label":
        by_class = ([*{images.labels[i]: i for i in own}.values()] for own in sets)
        if pairs := [(own[0], own[1]) for own in by_class if len(own) > 1]:
            yield f"in two classes: {described(pairs, 'picture')} (keep the right one)"


def _across_split(copies: Sequence[int], parts: Sequence[str]) -> list[tuple[int, int]]:
    learned = [i for i in copies if parts[i] != "test"]
    return [(i, learned[0]) for i in copies if parts[i] == "test" and learned]
