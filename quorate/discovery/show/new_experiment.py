"""Proposes an experiment, or a site's file, for a folder or a table of images: a YAML text with comments."""

import json
import os
import re
import textwrap
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, get_args

import yaml

from quorate.data._opened_once import remembering_files
from quorate.data.class_names import PUBLISHED
from quorate.data.findings import Finding
from quorate.data.images import Images, without_garbage_collection
from quorate.data.reading.recipe import Role
from quorate.data.splitting.owners import Owners
from quorate.discovery.check.data_warnings import share_no_class
from quorate.discovery.check.icons import (
    COLOURS,
    DARK,
    FLAT,
    ICON_SIDE,
    MOSTLY,
    SAMPLE,
    THUMBNAIL,
    has_icons,
)
from quorate.discovery.check.image_shapes import choose_fit
from quorate.discovery.check.trial import SIMULATED_OWNERS
from quorate.discovery.decision import Decision, DoubtfulReading, decide
from quorate.discovery.options import Option
from quorate.discovery.reading import Choices
from quorate.discovery.show.confirmation import Confirmation
from quorate.infra import settings
from quorate.infra.disk.file_status import is_dir, resolve
from quorate.infra.formats.yaml_files import Document
from quorate.infra.plugins import load
from quorate.infra.terminal.formatting import MOST_NAMES, counted, listed
from quorate.models._recommended import pinned
from quorate.old_paths import keep_released_names
from quorate.orchestrator.experiment.fold_rules import too_large_for_folds
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import HUB_NAME, Data, Model
from quorate.schemas.rounds import counts_for
from quorate.schemas.validation_errors import shorten

__all__ = ["SIMULATED_OWNERS", "Proposal", "propose", "propose_site", "run_name"]
__all__ += ["COLOURS", "DARK", "FLAT", "ICON_SIDE", "MOSTLY", "MOST_NAMES", "SAMPLE", "THUMBNAIL"]  # offered by 0.4

PHOTOS = PUBLISHED
PARAMS = "{precision: int8, reduced_decoding: true}"
"""Those of SigLIP, in new experiments and for `review`."""
OTHER_PARAMS = "{precision: auto, reduced_decoding: true}"
"""Those of another backbone, whose accuracy in int8 is not known."""
BUNDLED = {"small": "icons", "tiny": "drawn shapes"}
AUTO_PRECISION = f"{{name: {PHOTOS}, params: {PARAMS}}}"
DOWNLOAD = "the first run downloads it (816 MB)"
TEXT = """\
# Paths are relative to this file. `quorate check --verbose` shows all other settings with their defaults.
name: {name}
{data}
  # {classes}
  partition: {partition}
  # {owners}
  {hold_out}
model:
  backbone: {backbone}
  # {reason}{fit}{inner_blocks}{zero_shot}
{method}
rounds:
{ending}
  in_flight: {in_flight}  # how many owners are asked at the same time
  quorum: {quorum}  # how many updates make a new version
  floor: {floor}  # with how many a round may close at its deadline
{evaluate}"""
TOLERANCE, MIN_UPDATES = 0.05, 3
"""docs/benchmarks.md shows what they cost in accuracy."""
UNTIL_SETTLED = f"""\
  versions: 20  # at most
  tolerance: {TOLERANCE}  # end when a version changes the model by less than this; 0 makes all versions
  min_updates: {MIN_UPDATES}  # the others go on while an owner is slow, but it must count this often"""
KEEPING_LATEST = """
  min_updates: 10  # even a slow owner must answer this often; fewer are faster, but less accurate
  keep_latest: true  # the others go on while it works, and its latest model stays in the mean; not with masks"""
