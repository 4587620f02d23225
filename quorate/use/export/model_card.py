"""Writes the README.md of an export: the document of its run, and what a user of these files needs to know.

It is made from the folder of the run, so it holds nothing that the owners did not report or the user did not attach.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from importlib.metadata import version
from typing import Any

from quorate import __version__
from quorate.infra.plugins import plugin_class
from quorate.infra.terminal.formatting import percent, size
from quorate.orchestrator.outcome import summary
from quorate.orchestrator.storage import personal_models
from quorate.orchestrator.storage._lineage import ancestors
from quorate.reports import as_markdown, run_document
from quorate.reports.as_markdown import code, table, text
from quorate.reports.attachments import NOTHING, Attached, ScoredModel
from quorate.reports.document import Document, Markdown, Room
from quorate.reports.exported import Exported
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.events import ContinuedEvent, StartedEvent, first
from quorate.schemas.experiment import IMAGE_MODEL, Fit
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.short_names import short_names_in, shortened
from quorate.schemas.migrations import exposures as stored_exposures
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.use.description import Description

PERSONAL_INCLUDED = (
    "`clients/` holds the owners' personal models. The accuracies are theirs. Others use the shared model."
)
PERSONAL_MISSING = "The owners' personal models are not included: their private state is not in this store."
PERSONAL_AT_SITE = "The personal models of this site are not included: `--owner` exports one."

VISITORS_FILES = "the model for new owners without labels: the same files, but no flags, card or backbone of its own"
PERSONAL_FILES = (
    "the personal models of {} owners, each with its own `load.py`, adapter and config; for a card or ONNX, export one "
    "with `--owner`"
)

_PERSONAL = "This personal model has {} of {} on its owner's test images, and a model of the owner's images alone {}."

LIBRARIES = ("torch", "open_clip_torch")

TEXTS_USAGE = " --text TEXT --text TEXT..."

VECTORS = (
    "`embed_images(files)` and `embed_texts(texts)` return vectors whose dot products are the scores of a search; an "
    "image's vector is its embedding divided by `logit_scale` of `config.json`"
)
TEXT_SIDE = "unit text `features` of the CLIP to `embeddings`; compare images only with these"

TRUST_THE_PROGRAM = "torch may unpickle parts of `adapter.pt2`, so load it only if you trust its source."

FITS = {
    "crop": "The model sees only the middle square of an image (`resize_mode: shortest` in `config.json`).",
    "pad": "The model sees the whole image, padded to a square with black (`resize_mode: longest` in `config.json`).",
    "squash": "The model sees the whole image, squashed to a square (`resize_mode: squash` in `config.json`).",
}

REDUCED = (
    "Large JPEG files were decoded at a reduced size in training, and `decoding/` does the same. Images that are "
    "decoded in full get slightly different probabilities."
)

DECODING_NEEDS = "needs Pillow and numpy, for DICOM also pydicom and imagecodecs, and for HEIC pillow-heif"

PROGRAM = {
    True: "raw image features to {} as a `torch.export` program",
    False: "preprocessed images to {} as a `torch.export` program, image tower included",
}
"""What `adapter.pt2` is, by whether the method learns from features."""
ENCODER = {
    True: "computes the features of an image exactly as in training",
    False: "computes the features of an image with any CLIP; `adapter.pt2` does not need it",
}
OTHER_BACKBONES = {
    True: "The adapter does not work with the features of any other backbone.",
    False: "The adapter works with the image tower of this backbone and fits no other.",
}

INNER_BLOCKS = " It also reads inner blocks of the image tower, which learn the owners' cameras too."
FOR_OWNERS = (
    "**This model is for the owners that trained it.**{inner_blocks} A new owner should label a few images and run "
    "`quorate adapt`. Without labels it can use the model for visitors (`--variant visitors`)."
)
FOR_ALL = (
    "**In this run, the model for visitors is the main model,** without calibration or flags. A new owner may get a "
    "far lower accuracy, and should label a few images and run `quorate adapt`."
)
FOR_VISITORS = (
    "**This model is for new owners without labels.**{embedding}{zero_shot} The figures below for owners that trained "
    "are those of the main model, unless they name this one. With a few labels, adapt that one."
)

INHERITED = (
    "The training started from the model of an earlier run. So this model also holds what was learned from the images "
    "of the owners below, even if they have left since. The latest run is listed first."
)
UNKNOWN = "The run whose owners are not on record may itself have started from another one."
AT_SITE = "The coordinator's export names its owners, and any runs before it."

ROOM = Room(rows=50, has_gains=False)


@dataclass(frozen=True)
class CardData:
    """What a card is made from. tag: model and tag of a published backbone in open_clip. bytes: of the tensors.

    is_personal: whether clients may have personal models. clients: those whose personal models are in the export.
    is_cached: whether the method learns from features and needs no images.
    onnx_difference: between onnxruntime and torch, if the export has an ONNX model. fit: the one in force.
    is_for_visitors: whether this is the model that a run has for new owners, beside its main one.
    onnx_flags: the further outputs of the ONNX model. needs_transformers: for the text tower.
    description: which model this is and its score, if its run has several.
    tuned_files, in_other_libraries: the rows and the paragraphs for a tuned tower in the formats of other libraries.
    has_text_side: whether the model also maps the features of texts.
    has_own_temperature: whether it is a personal model that its owner has calibrated.
    attached: the later results of the run. model: which of the run's models these must have scored to lead.
    """

    facts: AdapterFacts
    report: Report
    events: Sequence[Event]
    tag: tuple[str, str] | None
    bytes: int
    is_personal: bool = False
    clients: Sequence[str] = ()
    is_cached: bool = True
    onnx_difference: float | None = None
    fit: Fit | None = None
    is_for_visitors: bool = False
    onnx_flags: Sequence[str] = ()
    needs_transformers: bool = False
    description: Description | None = None
    tuned_files: Sequence[tuple[str, str]] = ()
    in_other_libraries: Sequence[str] = ()
    has_text_side: bool = False
    has_own_temperature: bool = False
    attached: Attached = NOTHING
    model: ScoredModel | None = None

    @property
    def site(self) -> str:
        """The site whose own copy of the result this is; empty for the coordinator's."""
        return first(self.events, StartedEvent).site

    @property
    def personal_note(self) -> str:
        """A sentence on personal models; empty if the method has none."""
        if not self.is_personal:
            return ""
        return PERSONAL_INCLUDED if self.clients else PERSONAL_AT_SITE if self.site else PERSONAL_MISSING


