"""The check of a reading: signs in its result that the files were not read as their owner meant them."""

import os
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from itertools import combinations, zip_longest
from pathlib import Path

from quorate.data._opened_once import remembering_files
from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.reading.dicom_files import tags_of
from quorate.data.reading.part_names import part_named
from quorate.data.splitting.owners import Owners
from quorate.discovery.options import Option
from quorate.discovery.propose.levels import OWNER, way_to_store
from quorate.discovery.propose.search import MOSTLY
from quorate.discovery.twins import Twins, signature
from quorate.infra.terminal.formatting import counted, listed, path_text
from quorate.schemas.advice import Flag, Wording, advise
from quorate.schemas.scores.overall import FEWEST_OF_CLASS

ENOUGH = 20
"""Fewer images are a trial, and no evidence of a wrong reading."""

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


@remembering_files()
def doubts_of(images: Images, owners: Owners, twins: Twins) -> list[Finding]:
    """Return the doubts about these images and their owners. Opens a few files."""
    found, labels, names = list[Finding](), _labels(images), images.clients or images.domains
    twins = twins.without(lambda same: _is_shared_test(images, names, same))
    if labels:
        found += () if images.selection else _too_many_classes(Counter(labels))  # the labelling may have just begun
        found += _storage(images, labels, "class", twins)
        found += _spellings(images)
    if len(set(names) - set(images.splits)) > 1:
        found += _storage(images, names, "owner", twins)
        found += _by_owner(names, labels) if labels else ()
    if twins.sets and not any(doubt.kind == "copies" for doubt in found):
        found += _repeated_folders(images, twins)
    if not any(len(owner.parts.tested) for owner in (owners.clients | owners.held_out).values()):
        fix = f"{'a class' if images.classes else 'an owner'} needs several images, and several groups if there are any"
        if not images.may_test.any():
            fix = "a model chose all labelled images; label more, because a fifth of each batch is random"
        is_grave = len(images) >= ENOUGH and not images.has_chosen
        found.append(Finding("untested", "no image is left for the test", fix, is_grave=is_grave))
    return found


def _is_shared_test(images: Images, owners: Sequence[str], same: Sequence[int]) -> bool:
    """Whether identical files are a test image that several owners were given. A run counts it once."""
    return bool(images.parts) and all(images.parts[i] != "train" for i in same) and len({owners[i] for i in same}) > 1


def _labels(images: Images) -> list[str]:
    return [images.classes[i] for i in images.labels.tolist()] if images.objective == "single_label" else []


def _repeated_folders(images: Images, twins: Twins) -> Iterator[Finding]:
    """Warn of folds that overlap, for example. Copies stay on one side of the split, but they weigh more."""
    if len(images) >= ENOUGH and twins.are_across([os.fspath(path).rpartition(os.sep)[0] for path in images.paths]):
        forks = Counter(_fork(images.paths[i], images.paths[j]) for i, *others in twins.sets for j in others)
        one, other = next(names for names, _ in forks.most_common() if names)
        text = f"several folders hold the same files, such as {one} and {other}, so pictures count more than once"
        text = Wording(text, datasets="many items have the same image, so pictures count more than once")
        yield Finding("copies", text, Wording("exclude all of these folders but one", datasets="keep one item of each"))


def _fork(one: Path, other: Path) -> tuple[str, ...]:
    """The names of the first folders in which the paths of two files differ; none if they are in one folder."""
    levels = zip_longest(one.parent.parts, other.parent.parts, fillvalue="the folder above it")
    first = next((names for names in levels if names[0] != names[1]), ())
    return tuple(sorted(path_text(Path(name)) for name in first))