NARROW_GATE = "method: {name: fedclip, params: {preset: narrow}}  # others: quorate list method"
ONE_SHOT = ("gda", "ridge")
ENDINGS = {
    "logistic": UNTIL_SETTLED,
    "promptfl": "  versions: 20  # slow on a CPU, because each step passes through the text tower",
    "zero_shot": "  versions: 0  # nothing is trained",
    **dict.fromkeys(ONE_SHOT, "  versions: 2  # one is enough, and the second takes in late owners"),
}
_INNER_BLOCKS = "\n  inner_blocks: true  # also use texture from inside the image tower"
MIXED = {"fedclip": 0.75, "logistic": 0.5}
"""Zero-shot's share for each method with which it was measured, on published backbones with one class per image."""
_ZERO_SHOT = "\n  zero_shot_for_visitors: {}  # zero-shot's share in the model for new owners"
PERSONAL = """\
evaluate:
  personal: true  # each owner adapts the joint model to its own images
  # score: balanced_accuracy  # if rare classes matter as much as common ones
"""
THRESHOLDS = """\
evaluate:
  thresholds: auto  # for each label, one that balances sensitivity and specificity
  # score: f1  # thresholds that give fewer false alarms for rare labels, and find fewer cases
"""
TUNING_IMAGES = 512
TUNING = f"  tuning_images: {TUNING_IMAGES}  # a large owner tries most settings of its own model on only so many\n"
EVALUATE = {"single_label": PERSONAL, "multi_label": THRESHOLDS}
SITE_TEXT = """\
# The data of one site. Paths are relative to this file. `quorate check` shows what leaves the site in a run.
{data}
  # {classes}
"""


@dataclass(frozen=True)
class Training:
    """The method and the backbone that the user has named. Raises ConfigError if `init` cannot write them."""

    method: str | None = None
    backbone: str | None = None

    def __post_init__(self) -> None:
        if self.backbone and not (self.backbone in BUNDLED or _tag(self.backbone) or _is_on_hub(self.backbone)):
            hint = "write OWNER/NAME on the Hugging Face hub, MODEL:TAG of open_clip, or small for icons"
            raise ConfigError(f"the backbone {shorten(self.backbone)!r} is unknown", hint=hint)
        if self.method and load("quorate.learning.methods", Choice(name=self.method)).traits.needs_public:
            hint = f"use --method fedavg, then write `method: {self.method}` and a data set for `public` in the file"
            raise ConfigError(f"method {self.method} needs public images", hint=hint)


@dataclass(frozen=True)
class Proposal:
    """A file for some images. text: the YAML. owners: who has which images by it.

    backbone: a sentence on which one it names, and why. found: lines on what was found and what was left out.
    confirmation: what its page shows.
    """

    text: str
    owners: Owners
    backbone: str = ""
    found: tuple[str, ...] = ()
    confirmation: Confirmation | None = None

    @property
    def findings(self) -> list[Finding]:
        """The notes and the warnings among these lines."""
        return self.confirmation.findings if self.confirmation else []

    def lines(self, *, fields: bool) -> tuple[str, ...]:
        """Return what to print. fields: list them even if nothing is in doubt."""
        return self.confirmation.with_fields if fields and self.confirmation else self.found


@remembering_files()
@without_garbage_collection()
def propose(
    images: Path, root: str, name: str, cache: Path, choices: Choices | None = None, *, training: Training | None = None
) -> Proposal:
    """An experiment for a folder or a table. root: that path as the file names it. Raises DataError, ConfigError."""
    decision = decide(source := Path(os.path.abspath(images)), choices or Choices(), cache)
    data, found, owners, note = decision.trial.data, decision.trial.images, decision.trial.owners, decision.trial.note
    training = training or Training()
    method = training.method or ("fedavg" if found.objective == "captions" else "logistic")
    backbone, reason = (training.backbone, _origin(training.backbone)) if training.backbone else _backbone(owners)
    fit, why = choose_fit(found.paths, _choice(backbone))
    text = TEXT.format(
        name=json.dumps(name),
        data=_data_text(data, source, root),
        classes=_classes_text(found),
        partition=_partition_text(data.partition),
        owners=f"{counted(len(owners.clients), 'owner')}: {listed(list(owners.for_display(data).clients))} ({note})",
        hold_out=f"{_hold_out_text(data)}  # only tests on a domain, and never trains on it",
        reason=reason,
        fit=f"\n  fit: {fit}  # {why}" if fit else "",
        **training_texts(method, backbone, len(found.classes), len(found), found.objective, owners=len(owners.clients)),
        **_counts(method, len(owners.clients)),
    )
    if training.method:
        _check(text, owners.classes)
    chosen = f"backbone {backbone}: {reason}" + (f"\nfit {fit}: {why}" if fit else "")
    confirmation = Confirmation(decision)
    return Proposal(text, owners, chosen, confirmation.found, confirmation)