def write(card: CardData) -> str:
    """The card as Markdown with the header of a model card."""
    facts, report, events = shortened((card.facts, card.report, card.events), short_names_in(card.events))
    card = replace(card, facts=facts, report=report, events=events)
    evaluations = Evaluations(card.events)
    document = _document(card)
    held_out = (evaluations.held_out - {CENTRAL_TEST}) & evaluations.known_at(facts.version).keys()
    urgent = [section for section in document.sections if section.role in ("lead", "worry")]
    paragraphs = [
        *_head(card),
        *as_markdown.first_screen(document),
        *as_markdown.sections(urgent),
        *_use(card, has_held_out=bool(held_out)),
        *card.in_other_libraries,
        *earlier_runs(card.events),
        *as_markdown.sections(document.sections[len(urgent) :]),
    ]
    return "\n\n".join(paragraphs) + "\n"


def _document(card: CardData) -> Document:
    """That of the exported version. Most warnings of the run are left out, because they may name local files."""
    report = summary.at_version(card.report, card.events, card.facts.version)
    changes = {"warnings": tuple(stored_exposures.grave(report.warnings)), "early": report.early or card.facts.early}
    report = report.model_copy(update=changes)
    return run_document.of_run(report, card.events, ROOM, card.attached, exported(card))


def exported(card: CardData) -> Exported:
    """What the export adds to the document of its run."""
    method = plugin_class("quorate.learning.methods", card.facts.method.name)
    sources = [*_source(method)]
    if chosen := card.facts.method.params.get("adapter"):
        name = chosen if isinstance(chosen, str) else chosen["name"]
        sources += _source(plugin_class("quorate.learning.adapters", name))
    return Exported(card.facts, card.model, card.has_own_temperature, sources, method.sends)


