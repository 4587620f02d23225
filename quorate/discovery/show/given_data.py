"""Proposes an experiment for data whose roles are all given, as those of `quorate.train` are. It guesses nothing."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from quorate.data._opened_once import remembering_files
from quorate.data.class_names import name_findings
from quorate.data.findings import Finding
from quorate.data.images import Images, without_garbage_collection
from quorate.data.reading.part_names import part_named
from quorate.data.splitting.owners import Owners, owners_of, read_images
from quorate.discovery.check.close_pairs import closest_pairs
from quorate.discovery.check.data_warnings import data_findings
from quorate.discovery.check.doubts import doubts_of
from quorate.discovery.check.group_advice import SAME_SHAPES, SEVERAL
from quorate.discovery.check.leak_checks import FLATTERS, identical_files, identical_tests, shared_groups
from quorate.discovery.options import GIVE_GROUPS, NO_SPLIT, asking
from quorate.discovery.show import summary
from quorate.discovery.show.central_test import described_test
from quorate.discovery.show.new_experiment import Proposal, Read, Training, experiment_for
from quorate.discovery.show.origins import class_counts, group_count
from quorate.discovery.twins import Twins
from quorate.infra.terminal.formatting import counted, path_text, plain
from quorate.schemas.advice import for_caller
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data
from quorate.schemas.from_events.short_names import shortened
from quorate.schemas.objective import FEWEST_CLASSES


@asking()
@remembering_files()
@without_garbage_collection()
def propose_given(data: Data, test: Data | None, name: str, cache: Path, training: Training) -> Proposal:
    """Return an experiment for data that name their owners, with absolute paths. Raises DataError, ConfigError."""
    images = read_images(data, cache)
    if len(images.classes) < FEWEST_CLASSES[images.objective]:
        raise DataError(f"the datasets have a single class, {images.classes[0]!r}: a classifier needs two")
    read = Read(data, images, owners_of(images, data, seed=0), "as the data name them")
    central = described_test(test, read_images(test, cache), images) if test else None
    proposal = experiment_for(read, central, name, cache, training)
    findings = sorted(_findings(read, training), key=lambda finding: finding.level == "warning")
    lines = [*_contents(images, read.owners), *(finding.line(has_options=True) for finding in findings)]
    found = shortened([plain(for_caller(line)) for line in lines], read.owners.short_names(data))
    return replace(proposal, found=tuple(found))


def _contents(images: Images, owners: Owners) -> Iterator[str]:
    yield summary.image_count(images)
    if images.classes:
        yield f"{counted(len(images.classes), 'class')}: {class_counts(images)}"
        yield from summary.several_labels(images)
    else:
        yield "the images have captions"
    yield summary.owner_sizes(owners)
    yield from summary.respelled(owners) if len(owners.clients) > 1 else ()
    yield group_count(images)
    yield "split" + summary.part_sizes(images, owners) if images.parts else summary.NO_GIVEN_SPLIT


def _findings(read: Read, training: Training) -> Iterator[Finding]:
    images = read.images
    owners = read.owners
    tested = training.split(read.data, images, owners)
    twins = Twins(images.paths)
    doubts = doubts_of(images, tested, twins)
    yield from (*images.findings, *data_findings(images, tested), *doubts)
    yield from (*shared_groups(list(owners.clients.values())), *name_findings(images.classes), *_named_test(images))
    if not any(doubt.kind == "copies" and doubt.is_grave for doubt in doubts):
        yield from identical_files(images, twins)
    yield from (*identical_tests(owners, images, twins), *_alike_images(images))


def _named_test(images: Images) -> Iterator[Finding]:
    """Warn of a class or an owner that is called like a test set."""
    for name in (own for own in images.classes if part_named(own) == "test"):
        cure = "if so, leave out its items, or give them their classes"
        yield Finding("part as class", f"the class {name!r} may be a part of a split", cure)
    for name in (own for own in sorted(set(images.clients)) if part_named(own) == "test"):
        yield Finding("test folder", f"the items of the owner {name} are trained on too", "pass them as `test`")


def _alike_images(images: Images) -> Iterator[Finding]:
    """Warn if the closest pairs show that the images are not independent."""
    pairs = closest_pairs(images)
    if pairs and (search := pairs[0].search).sign:
        example = " and ".join(path_text(images.paths[place]) for place in search.evidence[0])
        text = f"many images look alike, such as {example}; if such images show one scene or patient, {FLATTERS}"
        yield Finding(search.sign, text, GIVE_GROUPS)
    elif (count := sum(pair.likeness >= SAME_SHAPES for pair in pairs)) >= SEVERAL:
        cure = NO_SPLIT if images.parts else GIVE_GROUPS
        yield Finding("same shapes", f"{count} pairs of images have the same shapes", f"if they are copies, {cure}")
