"""What the user needs to confirm a reading: the sentences, the fields, the closest pairs, and what was left out."""

import os
from functools import cached_property
from itertools import filterfalse
from pathlib import Path

from quorate.data.findings import Finding
from quorate.discovery.check.all_findings import all_findings
from quorate.discovery.check.close_pairs import closest_pairs
from quorate.discovery.decision import Decision
from quorate.discovery.show.field_list import Row, folders_of, list_of, rows_of
from quorate.discovery.show.summary import reading_lines
from quorate.schemas.advice import for_caller
from quorate.schemas.alike_images import Pair
from quorate.schemas.from_events.short_names import shortened


class Confirmation:
    """The terminal shows `found`, and the page of `quorate init` shows all."""

    def __init__(self, decision: Decision) -> None:
        self.trial = decision.trial
        self.files = decision.files

    @cached_property
    def pairs(self) -> list[Pair]:
        """The most alike images that could be on both sides of the split."""
        return closest_pairs(self.trial.images)

    @cached_property
    def findings(self) -> list[Finding]:
        """The notes and the warnings."""
        return all_findings(self.trial, self.files, self.pairs)

    @cached_property
    def rows(self) -> list[Row]:
        """The fields with their roles."""
        return rows_of(self.files, self.trial)

    @cached_property
    def lines(self) -> tuple[str, ...]:
        """Where each role came from, what was left out, and the warnings."""
        lines = reading_lines(self.trial, self.findings, self.files.tree.root)
        short = shortened(lines, self.trial.owners.short_names(self.trial.data))
        return (*short, *map(for_caller, folders_of(self.files, self.trial)))

    @property
    def found(self) -> tuple[str, ...]:
        """These lines, and the list of the fields if one of them might settle a doubt."""
        is_in_doubt = self.trial.doubts or any(finding.role for finding in self.findings)
        return self.with_fields if is_in_doubt and len(self.rows) > 1 else self.lines

    @property
    def with_fields(self) -> tuple[str, ...]:
        """These lines, and the list of the fields."""
        fields = list_of(self.rows, self.files) if self.rows else ["there are no fields to list"]
        return (*self.lines, *map(for_caller, fields))

    def left_out(self) -> dict[str, list[Path]]:
        """The files that give no image, by the reason."""
        tree, images = self.files.tree, self.trial.images
        known, root = set(map(os.fspath, (*images.paths, *images.skipped))), os.path.join(tree.root, "")
        unread = [path for path in tree.images if root + path.replace("/", os.sep) not in known]
        label = "class" if images.classes else "caption"
        paths = {
            "taken for masks": self.files.masked,
            "excluded": tree.excluded,
            f"without a {label}, or outside the layout": [] if self.files.is_huggingface else unread,
            "not images": tree.others,
        }
        skipped = {
            "unreadable": list(filter(os.path.lexists, images.skipped)),
            "listed, but missing": list(filterfalse(os.path.lexists, images.skipped)),
        }
        return skipped | {why: [tree.root / p for p in own] for why, own in paths.items()}