def front_matter(facts: AdapterFacts, pipeline: str = "image-classification") -> str:
    """What the Hugging Face hub reads of a card."""
    if facts.backbone.name == IMAGE_MODEL:
        return f"---\npipeline_tag: {pipeline}\ntags: [federated-learning]\n---"
    return f"---\nlibrary_name: open_clip\npipeline_tag: {pipeline}\ntags: [clip, federated-learning]\n---"


def _head(card: CardData) -> Iterator[str]:
    facts = card.facts
    pipeline = "image-classification" if facts.classes else "zero-shot-image-classification"
    yield front_matter(facts, pipeline)
    yield f"# {facts.run}: {text(facts.method.name)} on {text(_backbone(card))}"
    yield from _which(card)
    if facts.group:
        yield "In the figures below, each owner used its own variant, which may be another one."
    if facts.client in personal_models.references(card.events, facts.version):
        yield from _against_alone(card)
        yield "The figures below are those of the joint model, before the owner adapted it."


def _which(card: CardData) -> Iterator[str]:
    """Which of the run's models this is, with its score unless the result below is about it."""
    if which := card.description:
        is_joint = which.is_scored and not (card.facts.client or card.facts.group or card.is_for_visitors)
        is_in_result = is_joint or (card.model and card.attached.leading(card.model))
        yield f"This is {text(which.model)}{'' if is_in_result else f'; {text(which.score)}'}."


def _against_alone(card: CardData) -> Iterator[str]:
    """The score of an exported model of `evaluate.personal`."""
    report = summary.at_version(card.report, card.events, card.facts.version)
    owner = card.facts.client or ""
    if report.ranking:
        if report.ranking.personal and (auc := report.ranking.personal.owners.get(owner)):
            yield _PERSONAL.format("a mean AUC", percent(auc.after), percent(auc.before))
    elif report.benefit and (own := report.benefit.clients.get(owner)):
        measure = "a balanced accuracy" if report.benefit.balanced else "an accuracy"
        yield _PERSONAL.format(measure, percent(own.personal), percent(own.alone))


def for_whom(facts: AdapterFacts, *, is_for_visitors: bool, has_held_out: bool = False) -> list[str]:
    """The paragraph on whom the model is for. None if the run has a single model for everybody."""
    held_out = " The figures for held-out owners below are those of the model for visitors." if has_held_out else ""
    if facts.visitors_get and not facts.client:
        return [FOR_ALL]
    if is_for_visitors:
        embedding = "" if facts.inner_blocks else " It reads only the embedding."
        zero_shot = (
            f" Zero-shot has a share of {facts.zero_shot_share:g} in its logits." if facts.zero_shot_share else ""
        )
        return [FOR_VISITORS.format(embedding=embedding, zero_shot=zero_shot) + held_out]
    if (facts.inner_blocks and facts.classes and not facts.standardised) or facts.has_visitors:
        return [FOR_OWNERS.format(inner_blocks=INNER_BLOCKS if facts.inner_blocks else "") + held_out]
    return []


def commands(usage: str = "", *, needs_transformers: bool = False) -> str:
    """The block that installs the libraries and classifies images."""
    libraries = (*LIBRARIES, "transformers") if needs_transformers else LIBRARIES
    requirements = " ".join(f"{name}=={version(name).partition('+')[0]}" for name in libraries)  # without `+cpu`
    return f"```sh\npip install {requirements}\npython load.py IMAGE_OR_FOLDER...{usage}\n```"


def onnx_content(facts: AdapterFacts, flags: Sequence[str], difference: float) -> str:
    """What the table of files says of model.onnx."""
    outputs = ", ".join(f"`{name}`" for name in ("probabilities" if facts.classes else "embeddings", *flags))
    checked = f"on drawn test pictures onnxruntime differs from torch by {difference:.1g} at most"
    return f"preprocessed `images` to {outputs}, image tower included; {checked}"


