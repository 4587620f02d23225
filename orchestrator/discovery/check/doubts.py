"""The check of a reading: signs in its result that the files were not read as their owner meant them."""

import os
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from difflib import SequenceMatcher
from itertools import combinations, zip_longest
from pathlib import Path
from typing import Literal

from quorate.orchestrator.discovery.propose.levels import way_to_store
from quorate.orchestrator.discovery.twins import Twins, signature
from quorate.orchestrator.formatting import counted, listed, path_text
from quorate.workers.data._opened_once import remembering_files
from quorate.workers.data.images import Images
from quorate.workers.data.owners import Owners
from quorate.workers.data.reading.dicom_files import tags_of
from quorate.workers.data.reading.part_names import part_named

Kind = Literal["drops", "copies", "storage", "stray", "gives away", "untested", "measurements", "rare", "spelling"]
Role = Literal["classes", "owners"]

ENOUGH = 20
"""Fewer images are a trial, and no evidence of a wrong reading."""

MOSTLY = 0.8
"""The share that makes a rule."""

PURE = 0.95
"""An owner with this share of one class gives that class away."""

STRAY = 0.01
"""The share of all images up to which other owners may be illustrations."""

MANY_CLASSES, RARE = 10, 5
"""Of at least so many classes, most should have at least so many images."""

PUNCTUATION = " .,;:!?*'\""
"""Around a name. Not + and -, which tell `HER2+` from `HER2-`."""

FILLER = re.compile(r"images?|imgs?|pictures|photos|data|set", re.I)
"""Words in the name of a folder that say nothing about its class."""

MOST_COMPARED = 300
"""With more classes, their spellings are not compared."""


@dataclass(frozen=True)
class Doubt:
    """text: a sentence for the user. role: what is doubtful. renames: the spellings that would join classes.

    is_grave: the reading should not be used without asking.
    """

    kind: Kind
    text: str
    role: Role = "classes"
    is_grave: bool = True
    renames: Mapping[str, str] = field(default_factory=dict)


@remembering_files()
def doubts_of(images: Images, owners: Owners) -> list[Doubt]:
    """The doubts about these images and their owners. Opens a few files."""
    found, names = list[Doubt](), images.clients or images.domains
    twins = Twins(images.paths if len(images) >= ENOUGH else ())
    labels = [images.classes[i] for i in images.labels.tolist()] if images.objective == "single_label" else []
    if labels:
        found += [*_too_many_classes(Counter(labels)), *_storage(images, labels, "classes", twins)]
        found += [*_spelled_twice(images, labels), *_named_by_part(images.classes)]
    if len(set(names) - set(images.splits)) > 1:
        found += [*_storage(images, names, "owners", twins), *(_by_owner(names, labels) if labels else ())]
    if not any(doubt.kind == "copies" for doubt in found):
        found += _repeated_folders(images, twins)
    if not any(len(owner.parts.tested) for owner in (owners.clients | owners.held_out).values()):
        text = "no image is left for the test (a class needs several images, and several groups if there are any)"
        found.append(Doubt("untested", text, is_grave=len(images) >= ENOUGH))
    return found


def _repeated_folders(images: Images, twins: Twins) -> Iterator[Doubt]:
    """Folds that overlap, for example. Copies stay on one side of the split, but they weigh more."""
    if twins.are_across([os.fspath(path).rpartition(os.sep)[0] for path in images.paths]):
        forks = Counter(_fork(images.paths[i], images.paths[j]) for i, j in twins.pairs())
        one, other = next(names for names, _ in forks.most_common() if names)
        text = f"several folders hold the same files, such as {one} and {other}, so pictures count more than once"
        yield Doubt("copies", f"{text} (exclude all of these folders but one)", is_grave=False)