@remembering_files()
@without_garbage_collection()
def propose_site(images: Path, root: str, cache: Path, choices: Choices | None = None) -> Proposal:
    """The same for the file of a site, which is one client. Raises DataError, ConfigError."""
    choices = choices or Choices()
    decision = decide(source := Path(os.path.abspath(images)), choices, cache, is_site=True)
    data, found = decision.trial.data, decision.trial.images
    if data.name == "folder" and not choices.names_classes and share_no_class(found):
        raise _classes_or_patients(decision)
    text = SITE_TEXT.format(data=_data_text(data, source, root), classes=_classes_text(found))
    if data.hold_out:
        text += f"  {_hold_out_text(data)}\n"
    confirmation = Confirmation(decision)
    return Proposal(text, decision.trial.owners, found=confirmation.found, confirmation=confirmation)


def _classes_or_patients(decision: Decision) -> DoubtfulReading:
    """The question about folders such as `cat/smith` and `dog/jones`, whose lower level was taken for the classes."""
    layout = tuple(text.replace("{owner}", "{domain}") for text in decision.trial.reading.layout)
    above = tuple(text.replace("{class}", "{group}").replace("{domain}", "{class}") for text in layout)
    names = listed(decision.trial.images.classes, 2)
    doubt = f"are {names} classes or patients? The names of classes leave the site"
    return DoubtfulReading(decision, doubt, [(Option(layout=above), "patients"), (Option(layout=layout), "classes")])


def run_name(folder: Path) -> str:
    """The name of a folder, or of a table without its extension, as the name of an experiment."""
    name = resolve(folder).name if is_dir(folder) else resolve(folder).stem
    return re.sub(r"[^a-zA-Z0-9_.-]+", "-", name).strip("-_.")[:40] or "mine"


def _backbone(owners: Owners) -> tuple[str, str]:
    """The backbone that fits the images, and why."""
    if not owners.classes or not all(has_icons(owner.images.paths) for owner in owners.clients.values()):
        return PHOTOS, DOWNLOAD
    from quorate.models.small import Small  # noqa: PLC0415  it loads torch

    if unknown := Small(Small.Params()).unknown(owners.classes):
        return PHOTOS, f"{DOWNLOAD}; the bundled CLIP `small` does not know {listed(unknown)}"
    return "small", _origin("small")


def _origin(backbone: str) -> str:
    if backbone in BUNDLED:
        return f"bundled, and only for {BUNDLED[backbone]}; for other images write {PHOTOS}"
    if tag := _tag(backbone):
        return "the first run downloads open_clip's {}:{}".format(*tag)
    return DOWNLOAD if _is_siglip(backbone) else "the first run downloads it, if it is a CLIP or SigLIP of transformers"


def _is_siglip(backbone: str) -> bool:
    return backbone.partition("@")[0] == PHOTOS


def _is_on_hub(backbone: str) -> bool:
    return bool(re.fullmatch(HUB_NAME, backbone))


def _tag(backbone: str) -> tuple[str, str] | None:
    """Its model and tag, if it is one of open_clip's. Raises ConfigError."""
    if backbone in BUNDLED or _is_siglip(backbone) or (_is_on_hub(backbone) and pinned(backbone) != backbone):
        return None  # the last is on this machine already, in the format of transformers
    from quorate.models._open_clip_names import model_and_tag  # noqa: PLC0415  it loads torch

    return model_and_tag(backbone)


def _counts(method: str, owners: int) -> dict[str, int]:
    spares_one = method == "logistic" or averages_models(method)
    counts = counts_for(1 if method == "centralised" else owners, spares_one=spares_one)
    return counts | {"quorum": owners} if method in ONE_SHOT else counts


def _check(text: str, classes: tuple[str, ...]) -> None:
    """Raise the ConfigError that `quorate check` would report for the method. Loads torch, but no published weights."""
    from quorate.orchestrator.experiment import loader, preflight  # noqa: PLC0415

    plan = loader.plan(loader.parse_experiment(Document(yaml.safe_load(text), "the new file"), Path()))
    is_bundled = plan.experiment.model.backbone.name in BUNDLED
    if is_bundled and (refused := preflight.judge_classes(plan, classes, settings.read()).refused):
        raise ConfigError(refused.message, hint=f"use --backbone {PHOTOS}, or leave out --method")


def _data_text(data: Data, source: Path, root: str) -> str:
    """The beginning of the section `data`. source, root: a path, and how the file names it."""
    lines = [f"    {key}: {_value_text(value, source, root)}" for key, value in data.params.items()]
    params = f" {{{lines[0].strip()}}}" if len(lines) == 1 else "\n".join(["", *lines])
    return f"data:\n  name: {data.name}\n  params:{params}"


