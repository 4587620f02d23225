"""What `quorate init` says about the data that it has found."""

import os
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.splitting.owners import Owners
from quorate.data.train_test_split import PARTS
from quorate.discovery.check.trial import Trial
from quorate.discovery.show.origins import MOST_OWNERS, Origins, class_counts
from quorate.infra.terminal.formatting import counted, listed, plain
from quorate.schemas.advice import for_caller

NO_GIVEN_SPLIT = "no split is given: Quorate makes one"


def reading_lines(trial: Trial, findings: Iterable[Finding], root: Path) -> list[str]:
    """Say where each role came from, and then the findings. Paths begin at the current folder, or else at the root."""
    lines = [*_found(trial), *(finding.line(has_options=True) for finding in findings)]
    lines = [plain(for_caller(line).replace(f"{os.getcwd()}{os.sep}", "")) for line in lines]
    return [line.replace(f" {root}{os.sep}", f" {root.name}{os.sep}") for line in lines]


def _found(trial: Trial) -> Iterator[str]:
    images, recipe = trial.images, trial.reading.recipe
    origins = Origins(images, trial.data, replace(recipe, layout=trial.reading.layout))
    line = image_count(images)
    if recipe.file and recipe.target != "caption":
        has_labels = recipe.flags or recipe.main_column(recipe.target)
        line += f", {'labels' if has_labels else 'roles'} from {recipe.file}"
    yield f"{line}, layout {' and '.join(recipe.layout)}" if recipe.layout else line
    if images.classes:
        yield f"{counted(len(images.classes), 'class')}: {class_counts(images)}; from {origins.of_classes}"
        yield from several_labels(images)
    else:
        yield f"captions from {origins.of_classes}"
    are_real = len(trial.owners.clients) > 1 and not trial.has_simulated_owners
    source = f"from {origins.of_owners}" if are_real and origins.of_owners else trial.note
    yield f"{owner_sizes(trial.owners)}; {source}"
    yield from respelled(trial.owners) if are_real else ()
    if trial.owners.held_out:
        yield f"only tested on: {listed(list(trial.owners.held_out))}"
    yield from origins.domains()
    yield origins.groups()
    yield f"split from {origins.of_split}{part_sizes(images, trial.owners)}" if origins.of_split else NO_GIVEN_SPLIT
    yield from origins.joins()


def image_count(images: Images) -> str:
    """Count the images and their groups."""
    groups = f" in {counted(len(set(images.groups) - {''}), 'group')}" if images.groups else ""
    return counted(len(images), "image") + groups


def several_labels(images: Images) -> list[str]:
    """A line on the images with several labels and with none, if there can be such."""
    if images.objective != "multi_label":
        return []
    several = sum(len(own) > 1 for own in images.texts)
    without = images.texts.count(())
    none = "no known one" if images.unknown else "none"
    return [f"an image may have several labels: {several:,} have more than one, and {without:,} have {none}"]


def owner_sizes(owners: Owners) -> str:
    """Count the owners, and the images of each."""
    sizes = [f"{name} ({len(owner.images):,})" for name, owner in owners.clients.items()]
    return f"{counted(len(sizes), 'owner')}: {listed(sizes, MOST_OWNERS)}"


def respelled(owners: Owners) -> list[str]:
    """A line on the owners whose names in the data have letters that a run's names cannot have."""
    names = {name: (owner.images.clients or owner.images.domains)[0] for name, owner in owners.clients.items()}
    pairs = [f"{name} is {own}" for name, own in names.items() if not own.isascii()]
    return [f"owners get names in ASCII: {listed(pairs, MOST_OWNERS)}"] if pairs else []


def part_sizes(images: Images, owners: Owners) -> str:
    """Count the images of each part. Added validation images count after the groups were kept together."""
    sizes = Counter(images.parts)
    if images.is_val_added:
        val = sum(len(owner.parts.val) for owner in owners.clients.values())
        sizes["train"], sizes["val"] = sizes["train"] + sizes["val"] - val, val
    counts = [f"{part} ({sizes[part]:,})" for part in PARTS if sizes[part]]
    given = f"; val is part of the {sizes['train'] + sizes['val']:,} given for training" * images.is_val_added
    return f": {', '.join(counts)}{given}" if counts else ""
