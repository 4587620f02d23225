"""Lets Quorate use the `backbone/` of an export on a machine that lacks the weights of the run.

The copy has other bytes than the run's weights, and so another fingerprint. The export records both.
"""

from pathlib import Path

from quorate.infra.disk import files
from quorate.infra.plugins import load
from quorate.learning.inference.adapter_file import Adapter
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.base import Choice, Frozen, Sha256
from quorate.schemas.experiment import PUBLISHED_BACKBONES

FOLDER, RECORD = "backbone", "backbone/fingerprints"
"""The record has no ending, because every JSON or text file in the folder may belong to the tokenizer."""
LARGEST = 1024
KEPT_PARAMS = ("precision", "fit", "size", "reduced_decoding", "inspect_tower")
"""The parameters of a backbone that say how it is used, and not where its weights are."""


class Fingerprints(Frozen):
    """Of the backbone in the run, and of its copy in the export."""

    in_run: Sha256
    in_export: Sha256


def record(facts: AdapterFacts, export: Path) -> None:
    """Add the fingerprints to an export that has its `backbone/`. Raises ConfigError, OSError."""
    if facts.backbone.name in PUBLISHED_BACKBONES:  # Quorate brings the others with it
        copy = load("quorate.models", _choice(facts, export)).fingerprint
        both = Fingerprints(in_run=facts.backbone_fingerprint, in_export=copy)
        (export / RECORD).write_text(both.model_dump_json() + "\n", encoding="utf-8")


def on_copy(adapter: Adapter, folder: Path) -> Adapter | None:
    """The adapter on the copy of its backbone; None if its folder is not part of an export with one."""
    folder = folder.resolve()
    for export in (folder, *folder.parents[:2]):  # also for visitors/ and clients/OWNER/
        try:
            both = Fingerprints.model_validate_json(files.read_whole(export / RECORD, LARGEST))
        except OSError, ValueError:
            continue
        if both.in_run == adapter.facts.backbone_fingerprint:
            return adapter.with_facts(backbone=_choice(adapter.facts, export), backbone_fingerprint=both.in_export)
    return None


def _choice(facts: AdapterFacts, export: Path) -> Choice:
    kept = {name: value for name, value in facts.backbone.params.items() if name in KEPT_PARAMS}
    return Choice(name=facts.backbone.name, params=kept | {"weights": str((export / FOLDER).absolute())})