def _too_many_classes(counts: Counter[str]) -> Iterator[Finding]:
    if len(counts) < MANY_CLASSES:
        return
    rare, examples = sum(count < RARE for count in counts.values()), listed(sorted(counts), 3)
    are_numbers = all(re.fullmatch(r"[-+]?\d*[.,]?\d+(e[-+]?\d+)?", name) for name in counts)
    has_fractions = any(re.search(r"[.,]\d*[1-9]", name) for name in counts)
    if are_numbers and (has_fractions or 2 * rare > len(counts)):
        text = f"the {len(counts):,} classes look like measurements or ids: {examples}"
        fix = "Quorate learns classes, so put measurements into a few ranges"
        yield Finding("measurements", text, fix, role="class", is_grave=True)
    elif 2 * rare > len(counts):
        text = f"{rare:,} of the {len(counts):,} classes have fewer than {RARE} images, too few to test"
        yield Finding("rare", text, role="class", is_grave=True)


def _storage(images: Images, names: Sequence[str], role: str, twins: Twins) -> Iterator[Finding]:
    """Warn of classes or owners that are only a way to store the images. names: one for each image."""
    distinct = sorted(set(names))
    if len(distinct) < 2:
        return
    who = f"the {'classes' if role == 'class' else 'owners'} {listed(distinct, 4)}"
    if len(images) >= ENOUGH and twins.are_across(names):
        yield Finding("copies", f"{who} hold the same files", role=role, is_grave=True)
    elif meaning := way_to_store(distinct):
        yield Finding("storage", f"{who} look like {meaning}", role=role, is_grave=True)
    elif role == "class" and all(map(OWNER.search, distinct)):
        yield Finding("storage", f"{who} look like owners", role=role, is_grave=True)
    elif _are_series(images.paths, names):
        yield Finding("storage", f"{who} are series of the same DICOM studies", role=role, is_grave=True)


def _are_series(paths: Sequence[Path], names: Sequence[str]) -> bool:
    """Whether most DICOM studies have several of the names, but no series has."""
    studies, series = defaultdict(set), defaultdict(set)
    for tags, name in zip(map(tags_of, paths), names, strict=True):
        if tags and tags.study and tags.series:
            studies[tags.study].add(name)
            series[tags.series].add(name)
    divided = sum(len(own) > 1 for own in studies.values())
    return len(studies) > 1 and divided >= MOSTLY * len(studies) and all(len(own) == 1 for own in series.values())


def _by_owner(owners: Sequence[str], labels: Sequence[str]) -> Iterator[Finding]:
    """Warn of a few pictures of other classes beside the only real owner, or of owners that give the class away."""
    sizes = Counter(owners)
    ((largest, size),) = sizes.most_common(1)
    pairs = set(zip(owners, labels, strict=True))
    related = {owner for owner, label in pairs if (largest, label) in pairs}
    strays = {label for owner, label in pairs if owner not in related}
    if not strays or len(labels) - size > STRAY * len(labels):
        yield from _given_away(owners, labels)
        return
    text = f"the few images in {listed(sorted(sizes.keys() - related), 4)} do not seem to belong to those in {largest}"
    text += f", which has no class {listed(sorted(strays), 4)}"
    if related == {largest}:
        yield Finding("stray", text, role="owner", is_grave=True)
    else:  # there are real tiny owners, so this may be one too
        cure = Wording("exclude their folder", datasets="leave them out")
        yield Finding("odd owner", text, "unless they are a rare class, " + cure)


def _given_away(owners: Sequence[str], labels: Sequence[str]) -> Iterator[Finding]:
    """Warn of classes that come from owners who have nothing else, so that a model may learn the camera."""
    pairs, sizes, classes = Counter(zip(owners, labels, strict=True)), Counter(owners), Counter(labels)
    pure, beside = Counter[str](), Counter[str]()
    for (owner, label), count in pairs.items():
        if count >= PURE * sizes[owner]:
            pure[label] += count
            beside[label] += sizes[owner] - count
    given = sorted(c for c, count in classes.items() if _is_apart(count, pure[c], len(labels) - count, beside[c]))
    if len(pairs) == len(classes):  # the folders are a hierarchy, whose lower level may well be the classes
        condition = "if the folders are classes with patients or parts in them"
        fix = condition + ', set `layout: "{class}/{group}/*"`'
        roles = advise("{}, choose them with {}", condition, Flag("role", {"class": "FIELD", "group": "FIELD"}))
        option = Wording(roles, datasets="a model may learn to tell the owners apart instead")
        yield Finding("no shared class", "no two owners share a class", fix, option, role="owner")
    elif given:
        text = f"the owner gives the class away: {listed(given, 4)} only from owners without another class"
        is_grave = len(given) == len(classes) and len(labels) >= ENOUGH
        yield Finding("gives away", f"{text}, so a model may learn the camera instead", role="owner", is_grave=is_grave)


