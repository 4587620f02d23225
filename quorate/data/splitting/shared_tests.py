"""Counts a test image once if the data give it to several owners, or if the central test set repeats it.

Only identical files count, because not every worker knows near copies.
"""

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import replace

import numpy as np

from quorate.data.multimaps import lists_by_key
from quorate.data.splitting.owners import Owner, Owners
from quorate.schemas.base import derive
from quorate.schemas.scores.central_test import CENTRAL_TEST


def shared_tests(owners: Owners) -> dict[str, list[str]]:
    """Return the clients that were given each shared test image, by its content. The images need `contents`."""
    given = {
        (content, name)
        for name, owner in owners.clients.items()
        for content, part in zip(owner.images.contents, owner.images.parts, strict=False)
        if part == "test" and owners.has_given_split and not owner.images.is_pinned
    }
    return {content: names for content, names in lists_by_key(sorted(given)).items() if len(names) > 1}


def with_tests_once(owners: Owners, *, independent: bool) -> Owners:
    """Return the owners, of whom only one tests on each shared image. independent: no image affects another."""
    if central := owners.held_out.get(CENTRAL_TEST):
        owners = replace(owners, held_out=owners.held_out | {CENTRAL_TEST: _without_repeats(central)})
    if not (holders := shared_tests(owners)):
        return owners
    testers = _by_hash(holders) if independent else _dealt(holders, owners.clients.values())
    return replace(owners, clients={name: _with_share(owner, testers) for name, owner in owners.clients.items()})


def _without_repeats(owner: Owner) -> Owner:
    first = {owner.images.contents[i]: i for i in reversed(owner.parts.test.tolist())}
    return replace(owner, parts=replace(owner.parts, test=np.array(sorted(first.values()), dtype=np.int64)))


def _by_hash(holders: Mapping[str, list[str]]) -> dict[str, str]:
    return {content: names[derive(0, "tester", content) % len(names)] for content, names in holders.items()}


def _dealt(holders: Mapping[str, list[str]], clients: Collection[Owner]) -> dict[str, str]:
    """The owner of each image. They get equal shares of each class, and the images of a group stay together."""
    units = {
        content: (int(owner.images.labels[i]), (owner.images.groups and owner.images.groups[i]) or content)
        for owner in clients
        for i, content in enumerate(owner.images.contents)
        if content in holders
    }
    shares = Counter[str]()
    of_units: dict[str, str] = {}
    testers = {}
    for content in sorted(holders, key=units.__getitem__):
        unit = units[content][1]
        if of_units.get(unit) not in holders[content]:
            of_units[unit] = min(holders[content], key=shares.__getitem__)
        testers[content] = of_units[unit]
        shares[of_units[unit]] += 1
    return testers


def _with_share(owner: Owner, testers: Mapping[str, str]) -> Owner:
    contents = owner.images.contents
    test = [i for i in owner.parts.test.tolist() if testers.get(contents[i], owner.name) == owner.name]
    return replace(owner, parts=replace(owner.parts, test=np.array(test, dtype=np.int64)))
