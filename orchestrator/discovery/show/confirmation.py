"""What the user needs to confirm a reading: the sentences, the fields, the closest pairs, and what was left out."""

import os
from collections.abc import Iterator
from functools import cached_property
from itertools import filterfalse
from pathlib import Path

from quorate.orchestrator.discovery.check.close_pairs import closest_pairs, pairs_warning
from quorate.orchestrator.discovery.check.group_advice import group_advice
from quorate.orchestrator.discovery.decision import Decision
from quorate.orchestrator.discovery.show.field_list import Row, folders_of, list_of, rows_of
from quorate.orchestrator.discovery.show.summary import reading_lines
from quorate.schemas.alike_images import Pair
from quorate.schemas.short_names import shortened
from quorate.workers.data.reading.neighbours import NeighbourRule

SAME_SHAPES, SEVERAL = 0.9995, 3
"""If so many pairs have this likeness, the terminal points to them."""


class Confirmation:
    """The terminal shows `found`, and the page of `quorate init` shows all."""

    def __init__(self, decision: Decision) -> None:
        self.trial, self._decision, self.files = decision.trial, decision, decision.files

    @cached_property
    def pairs(self) -> list[Pair]:
        """The most alike images that could be on both sides of the split."""
        return closest_pairs(self.trial.images)

    @cached_property
    def rows(self) -> list[Row]:
        """The fields with their roles."""
        return rows_of(self.files, self.trial)

    @cached_property
    def lines(self) -> tuple[str, ...]:
        """Where each role came from, what was left out, and the warnings."""
        lines = reading_lines(self._decision, self._alike_images())
        return (*shortened(lines, self.trial.owners.short_names(self.trial.data)), *folders_of(self.files, self.trial))

    @property
    def found(self) -> tuple[str, ...]:
        """These lines, and the list of the fields if one of them might settle a doubt."""
        is_in_doubt = self.trial.doubts or any("--role" in line for line in self.lines)
        return self.with_fields if is_in_doubt and len(self.rows) > 1 else self.lines

    @property
    def with_fields(self) -> tuple[str, ...]:
        """These lines, and the list of the fields."""
        return (*self.lines, *(list_of(self.rows, self.files) if self.rows else ["there are no fields to list"]))

    def left_out(self) -> dict[str, list[Path]]:
        """The files that give no image, by the reason."""
        tree, images = self.files.tree, self.trial.images
        known, root = set(map(os.fspath, (*images.paths, *images.skipped))), os.path.join(tree.root, "")
        unread = [path for path in tree.images if root + path.replace("/", os.sep) not in known]
        paths = {
            "taken for masks": self.files.masked,
            "excluded": tree.excluded,
            "without a class, or outside the layout": [] if self.files.is_huggingface else unread,
            "not images": tree.others,
        }
        skipped = {
            "unreadable": list(filter(os.path.lexists, images.skipped)),
            "listed, but missing": list(filterfalse(os.path.lexists, images.skipped)),
        }
        return skipped | {why: [tree.root / p for p in own] for why, own in paths.items()}

    def _alike_images(self) -> Iterator[str]:
        """A warning if the pairs show that images are not independent, with the option that may cure it."""
        if not (warning := pairs_warning(self.pairs)):
            if (count := sum(pair.likeness >= SAME_SHAPES for pair in self.pairs)) >= SEVERAL:
                cure = "let Quorate make the split with --role split=" if self.trial.images.parts else "name groups"
                yield f"{count} of the closest pairs on the page have the same shapes (if they are copies, {cure})"
            return
        if any(isinstance(rule, NeighbourRule) for rule in self.trial.reading.recipe.groups):
            yield f"{warning} (a group may end within a burst; larger groups cut fewer of them)"
        else:
            yield f"{warning} ({group_advice(self.pairs[0].search.evidence, self.trial.images, self.files)})"