def _is_apart(own: int, pure: int, others: int, beside: int) -> bool:
    """Whether some owners have nearly all images of a class, and hardly any of the others, however rare these are.

    own, others: all images of the class, and of the other classes. pure, beside: how many of each those owners have.
    """
    return min(own, others) >= FEWEST_OF_CLASS and pure >= PURE * own and beside <= (1 - PURE) * others


def _spellings(images: Images) -> Iterator[Finding]:
    if renames := other_spellings(images):
        pairs = listed([f"{old!r} for {new!r}" for old, new in sorted(renames.items())], 3)
        fix = "if so, give it one name with `classes` in data.params"
        option = "if so, add " + Option(classes=renames).advice
        yield Finding("spelling", f"a class may have several names: {pairs}", fix, option, role="class", is_grave=True)


def other_spellings(images: Images) -> dict[str, str]:
    """Return the usual name of each class that seems to be misspelt, or named after a part of the split."""
    return _spelled_twice(images, _labels(images)) | _named_by_part(images.classes)


def _spelled_twice(images: Images, labels: Sequence[str]) -> dict[str, str]:
    """Map a name to one that is nearly the same, if it is rare, or if no owner and no part has both."""
    counts, places = Counter(labels), defaultdict(set)
    parts = [part == "test" for part in images.parts] or [False] * len(labels)
    for label, *place in zip(labels, images.clients or images.domains, parts, strict=True):
        places[label].add(tuple(place))
    names = [name for name, _ in counts.most_common()] if len(counts) <= MOST_COMPARED else []
    return {
        rarer: name
        for name, rarer in reversed(list(combinations(names, 2)))
        if _is_misspelt(name, rarer, places[name].isdisjoint(places[rarer]), 10 * counts[rarer] <= counts[name])
    }


def _named_by_part(classes: Sequence[str]) -> dict[str, str]:
    """Map `cat_train` and `cat_test` to `cat`. One `toy train` beside a `toy` is no evidence."""
    variants, in_parts = defaultdict(list), Counter[str]()
    for name in classes:
        words = re.split(r"[ _.-]+|(?<=[a-z])(?=[A-Z])", name)
        rest = " ".join(word for word in words if not (part_named(word) or FILLER.fullmatch(word)))
        variants[rest].append(name)
        in_parts.update([rest] if rest and any(map(part_named, words)) else [])
    divided = sorted(rest for rest in in_parts if len(variants[rest]) > 1)
    renames = {name: rest for rest in divided for name in variants[rest] if name != rest}
    return renames if sum(in_parts[rest] for rest in divided) > 1 else {}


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
    is_plural = long in (f"{short}s", f"{short}es", f"{short[:-1]}ies")
    return (len(short) > 2 and is_plural) or (len(short) > 5 and _is_slip(short, long))


def _is_slip(short: str, long: str) -> bool:
    """Whether a letter is added, changed or moved, but not at the start, as in `atypical` and `typical`."""
    same = sum(block.size for block in SequenceMatcher(None, short, long).get_matching_blocks())
    return short[:2] == long[:2] and same >= len(long) - 1


def dropped(images: Images, root: Path, left: Sequence[str]) -> Iterator[Finding]:
    """Doubt a reading that leaves out over a fifth of the files, other than twins of its own. left: their paths."""
    if 4 * len(left) <= len(images):
        return
    kept = set(map(signature, images.paths))
    left = [path for path in left if signature(root / path) not in kept]
    if 4 * len(left) > len(images):
        text = f"{counted(len(left), 'image')} of {len(images) + len(left):,} are left out, such as {left[0]}"
        yield Finding("drops", text, is_grave=True)
