"""Shows where the images lie and which are read, so that the user can tell the data from copies and illustrations."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from quorate.data.multimaps import lists_by_key
from quorate.discovery.propose.fields import MOST
from quorate.infra.terminal.formatting import counted, listed, plain
from quorate.schemas.advice import Flag, advise

MOST_LINES, MOST_NAMES, MOST_UNREAD = 10, 4, 12
"""Lines of the list; folders that one line names; and the same if the user may want to exclude them."""


class _Branch(NamedTuple):
    """The images in some folders with one parent. Without names, they lie in the parent itself."""

    parent: str
    names: Sequence[str]
    paths: Sequence[str]


def folder_lines(paths: Sequence[str], read: Collection[str] | None, *, is_doubtful: bool) -> Iterator[str]:
    """A list, unless all images lie equally deep and are read without a doubt. read: None if there is no reading."""
    branches = _below("", paths, read)
    while mixed := [
        own for own in branches if len(own.names) == 1 and (len(branches) == 1 or len(_kinds(own.paths, read)) > 1)
    ]:
        largest = max(mixed, key=lambda own: len(own.paths))
        below = _below(f"{largest.parent}{largest.names[0]}/", largest.paths, read)
        if len(branches) + len(below) > MOST_LINES + 1:
            break
        branches = [own for own in branches if own is not largest] + below
    if len(branches) < 2 or (not is_doubtful and len(_kinds(paths, read)) < 2):
        return
    yield advise("folders; {} leaves one out:", Flag("exclude", "FOLDER"))
    branches.sort(key=lambda own: -len(own.paths))
    yield from (_line(own, read) for own in branches[:MOST_LINES])
    if rest := sum(len(own.paths) for own in branches[MOST_LINES:]):
        yield f"  other folders: {counted(rest, 'image')}"
    unread = (own for own in branches if read is not None and not any(path in read for path in own.paths))
    if sum(len(own.paths) for own in unread if own.names) > (1 - MOST) * len(paths):
        yield "  a new reading may take the unread folders, unless you exclude them too"


def _kinds(paths: Sequence[str], read: Collection[str] | None) -> frozenset[tuple[int, bool]]:
    return frozenset((path.count("/"), read is None or path in read) for path in paths)


def _below(parent: str, paths: Sequence[str], read: Collection[str] | None) -> list[_Branch]:
    """A branch for each folder in a parent. Many folders of one kind share a branch."""
    folders = defaultdict(list)
    for path in paths:
        name, slash, _ = path[len(parent) :].partition("/")
        folders[name if slash else ""].append(path)
    loose = [_Branch(parent, (), folders.pop(""))] if "" in folders else []
    names = lists_by_key((_kinds(own, read), name) for name, own in folders.items())
    lines = [line for own in names.values() for line in ([own] if len(own) > MOST_NAMES else [[name] for name in own])]
    return [_Branch(parent, own, [path for name in own for path in folders[name]]) for own in lines] + loose


def _line(branch: _Branch, read: Collection[str] | None) -> str:
    parent, names, paths = branch
    start = f"{parent}{names[0]}/" if len(names) == 1 else parent
    unread = [path for path in paths if read is not None and path not in read]
    shown = listed(names, MOST_UNREAD if unread else MOST_NAMES)
    where = f"{parent}{{{shown}}}/" if len(names) > 1 else start or "./"
    share = f"{len(paths) - len(unread):,}" if 0 < len(unread) < len(paths) else "none" if unread else "all"
    state = "" if read is None else f", {share} read"
    examples = unread or paths
    example = examples[len(examples) // 2].removeprefix(start)
    how = "but not" if 0 < len(unread) < len(paths) else "such as"
    return plain(f"  {where}: {counted(len(paths), 'image')}{state}, {how} {example}")
