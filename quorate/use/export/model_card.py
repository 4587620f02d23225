"""Writes the README.md of an export: a model card with what a user of the adapter needs to know.

It is made from the report and the journal of the run, so it holds nothing that the clients did not report.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from importlib.metadata import version
from typing import Any

from quorate import __version__
from quorate.data.multimaps import lists_by_key
from quorate.infra.plugins import plugin_class
from quorate.infra.terminal.formatting import percent, size
from quorate.orchestrator.outcome import reviews, summary, untested
from quorate.orchestrator.outcome.absences import not_counting
from quorate.orchestrator.outcome.confidence_intervals import _grouped_wilson
from quorate.orchestrator.outcome.owner_intervals import owner_interval
from quorate.orchestrator.storage import personal_models
from quorate.orchestrator.storage._lineage import ancestors
from quorate.reports import _sections
from quorate.reports._tables import Rows
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.events import ContinuedEvent, StartedEvent, first
from quorate.schemas.experiment import Fit
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.short_names import short_names_in, shortened
from quorate.schemas.method_profile import profile_of
from quorate.schemas.objective import ACCURACY
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.scores.class_scores import ranking_scores
from quorate.schemas.scores.ranking import OwnerRanking
from quorate.use.description import Description
from quorate.use.export import _card_limits, _card_privacy
from quorate.use.export._card_privacy import (
    SCORES_KEPT,
)
from quorate.use.export._markdown import code, table, text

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

NO_TEST = "The owners have no test images."

LIBRARIES = ("torch", "open_clip_torch")

TEXTS_USAGE = " --text TEXT --text TEXT..."

VECTORS = (
    "`embed_images(files)` and `embed_texts(texts)` return vectors whose dot products are the scores of a search; an "
    "image's vector is its embedding divided by `logit_scale` of `config.json`"
)
TEXT_SIDE = "unit text `features` of the CLIP to `embeddings`; compare images only with these"

TRUST_THE_PROGRAM = "torch may unpickle parts of `adapter.pt2`, so load it only if you trust its source."

PURPOSE = {
    "single_label": "distinguishes {} classes",
    "multi_label": "gives an image any of {} labels, each with a probability of its own",
    "captions": "matches images with texts",
}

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

ROOM = _sections.Room(rows=50, is_wide=True)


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


@dataclass(frozen=True)
class Score:
    """Numbers of test images of one owner: all, and those classified correctly. grouped_pairs: in one group."""

    images: int
    right: int
    zero_shot: int | None
    grouped_pairs: float = 0.0


def write(card: CardData) -> str:
    """The card as Markdown with the header of a model card."""
    facts, report, events = shortened((card.facts, card.report, card.events), short_names_in(card.events))
    card = replace(card, facts=facts, report=report, events=events)
    evaluations = Evaluations(card.events)
    scores = _scores(evaluations, card.facts.version)
    report = summary.at_version(card.report, card.events, card.facts.version)
    unheard = {absence.name for absence in report.missing if absence.never_counted}
    paragraphs = [
        *_head(card, len(evaluations.clients.keys() - unheard), is_joint=report.scored_with == "joint"),
        *_use(card, has_held_out=bool((evaluations.held_out - {CENTRAL_TEST}) & scores.keys())),
        *card.in_other_libraries,
        *_data(card, evaluations, scores),
        *earlier_runs(card.events),
        *(_auc(card, evaluations, report) if report.ranking else _accuracy(card, evaluations, report, scores)),
        *sections(report),
        *_card_limits.section(
            card.facts,
            evaluations.spec.get("error_rate"),
            is_of_site=bool(card.site),
            by_test=_calibrates_by_test(evaluations),
            has_own_temperature=card.has_own_temperature,
        ),
        *_method(card),
        *_card_privacy.section(card.facts, card.report, first(card.events, StartedEvent), evaluations),
    ]
    return "\n\n".join(paragraphs) + "\n"


def _calibrates_by_test(evaluations: Evaluations) -> bool:
    may_lack_validation = evaluations.spec.get("test_share") or profile_of(evaluations.method).test_share
    return bool(may_lack_validation) and not any(split.get("val") for split in evaluations.clients.values())


def _head(card: CardData, clients: int, *, is_joint: bool) -> list[str]:
    facts, which = card.facts, card.description
    is_of_all = is_joint and not facts.group
    origin = "was trained with Quorate on the images of" if is_of_all else "comes from a run of Quorate with"
    purpose = PURPOSE[facts.objective].format(len(facts.classes))
    pipeline = "image-classification" if facts.classes else "zero-shot-image-classification"
    sites = {*(first(card.events, StartedEvent).experiment.get("sites") or ())}
    sites -= {*facts.early.lacks} if facts.early else set()
    owners = f"{len(sites)} sites" if card.site else f"{clients} owners"
    kind = "A CLIP with a tuned image tower" if card.tuned_files else "An adapter for a frozen CLIP"
    return [
        f"---\nlibrary_name: open_clip\npipeline_tag: {pipeline}\ntags: [clip, federated-learning]\n---",
        f"# {facts.run}: {text(facts.method.name)} on {text(_backbone(card))}",
        f"{kind} that {purpose}. It has {size(card.bytes)} of "
        f"tensors and {origin} {owners}, up to version {facts.version}."
        + (f" All figures are those of the site `{card.site}`, which made this export." if card.site else ""),
        *([f"**This is {text(which.model)};** {text(which.score)}."] if which else []),
        *([f"**Note:** {text(str(facts.early))}."] if facts.early else []),
    ]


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
        ("`load.py`", f"loads CLIP, attaches the adapter, prints the most likely {'classes' if classes else 'texts'}"),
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
    if card.tag is None:
        state = "untuned" if card.tuned_files else "frozen"
        rows.append(("`backbone/`", f"the {state} CLIP, in open_clip's `local-dir:` layout"))
    if card.clients:
        rows.append(("`clients/OWNER/`", PERSONAL_FILES.format(len(card.clients))))
    return [
        "## Use",
        *for_whom(card.facts, is_for_visitors=card.is_for_visitors, has_held_out=has_held_out),
        commands(usage, needs_transformers=card.needs_transformers),
        table(("file", "content"), rows),
        *([FITS[card.fit]] if card.fit else []),
        *([REDUCED] if card.facts.backbone.params.get("reduced_decoding") else []),
        "The export was made with these versions. Another version of torch may not load `adapter.pt2`.",
        TRUST_THE_PROGRAM,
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


def _data(card: CardData, evaluations: Evaluations, scores: Mapping[str, Score]) -> list[str]:
    splits: dict[str, Mapping[str, int]] = {name: {} for name in sorted(evaluations.held_out)}
    splits |= {name: {"test": scores[name].images} for name in splits if name in scores}
    rows = [
        (name, text(_domain(evaluations, name)), *(split.get(part, "–") for part in ("train", "val", "test")))
        for name, split in (evaluations.clients | splits).items()
    ]
    skipped, in_folds = sum(card.report.skipped.values()), evaluations.cross_validated
    classes = [
        f"Classes: {', '.join(map(text, card.facts.classes))}.",
        f"Prompts: {', '.join(map(code, card.facts.prompts))}.",
    ]
    return [
        "## Data",
        *(classes if card.facts.classes else ["The images have captions. None is part of this export."]),
        "The numbers of images are those that the owners reported. Nobody trains on held-out images.",
        table(("owner", "domain", "train", "validation", "test"), rows),
        *([_card_limits.cross_validation(evaluations.clients.values())] if in_folds else []),
        *([f"{skipped} unreadable files were skipped."] if skipped else []),
    ]


def _accuracy(card: CardData, evaluations: Evaluations, report: Report, scores: Mapping[str, Score]) -> list[str]:
    if not scores:
        why = NO_TEST if untested.has_no_test(report) else "The last version was not evaluated."
        return ["## Accuracy", SCORES_KEPT if evaluations.keeps_scores else why]
    if report.retrieval:  # it has a section of its own
        return ["## Test", _tested(card, evaluations, report)]
    domains = lists_by_key((_domain(evaluations, name), score) for name, score in scores.items())
    owners = {
        f"{name} (held out)" if name in evaluations.held_out else name: score for name, score in sorted(scores.items())
    }
    ranking = ranking_scores(evaluations.scores(card.facts.version))
    columns = ("test images", "zero-shot", "accuracy", "95 % interval")
    return [
        "## Accuracy",
        *_personal_accuracy(card, evaluations),
        _tested(card, evaluations, report),
        *filter(None, [ACCURACY.get(card.facts.objective)]),
        *(f"- {name}: {percent(value)}" for name, value in ranking.items()),
        table(("domain", *columns), [(text(name), *_cells(of_domain)) for name, of_domain in sorted(domains.items())]),
        table(("owner", *columns), [(name, *_cells([score])) for name, score in owners.items()]),
        "Each interval is Wilson's, and counts a patient or another group once. It covers the random choice of the "
        "test images, but not other owners, other kinds of images or other seeds of the training.",
    ]


def _auc(card: CardData, evaluations: Evaluations, report: Report) -> list[str]:
    personal = personal_auc(report, card.facts.client) if _is_adapted(card) else ()
    return ["## AUC", *personal, _tested(card, evaluations, report), *auc_scores(report, evaluations)]


def auc_scores(report: Report, evaluations: Evaluations) -> Iterator[str]:
    """Yield the mean AUCs over the labels, and a table of the owners."""
    if (ranking := report.ranking) is None:
        return

    def row(name: str, own: OwnerRanking) -> tuple[str, ...]:
        bounds = owner_interval(evaluations, report.version, name, "AUC")
        shown = f"{name} (held out)" if name in ranking.held_out else name
        images = f"{evaluations.examples.get(name, 0):.0f}"
        return shown, images, percent(own.zero_shot), percent(own.final), _span(*bounds) if bounds else "–"

    means = [f"mean AUC: {percent(ranking.auc.value)} (95 % interval: {_span(ranking.auc.low, ranking.auc.high)})"]
    others = {"mean AUC without training": ranking.zero_shot, "mAP": report.scores.average_precision}
    means += [f"{name}: {percent(value)}" for name, value in others.items() if value is not None]
    yield "\n".join(f"- {line}" for line in means)
    rows = [row(name, own) for name, own in (ranking.owners | ranking.held_out).items()]
    yield table(("owner", "test images", "zero-shot", "AUC", "95 % interval"), rows)
    yield (
        "Each interval counts a patient or another group once. It covers the random choice of the test images, but "
        "not other owners, other kinds of images or other seeds of the training."
    )


def personal_auc(report: Report, owner: str | None) -> Iterator[str]:
    """Yield the AUC of the exported model, if it is the personal one of an owner."""
    if not (owner and report.ranking):
        return
    if report.ranking.personal and (own := report.ranking.personal.owners.get(owner)):
        yield (
            f"This personal model has a mean AUC of {percent(own.after)} on its owner's test images, and a model of "
            f"the owner's images alone {percent(own.before)}."
        )
    yield "The figures below are those of the joint model, before the owner adapted it."


def _span(low: float, high: float) -> str:
    return f"{percent(low, '')} to {percent(high)}"


def _tested(card: CardData, evaluations: Evaluations, report: Report) -> str:
    group = " Each owner used its own variant, which may be another one." if card.facts.group else ""
    group += " Each owner that trained used its personal model." if report.scored_with == "personal" else ""
    folds = " Models that leave out one fold stand in for it." if evaluations.cross_validated else ""
    after = reviews.after_review(report.review)
    lacking = text(not_counting(evaluations.unscored(card.facts.version)))
    return f"Version {card.facts.version} on the owners' test images{lacking}{after}.{group}{folds}"


def _is_adapted(card: CardData) -> bool:
    """Whether this is a model of `evaluate.personal`."""
    return card.facts.client in personal_models.references(card.events, card.facts.version)


def _personal_accuracy(card: CardData, evaluations: Evaluations) -> Iterator[str]:
    """The score of the exported model, if it is one of `evaluate.personal`."""
    if not _is_adapted(card):
        return
    benefit = evaluations.benefit(card.facts.version)
    if benefit and (own := benefit.clients.get(card.facts.client or "")):
        yield (
            f"This personal model has {'a balanced' if benefit.balanced else 'an'} accuracy of {percent(own.personal)} "
            f"on its owner's test images. The joint model has {percent(own.joint)}, and a model of the owner's images "
            f"alone {percent(own.alone)}."
        )
    yield "The figures below are those of the joint model, before the owner adapted it."


def sections(report: Report) -> Iterator[str]:
    """The paragraphs for the report of the exported version. A card has no warnings, and begins with `early`."""
    left_out = {"warnings": (), "early": None}
    for section in _sections.sections(report.model_copy(update=left_out), ROOM):
        yield f"## {section.title}"
        if section.sentences:
            yield "\n".join(f"- {text(sentence)}" for sentence in section.sentences)
        if section.table:
            yield from _table_of_report(section.table)
        if section.note:
            yield section.note
        for rows in section.details:
            yield from _table_of_report(rows)


def _table_of_report(rows: Rows) -> Iterator[str]:
    if rows.title:
        yield f"{text(rows.title[0].upper() + rows.title[1:])}:"
    yield table(rows.head, ([text(cell.strip()) for cell in row] for row in rows.all))


def _method(card: CardData) -> list[str]:
    method, report = card.facts.method, card.report
    params = ", ".join(f"{k}={v}" for k, v in method.params.items()) or "default"
    paragraphs = ["## Method", f"`{method.name}`, parameters: {text(params)}."]
    paragraphs += _source(plugin_class("quorate.learning.methods", method.name))
    if "adapter" in method.params:
        chosen = method.params["adapter"]
        name = chosen if isinstance(chosen, str) else chosen["name"]
        paragraphs += [f"Its adapter is `{name}`.", *_source(plugin_class("quorate.learning.adapters", name))]
    if card.is_personal:
        paragraphs.append(card.personal_note)
    return [
        *paragraphs,
        f"Run {report.run}: {report.status}, version {card.facts.version}, seed {report.seed}. "
        f"SHA-256 of the tensors: `{card.facts.sha256}`.",
        f"Trained with quorate {report.code_version}, exported with "
        f"quorate {__version__}, {', '.join(f'{name} {version(name)}' for name in LIBRARIES)}.",
    ]


def _source(plugin: type[Any]) -> Iterator[str]:
    """Only methods must name a paper and their deviations; an adapter may lack either."""
    if paper := getattr(plugin, "paper", ""):
        yield f"Source: {paper}."  # Markdown already
    if deviations := getattr(plugin, "deviations", ()):
        yield "Differences from the source:"
        yield "\n".join(f"- {d}" for d in deviations)


def _backbone(card: CardData) -> str:
    backbone = card.facts.backbone
    return " / ".join(card.tag) if card.tag else str(backbone.params.get("repo") or backbone.name)


def _domain(evaluations: Evaluations, owner: str) -> str:
    domains = ", ".join(evaluations.domains.get(owner, ())) or "unknown"
    return f"{domains} (held out)" if owner in evaluations.held_out else domains


def _scores(evaluations: Evaluations, last: int) -> dict[str, Score]:
    """The result of each owner at the last version."""
    scores: dict[str, Score] = {}
    for owner, accuracy in evaluations.known_at(last).items():
        images = int(evaluations.examples.get(owner, 0))
        if 1 <= images <= 2**53:  # a site can report any number
            before = evaluations.zero_shot.get(owner)
            zero_shot = None if before is None else round(before * images)
            scores[owner] = Score(images, round(accuracy * images), zero_shot, evaluations.grouped_pairs(last, owner))
    return scores


def _cells(scores: Sequence[Score]) -> Iterator[str]:
    images, right = sum(s.images for s in scores), sum(s.right for s in scores)
    zero_shot = [s.zero_shot for s in scores if s.zero_shot is not None]
    low, high = _grouped_wilson(right / images, images, sum(s.grouped_pairs for s in scores))
    yield str(images)
    yield percent(sum(zero_shot) / images if len(zero_shot) == len(scores) else None)
    yield percent(right / images)
    yield f"{100 * low:.1f} to {percent(high)}"
