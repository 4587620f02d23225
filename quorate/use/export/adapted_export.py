"""Writes the export of an adapted model. Its card is made from the adapter's facts, because no run has made it."""

from collections.abc import Iterator
from pathlib import Path

from quorate.models import _export
from quorate.orchestrator.storage import _lineage, run_folder
from quorate.reports.as_markdown import code, table, text
from quorate.schemas.adapter import AdapterFacts
from quorate.use.adapting import check, shares
from quorate.use.adapting.adaptation import Adapted
from quorate.use.export import bundle, model_card
from quorate.use.open_model import site_weights

FILES = (
    ("`load.py`", "loads the backbone, attaches the adapter, prints the most likely classes"),
    ("`adapter.safetensors`", "the tensors and their metadata, for Quorate's commands"),
    (
        "`config.json`",
        "classes in the order of the probabilities, backbone, preprocessing, the runs that it descends from",
    ),
    ("`adapter.pt2`", "raw image features to probabilities as a `torch.export` program"),
)
LIMITS = (
    "It is for images like those that it was adapted to. Measure it on others: `quorate evaluate MODEL IMAGES`.",
    "It has no flag for unfamiliar images and promises no error rate, even if the original model did. It gives any "
    "image one of its classes, also a blank one.",
    "Its probabilities are only a rough guide.",
)
PRIVACY = (
    "**The labelled images have no protection in this model.** The new weights are sums of their features, and show "
    "whether a given image was among them, and its label. The metadata also hold a short hash of each image, by which "
    "`quorate evaluate` knows it. Any differential privacy of the run covers only the images of that run. Pass this "
    "folder on only to those who may know that."
)


def write(adapted: Adapted, to: Path) -> None:
    """Write the folder completely or not at all. Raises ConfigError, OSError."""
    parent = adapted.parent
    lineage = _lineage.recorded(str(parent.file.absolute()), run_folder.checked_adapter(parent.file).facts)
    with site_weights(parent.wanted), bundle.new_export(adapted.model, to, lineage) as folder:
        backbone = adapted.model.classifier.features.backbone
        commands = model_card.commands(needs_transformers=_export.needs_transformers(backbone))
        card = "\n\n".join(_card(adapted.model.adapter.facts, commands)) + "\n"
        (folder / "README.md").write_text(card, encoding="utf-8")


def _card(facts: AdapterFacts, commands: str) -> Iterator[str]:
    step = facts.adaptations[-1]
    yield model_card.front_matter(facts)
    yield f"# {facts.run}, adapted"
    yield (
        f"`quorate adapt` has made this model from one of the run `{facts.run}`. The model card of that run says who "
        "trained it, and on what. Its figures do not describe this model."
    )
    if facts.client:
        yield f"It holds the personal model of the owner `{facts.client}`, which no privacy of the run covers."
    steps = [(code(s.parent), f"`{s.parent_sha256}`", f"{s.images:,}") for s in facts.adaptations]
    yield table(("original model", "SHA-256 of its tensors", "labelled images"), steps)
    yield from ("## Use", commands, table(("file", "content"), FILES), model_card.TRUST_THE_PROGRAM)
    yield "## Classes"
    kinds = {"Classes": facts.classes, "New": step.new_classes, "Without new images": step.unlabelled}
    yield from (f"{kind}: {', '.join(map(text, names))}." for kind, names in kinds.items() if names)
    yield "## Accuracy"
    if step.check:
        yield check.title(step.check)
        yield table(("model", *check.heading(step.check)), check.rows(step.check))
    yield text(" ".join([*check.verdict(step), shares.assumption(step)]))
    yield from ("## Limits of this model", "\n".join(f"- {limit}" for limit in LIMITS))
    yield from ("## Privacy", PRIVACY)
