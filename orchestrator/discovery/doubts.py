"""The check of a reading: signs in its result that the files were not read as their owner meant them."""

import filecmp
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from difflib import SequenceMatcher
from itertools import combinations
from pathlib import Path
from typing import Literal

from quorate.orchestrator.discovery.numbering import is_numbering
from quorate.orchestrator.discovery.pictures import look_of
from quorate.orchestrator.formatting import counted, listed
from quorate.workers.data._dicom_files import tags_of
from quorate.workers.data._opened_once import remembered, remembering_files
from quorate.workers.data.images import Images
from quorate.workers.data.owners import Owners
from quorate.workers.data.part_names import part_named

Kind = Literal[
    "drops", "copies", "storage", "stray", "gives away", "untested", "measurements", "rare", "spelling", "numbering"
]
Role = Literal["classes", "owners"]

STORAGE = {
    "the folds of a cross-validation": re.compile(r"(.*[ _-])?(k?fold|split|cv)[ _-]?\d+|\d+[ _-]?fold", re.I),
    "series of a scan": re.compile(r"(se|ser|series)[ _-]?\d+", re.I),
    "versions of the same pictures": re.compile(
        r"((images?|data(set)?)[ _-])?(orig(inals?)?|raw|aug(mented|mentations?)?|rotated|flipped|mirrored|resized"
        r"|cropped|segmented|(pre)?processed|enhanced|colou?r|gr[ae]y(scale)?)([ _-]?(images?|data(set)?))*",
        re.I,
    ),
}
"""Names that say how images are stored, and neither what they show nor whose they are."""

ENOUGH = 20
"""Fewer images are a trial, and no evidence of a wrong reading."""