def _fork(one: Path, other: Path) -> tuple[str, ...]:
    """The names of the first folders in which the paths of two files differ; none if they are in one folder."""
    levels = zip_longest(one.parent.parts, other.parent.parts, fillvalue="the folder above it")
    first = next((names for names in levels if names[0] != names[1]), ())
    return tuple(sorted(path_text(Path(name)) for name in first))


def _too_many_classes(counts: Counter[str]) -> Iterator[Doubt]:
    if len(counts) < MANY_CLASSES:
        return
    rare, examples = sum(count < RARE for count in counts.values()), listed(sorted(counts), 3)
    are_numbers = all(re.fullmatch(r"[-+]?\d*[.,]?\d+(e[-+]?\d+)?", name) for name in counts)
    has_fractions = any(re.search(r"[.,]\d*[1-9]", name) for name in counts)
    if are_numbers and (has_fractions or 2 * rare > len(counts)):
        text = f"the {len(counts):,} classes look like measurements or ids: {examples}"
        yield Doubt("measurements", f"{text} (Quorate learns classes, so put measurements into a few ranges)")
    elif 2 * rare > len(counts):
        yield Doubt("rare", f"{rare:,} of the {len(counts):,} classes have fewer than {RARE} images, too few to test")


def _storage(images: Images, names: Sequence[str], role: Role, twins: Twins) -> Iterator[Doubt]:
    """Classes or owners that only are a way to store the images. names: one for each image."""
    distinct = sorted(set(names))
    if len(distinct) < 2:
        return
    who = f"the {role} {listed(distinct, 4)}"
    meaning = way_to_store(distinct)
    if twins.are_across(names):
        yield Doubt("copies", f"{who} hold the same files", role)
    elif meaning:
        yield Doubt("storage", f"{who} look like {meaning}", role)
    elif _are_series(images.paths, names):
        yield Doubt("storage", f"{who} are series of the same DICOM studies", role)


def _are_series(paths: Sequence[Path], names: Sequence[str]) -> bool:
    """Whether most DICOM studies have several of the names, but no series has."""
    studies, series = defaultdict(set), defaultdict(set)
    for tags, name in zip(map(tags_of, paths), names, strict=True):
        if tags and tags.study and tags.series:
            studies[tags.study].add(name)
            series[tags.series].add(name)
    divided = sum(len(own) > 1 for own in studies.values())
    return len(studies) > 1 and divided >= MOSTLY * len(studies) and all(len(own) == 1 for own in series.values())


def _by_owner(owners: Sequence[str], labels: Sequence[str]) -> Iterator[Doubt]:
    """A single real owner beside a few pictures of other classes, as in a folder of tools; or what owners give away."""
    sizes = Counter(owners)
    ((largest, size),) = sizes.most_common(1)
    strays = set(labels) - {label for owner, label in zip(owners, labels, strict=True) if owner == largest}
    if strays and len(labels) - size <= STRAY * len(labels):
        others = listed(sorted(sizes.keys() - {largest}), 4)
        text = f"the few images in {others} do not seem to belong to those in {largest}"
        yield Doubt("stray", text, "owners")
    else:
        yield from _given_away(owners, labels)


def _given_away(owners: Sequence[str], labels: Sequence[str]) -> Iterator[Doubt]:
    """Classes that nearly only those owners have who have nothing else, so that a model may learn the camera."""
    pairs, sizes, classes = Counter(zip(owners, labels, strict=True)), Counter(owners), Counter(labels)
    pure = Counter[str]()
    for (owner, label), count in pairs.items():
        pure[label] += count * (count >= PURE * sizes[owner])
    given = sorted(label for label, count in classes.items() if pure[label] >= PURE * count and count < len(labels))
    if len(pairs) == len(classes):  # the folders are a hierarchy, whose lower level may well be the classes
        hint = 'if the folders are classes with patients or parts in them, set `layout: "{class}/{group}/*"`'
        yield Doubt("gives away", f"no two owners share a class ({hint})", "owners", is_grave=False)
    elif given:
        text = f"the owner gives the class away: {listed(given, 4)} only from owners without another class"
        is_grave = len(given) == len(classes) and len(labels) >= ENOUGH
        yield Doubt("gives away", f"{text}, so a model may learn the camera instead", "owners", is_grave)