def _value_text(value: Any, source: Path, root: str) -> str:
    if isinstance(value, Path):
        value = root if value == source else os.path.normpath(os.path.join(root, os.path.relpath(value, source)))
    if isinstance(value, Mapping):
        pairs = (f"{_key_text(key)}: {json.dumps(inner, ensure_ascii=False)}" for key, inner in value.items())
        return f"{{{', '.join(pairs)}}}"
    return json.dumps(value, ensure_ascii=False)


def _key_text(key: str) -> str:
    return key if key in get_args(Role) else json.dumps(key, ensure_ascii=False)


def _classes_text(images: Images) -> str:
    text = f"{counted(len(images.classes), 'class')}: {listed(images.classes, len(images.classes))}"
    return "\n  #   ".join(textwrap.wrap(text, 114, break_long_words=False)) if images.classes else "captions"


def _partition_text(partition: Choice | None) -> str:
    if partition is None:
        return "null"
    params = ", ".join(f"{key}: {value}" for key, value in partition.params.items())
    return f"{{name: {partition.name}, params: {{{params}}}}}" if params else f"{{name: {partition.name}}}"


def _hold_out_text(data: Data) -> str:
    return f"hold_out: {json.dumps(data.hold_out, ensure_ascii=False)}" if data.hold_out else "# hold_out: [DOMAIN]"


def labels_text(classes: int, images: int = 0, owners: int = 0, *, has_inner_blocks: bool = False) -> str:
    """The line with `use_all_labels`. If the number of images is not known, it is 0, and the run decides."""
    if why := too_large_for_folds(images=images, classes=classes, owners=owners, has_inner_blocks=has_inner_blocks):
        return f"use_all_labels: false  # {why}; true learns from all images, but sends several times as much"
    if not images:
        return "use_all_labels: auto  # learn from all images and test by cross-validation, unless there are very many"
    return "use_all_labels: true  # learn from all images, and test by cross-validation"


def training_texts(
    method: str, backbone: str, classes: int, images: int = 0, objective: str = "single_label", *, owners: int = 0
) -> dict[str, str]:
    """Return the parts of a file that depend on its method and backbone, by their names in the templates."""
    is_logistic = method == "logistic"
    is_mixed = method in MIXED and backbone not in BUNDLED and objective == "single_label"
    is_narrow = is_mixed and method == "fedclip"
    has_inner_blocks = is_narrow or (is_logistic and backbone not in BUNDLED)
    lines = [] if objective == "single_label" else [f"objective: {objective}"]
    lines.append(NARROW_GATE if is_narrow else f"method: {method}  # others: quorate list method")
    lines += [labels_text(classes, images, owners, has_inner_blocks=has_inner_blocks)] if is_logistic else []
    lines += [labels_text(0, images)] if is_narrow else []  # the folds of a gate do not grow with the classes
    return {
        "backbone": _backbone_text(backbone),
        "inner_blocks": _INNER_BLOCKS if has_inner_blocks else "",
        "zero_shot": _ZERO_SHOT.format(MIXED[method]) if is_mixed else "",
        "method": "\n".join(lines),
        "ending": ENDINGS.get(method, "  versions: 20") + (KEEPING_LATEST if averages_models(method) else ""),
        "evaluate": _evaluate_text(objective, images) if is_logistic and objective in EVALUATE else "",
    }


def averages_models(method: str) -> bool:
    """Whether `rounds.keep_latest` suits the method. Loads torch, unless it is the default."""
    return method != "logistic" and bool(load("quorate.learning.methods", Choice(name=method)).averages_models)


def _evaluate_text(objective: str, images: int) -> str:
    """Return the `evaluate` section. It sets `tuning_images` above 2,048 images, and for sites (`images` is 0)."""
    return EVALUATE[objective] + ("" if 0 < images <= 4 * TUNING_IMAGES else TUNING)


def _choice(backbone: str) -> Choice:
    written = yaml.safe_load(_backbone_text(backbone))
    return Model.model_validate(written if backbone in BUNDLED else {"backbone": written}).backbone


def _backbone_text(backbone: str) -> str:
    if backbone in BUNDLED:
        return backbone
    if tag := _tag(backbone):
        return f"{{name: open_clip, params: {{model: {tag[0]}, pretrained: {tag[1]}, {OTHER_PARAMS[1:]}}}"
    name, params = pinned(backbone), PARAMS if _is_siglip(backbone) else OTHER_PARAMS
    name = name if re.fullmatch(r"[\w./@-]+", name) else json.dumps(name)
    return f"{{name: {name}, params: {params}}}"


keep_released_names(__name__)