SAMPLE, MOSTLY, SAME_PICTURE = 24, 0.8, 0.97
"""Groups that are opened, the share that makes a rule, and the correlation of two versions of one picture."""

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

    is_grave: the reading should not be used without asking, if there is another one. strays: classes that a better
    reading may lack.
    """

    kind: Kind
    text: str
    role: Role = "classes"
    is_grave: bool = True
    renames: Mapping[str, str] = field(default_factory=dict)
    strays: Collection[str] = ()


@remembering_files()
def doubts_of(images: Images, owners: Owners) -> list[Doubt]:
    """The doubts about these images and their owners. Opens a few pictures."""
    found, names = list[Doubt](), images.clients or images.domains
    labels = [images.classes[i] for i in images.labels.tolist()] if images.objective == "single_label" else []
    if labels:
        found += [*_too_many_classes(Counter(labels)), *_storage(images, labels, "classes")]
        found += [*_spelled_twice(images, labels), *_named_by_part(images.classes)]
    if len(set(names) - set(images.splits)) > 1:
        found += [*_storage(images, names, "owners"), *(_by_owner(names, labels) if labels else ())]
        if labels and is_numbering(images.paths, names, labels):
            text = f"the classes {listed(images.classes, 3)} look like numbers that begin anew at each owner"
            found.append(Doubt("numbering", f"{text}: their pictures are alike only within one owner", "owners"))
    if not any(len(owner.parts.tested) for owner in (owners.clients | owners.held_out).values()):
        text = "no image is left for the test (a class needs several images, and several groups if there are any)"
        found.append(Doubt("untested", text, is_grave=len(images) >= ENOUGH))
    return found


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


def _storage(images: Images, names: Sequence[str], role: Role) -> Iterator[Doubt]:
    """Classes or owners that only are a way to store the images. names: one for each image."""
    distinct = sorted(set(names))
    if len(distinct) < 2:
        return
    who = f"the {role} {listed(distinct, 4)}"
    meaning = next((text for text, pattern in STORAGE.items() if all(map(pattern.fullmatch, distinct))), None)
    if len(images) >= ENOUGH and _hold_same_files(images.paths, names):
        yield Doubt("copies", f"{who} hold the same files", role)
    elif meaning:
        yield Doubt("storage", f"{who} look like {meaning}", role)
    elif _are_series(images.paths, names):
        yield Doubt("storage", f"{who} are series of the same DICOM studies", role)
    elif len(images) >= ENOUGH and images.groups and _hold_same_pictures(images, names):
        yield Doubt("storage", f"{who} hold versions of the same pictures", role)


def _hold_same_files(paths: Sequence[Path], names: Sequence[str]) -> bool:
    """Whether most files have a twin under another name. Only files of the same size and middle are compared."""
    alike = defaultdict(list)
    for i, path in enumerate(paths):
        alike[_signature(path)].append(i)

    def has_twin(i: int) -> bool:
        other = next((j for j in alike[_signature(paths[i])] if names[j] != names[i]), None)
        with suppress(OSError):
            return other is not None and filecmp.cmp(paths[i], paths[other], shallow=False)
        return False

    sample = range(0, len(paths), len(paths) // (4 * SAMPLE) + 1)
    return 2 * sum(map(has_twin, sample)) > len(sample)


@remembered
def _signature(path: Path) -> int:
    with suppress(OSError), path.open("rb") as file:
        size = file.seek(0, 2)
        file.seek(size // 2)
        return hash((size, file.read(512)))
    return hash(path)


def _are_series(paths: Sequence[Path], names: Sequence[str]) -> bool:
    """Whether most DICOM studies have several of the names, but no series has."""
    studies, series = defaultdict(set), defaultdict(set)
    for tags, name in zip(map(tags_of, paths), names, strict=True):
        if tags and tags.study and tags.series:
            studies[tags.study].add(name)
            series[tags.series].add(name)
    divided = sum(len(own) > 1 for own in studies.values())
    return len(studies) > 1 and divided >= MOSTLY * len(studies) and all(len(own) == 1 for own in series.values())


def _hold_same_pictures(images: Images, names: Sequence[str]) -> bool:
    """Whether most groups show one picture under several names."""
    groups = defaultdict[str, dict[str, Path]](dict)
    for group, name, path in zip(images.groups, names, images.paths, strict=True):
        groups[group].setdefault(name, path)
    sample = list(groups.values())[:: len(groups) // SAMPLE + 1]
    pairs = [list(own.values())[:2] for own in sample if len(own) > 1]
    if len(pairs) < MOSTLY * len(sample) or len(images) > 2 * sum(map(len, groups.values())):
        return False  # the slices of one scan are alike too, but there are many of each class
    looks = [(look_of(one), look_of(other)) for one, other in pairs]
    same = sum(one.correlation(other) >= SAME_PICTURE for one, other in looks if one and other)
    return same >= MOSTLY * len(sample)


def _by_owner(owners: Sequence[str], labels: Sequence[str]) -> Iterator[Doubt]:
    """A single real owner beside a few pictures of other classes, as in a folder of tools; or what owners give away."""
    sizes = Counter(owners)
    ((largest, size),) = sizes.most_common(1)
    strays = set(labels) - {label for owner, label in zip(owners, labels, strict=True) if owner == largest}
    if strays and len(labels) - size <= STRAY * len(labels):
        others = listed(sorted(sizes.keys() - {largest}), 4)
        text = f"the few images in {others} do not seem to belong to those in {largest}"
        yield Doubt("stray", text, "owners", strays=strays)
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
    """Classes such as `cat_train` and `cat_test`. One pair is no evidence: a `toy train` is not just a `toy`."""
    variants, in_parts = defaultdict(list), set()
    for name in classes:
        words = re.split(r"[ _.-]+|(?<=[a-z])(?=[A-Z])", name)
        rest = " ".join(word for word in words if not (part_named(word) or FILLER.fullmatch(word)))
        variants[rest].append(name)
        in_parts |= {rest} if rest and any(map(part_named, words)) else set()
    divided = sorted(rest for rest in in_parts if len(variants[rest]) > 1)
    if len(divided) > 1:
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
    kept = set(map(_signature, images.paths))
    left = [path for path in left if _signature(root / path) not in kept]
    if 4 * len(left) > len(images):
        text = f"{counted(len(left), 'image')} of {len(images) + len(left):,} are left out, such as {left[0]}"
        yield Doubt("drops", text, is_grave=len(left) > len(images))