def _use(card: CardData, *, has_held_out: bool) -> list[str]:
    output, usage = ("probabilities", "") if card.facts.classes else ("embeddings", TEXTS_USAGE)
    classes = "classes in the order of the probabilities, prompts, " if card.facts.classes else ""
    rows = [
        (
            "`load.py`",
            f"loads the backbone, attaches the adapter, prints the most likely {'classes' if classes else 'texts'}",
        ),
        ("`adapter.pt2`", PROGRAM[card.is_cached].format(output)),
        ("`adapter.safetensors`", "the tensors and their metadata, for `quorate predict`"),
        ("`config.json`", f"{classes}method, backbone, preprocessing"),
        ("`decoding/`", f"reads images exactly as in training; {DECODING_NEEDS}"),
        ("`encoder.py`", ENCODER[card.is_cached]),
        *([] if card.facts.classes else [("`vectors.py`", VECTORS)]),
        *([("`text_side.*`", TEXT_SIDE)] if card.has_text_side else []),
        *card.tuned_files,
    ]
    if (doubt := card.facts.doubt) and (doubt.unfamiliar_from is not None or doubt.error_rate):
        rows.append(("`flags.pt2`", "the input and the output of `adapter.pt2` to the model's flags, by name"))
    if card.facts.has_visitors:
        rows.append(("`visitors/`", VISITORS_FILES))
    if card.onnx_difference is not None:
        rows.append(("`model.onnx`", onnx_content(card.facts, card.onnx_flags, card.onnx_difference)))
    is_clip = card.facts.backbone.name != IMAGE_MODEL
    if card.tag is None:
        state = "untuned" if card.tuned_files else "frozen"
        content = "CLIP, in open_clip's `local-dir:` layout" if is_clip else "image model, as its library saves it"
        rows.append(("`backbone/`", f"the {state} {content}"))
    if card.clients:
        rows.append(("`clients/OWNER/`", PERSONAL_FILES.format(len(card.clients))))
    kind = "a CLIP with a tuned image tower" if card.tuned_files else "an adapter for a frozen backbone"
    names = [
        f"Classes: {', '.join(map(text, card.facts.classes))}.",
        *([f"Prompts: {', '.join(map(code, card.facts.prompts))}."] if is_clip else []),
    ]
    return [
        "## Use",
        f"This is {kind}, with {size(card.bytes)} of tensors.",
        *for_whom(card.facts, is_for_visitors=card.is_for_visitors, has_held_out=has_held_out),
        commands(usage, needs_transformers=card.needs_transformers),
        table(("file", "content"), rows),
        *(names if card.facts.classes else ["No caption is part of this export."]),
        *([FITS[card.fit]] if card.fit else []),
        *([REDUCED] if card.facts.backbone.params.get("reduced_decoding") else []),
        *filter(None, [card.personal_note]),
        f"Quorate {__version__} made this export. Another version of torch may not load it. {TRUST_THE_PROGRAM}",
        f"Backbone: {text(_backbone(card))}, fingerprint `{card.facts.backbone_fingerprint}`. "
        f"{OTHER_BACKBONES[card.is_cached]}",
    ]


def earlier_runs(events: Sequence[Event]) -> list[str]:
    """The section that names every run and owner that the model descends from. Empty if it started from zero-shot."""
    earlier = ancestors(events)
    if not earlier:
        return []
    rows = [
        (text(a.run), "–" if a.version is None else a.version, text(", ".join(a.owners or ["not on record"])))
        for a in earlier
    ]
    gap = AT_SITE if first(events, StartedEvent).site else UNKNOWN
    notes = [gap] if earlier[-1].owners is None else []
    changes = first(events, ContinuedEvent).class_changes
    notes += [text(f"{sentence[0].upper()}{sentence[1:]}.") for sentence in changes.sentences()]
    return ["## Earlier runs", INHERITED, table(("run", "version", "owners"), rows), *notes]


def _source(plugin: type[Any]) -> Iterator[str]:
    """Only methods must name a paper and their deviations; an adapter may lack either."""
    if paper := getattr(plugin, "paper", ""):
        differs = " Quorate differs from it, as its documentation says." if getattr(plugin, "deviations", ()) else ""
        yield Markdown(f"Source: {paper}.{differs}")


def _backbone(card: CardData) -> str:
    backbone = card.facts.backbone
    return " / ".join(card.tag) if card.tag else str(backbone.params.get("repo") or backbone.name)