def _spelled_twice(images: Images, labels: Sequence[str]) -> Iterator[Doubt]:
    """Two names that are nearly the same, of which one is rare, or which no owner and no part has both."""
    counts, places = Counter(labels), defaultdict(set)
    parts = [part == "test" for part in images.parts] or [False] * len(labels)
    for label, *place in zip(labels, images.clients or images.domains, parts, strict=True):
        places[label].add(tuple(place))
    names = [name for name, _ in counts.most_common()] if len(counts) <= MOST_COMPARED else []
    renames = {
        rarer: name
        for name, rarer in reversed(list(combinations(names, 2)))
        if _is_misspelt(name, rarer, places[name].isdisjoint(places[rarer]), 10 * counts[rarer] <= counts[name])
    }
    if renames:
        pairs = listed([f"{name!r} and {rarer!r}" for rarer, name in sorted(renames.items())], 3)
        how = "if so, give both one name with `classes` in data.params"
        yield Doubt("spelling", f"{pairs} may be one class that is spelled twice ({how})", renames=renames)


def _named_by_part(classes: Sequence[str]) -> Iterator[Doubt]:
    """Classes such as `cat_train` and `cat_test`. One `toy train` beside a `toy` is no evidence."""
    variants, in_parts = defaultdict(list), Counter[str]()
    for name in classes:
        words = re.split(r"[ _.-]+|(?<=[a-z])(?=[A-Z])", name)
        rest = " ".join(word for word in words if not (part_named(word) or FILLER.fullmatch(word)))
        variants[rest].append(name)
        in_parts.update([rest] if rest and any(map(part_named, words)) else [])
    divided = sorted(rest for rest in in_parts if len(variants[rest]) > 1)
    if sum(in_parts[rest] for rest in divided) > 1:
        renames = {name: rest for rest in divided for name in variants[rest] if name != rest}
        text = f"{' and '.join(map(repr, variants[divided[0]]))} may be one class in several parts of a split"
        yield Doubt("spelling", f"{text} (if so, give them one name with `classes` in data.params)", renames=renames)


def _is_misspelt(name: str, other: str, *signs: bool) -> bool:
    """Whether two names differ in punctuation, in a plural, or by one slip within a long word."""
    if not any(signs):
        return False
    one, two = (set(re.findall(r"[^\W_]+", text.lower())) for text in (name, other))
    if one == two:
        return name.strip(PUNCTUATION) == other.strip(PUNCTUATION)
    if len(one - two) != 1 or len(two - one) != 1:
        return False
    short, long = sorted(one ^ two, key=len)
    if not (short + long).isalpha():
        return False
    return (len(short) > 2 and long in _plurals(short)) or (len(short) > 5 and _is_slip(short, long))


def _plurals(word: str) -> Collection[str]:
    return {f"{word}s", f"{word}es", f"{word[:-1]}ies"}


def _is_slip(short: str, long: str) -> bool:
    """One letter more, another one, or two exchanged. Not the first, which tells `atypical` from `typical`."""
    same = sum(block.size for block in SequenceMatcher(None, short, long).get_matching_blocks())
    return short[:2] == long[:2] and same >= len(long) - 1


def dropped(images: Images, root: Path, left: Sequence[str]) -> Iterator[Doubt]:
    """The doubt about a reading that leaves many files out, other than twins of its own. left: their paths."""
    if 4 * len(left) <= len(images):
        return
    kept = set(map(signature, images.paths))
    left = [path for path in left if signature(root / path) not in kept]
    if 4 * len(left) > len(images):
        text = f"{counted(len(left), 'image')} of {len(images) + len(left):,} are left out, such as {left[0]}"
        yield Doubt("drops", text, is_grave=len(left) > len(images))
