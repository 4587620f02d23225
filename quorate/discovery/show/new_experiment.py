"""Proposes an experiment, or a site's file, for a folder or a table of images: a YAML text with comments."""

import json
import os
import re
import textwrap
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, get_args

import yaml

from quorate.data._opened_once import remembering_files
from quorate.data.class_names import PUBLISHED
from quorate.data.findings import Finding
from quorate.data.images import Images, without_garbage_collection
from quorate.data.reading.recipe import Role
from quorate.data.splitting.owners import Owners, owners_of
from quorate.data.splitting.run_split import Splitter
from quorate.data.splitting.split_gaps import find_gaps
from quorate.discovery.check.data_warnings import share_no_class
from quorate.discovery.check.image_shapes import choose_fit
from quorate.discovery.decision import Decision, DoubtfulReading, decide
from quorate.discovery.options import Option
from quorate.discovery.reading import Choices
from quorate.discovery.show.central_test import CentralReading, CentralSource, read_central_test
from quorate.discovery.show.confirmation import Confirmation
from quorate.discovery.show.private_run import PrivateRun, is_one_clipped_sum
from quorate.discovery.show.public_folder import public_lines, public_text, without_public
from quorate.infra import settings
from quorate.infra.disk.file_status import is_dir
from quorate.infra.formats.yaml_files import Document
from quorate.infra.plugins import is_outside, load
from quorate.infra.terminal.formatting import counted, listed
from quorate.models._image_model_names import image_model_params
from quorate.models._recommended import pinned
from quorate.orchestrator.experiment.best_settings import Setup, Size, best_settings
from quorate.orchestrator.experiment.fitting_backbone import DOWNLOAD, fitting_backbone
from quorate.schemas.advice import Flag, advise
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import HUB_NAME, IMAGE_MODEL, PUBLISHED_BACKBONES, TEST_SHARE, Data, Model
from quorate.schemas.method_profile import profile_of
from quorate.schemas.objective import DEFAULT_METHODS, Objective
from quorate.schemas.validation_errors import shorten

Spelling = Callable[[Path], str]
"""How a file names a path."""

PHOTOS = PUBLISHED
PARAMS = "{precision: int8, reduced_decoding: true}"
"""Those of SigLIP, for `review`."""
BUNDLED = {"small": "icons", "tiny": "drawn shapes"}
TEXT = """\
# Paths are relative to this file. `quorate check --verbose` shows all other settings with their defaults.
name: {name}
{data}
  # {classes}
  partition: {partition}
  # {owners}
  {hold_out}{test}
model:
  backbone: {backbone}
  # {reason}{fit}
{method}{public}
# secure_aggregation: true  # {masks}
{options}"""
MASKS = "masks each update; the sums can still expose an owner"
SHARED_NOISE = "three or more owners then share the noise; real sites need a key holder for that"
PRIVACY = "# privacy: {epsilon: 8}  # the noise that real sites add by default, at a cost in accuracy\n"
AUGMENT = "# augment: [crop, flip, turn]  # if orientation is irrelevant (cells, not digits); default: [crop]\n"
ROUNDS = "# rounds: {versions: 20}  # the most rounds of training; other keys: quorate list rounds\n"
SCORES = {
    "single_label": "# evaluate: {score: balanced_accuracy}  # if rare classes matter as much as common ones\n",
    "multi_label": "# evaluate: {score: f1}  # gives fewer false alarms for rare labels, and finds fewer cases\n",
}
SITE_TEXT = """\
# The data of one site. Paths are relative to this file. `quorate check` shows what leaves the site in a run.
{data}
  # {classes}
"""
CLASSES_COMMENT = re.compile(r"(?m)^  # (captions\r?\n|[\d,]+ class(es)?: .*\n(  #   \S.*\n)*)")
"""The comment at the end of SITE_TEXT, which is out of date when `data` is replaced."""


@dataclass(frozen=True)
class Training:
    """What the user has named. Raises ConfigError if `init` cannot write it.

    public: a folder of public images. test: the central test set. params: of the method; no file gets them.
    has_masks: the caller adds secure aggregation to the experiment.
    """

    method: str | None = None
    backbone: str | None = None
    epsilon: float | None = None
    public: Path | None = None
    test: CentralSource | None = None
    params: dict[str, Any] = field(default_factory=dict)
    has_masks: bool = False

    def __post_init__(self) -> None:
        if self.epsilon is not None and not (isinstance(self.epsilon, int | float) and 0.01 <= self.epsilon <= 10_000):
            raise ConfigError("epsilon must be a number from 0.01 to 10,000", hint="1 is strong, and 8 is moderate")
        if self.backbone and not _is_known(self.backbone):
            hint = (
                "write OWNER/NAME on the Hugging Face hub, MODEL:TAG of open_clip, or small for icons; "
                "for an image model of your own, its FOLDER or MODEL:FILE, such as resnet50:ours.pt"
            )
            raise ConfigError(f"the backbone {shorten(self.backbone)!r} is unknown", hint=hint)
        method = self.method and load("quorate.learning.methods", Choice(name=self.method, params=self.params))
        needs_public = method and method.traits.needs_public
        if self.public and not needs_public:
            subject = f"method {self.method}" if self.method else "the default method"
            hint = advise("use {}, feddf or perada; or leave out {}", Flag("method", "fedmd"), Flag("public"))
            raise ConfigError(f"{subject} uses no public images", hint=hint)
        if needs_public and not self.public:
            hint = advise("add {}, with unlabelled images that are like those of the owners", Flag("public", "FOLDER"))
            raise ConfigError(f"method {self.method} needs public images", hint=hint)

    def read_public(self) -> tuple[str, ...]:
        """Return the lines to print about the public images. Raises DataError if the method cannot use them."""
        return tuple(public_lines(self.public, self.method)) if self.public and self.method else ()

    def method_for(self, objective: Objective) -> str:
        """Return the named method, or the default."""
        return self.method or DEFAULT_METHODS[objective]

    def split(self, data: Data, images: Images, owners: Owners, site: str | None = None) -> Owners:
        """Return the owners with the split of the run, as far as that decides who gets a score.

        Drawing folds reads all files, so it is skipped if everybody has test images anyway.
        """
        method = Choice(name=self.method_for(owners.objective))
        if self.epsilon:
            is_published = _choice(self.backbone or fitting_backbone(owners)[0]).name in PUBLISHED_BACKBONES
            share = TEST_SHARE["evaluate.test_share"] if is_published else None
            return Splitter(data, 0, independent=True, uses_all_labels=True, test_share=share).owners(images, None)
        if test_share := profile_of(method.name).test_share:
            return Splitter(data, 0, test_share=test_share).owners(images, None)
        if all(len(owner.parts.test) for owner in owners.clients.values()):
            return owners
        backbone = _choice(self.backbone or fitting_backbone(owners)[0])
        if not best_settings(Setup(method, False, backbone, owners.objective, size_of(owners))).get("use_all_labels"):
            return owners
        splitter = Splitter(data, 0, site, uses_all_labels=True)
        folded = splitter.owners(images, splitter.decide(images)[0])
        can_test = site or len(find_gaps(folded).one_fold) < len(owners.classes)
        return folded if can_test else owners


def size_of(owners: Owners) -> Size:
    """Return the numbers on which the best settings depend."""
    images = sum(len(owner.images) for owner in (owners.clients | owners.held_out).values())
    return Size(len(owners.clients), images, len(owners.classes))


@dataclass(frozen=True)
class Read:
    """Data that have been read. note: a few words on where the owners come from."""

    data: Data
    images: Images
    owners: Owners
    note: str


@dataclass(frozen=True)
class Proposal:
    """A file for some images. text: the YAML. owners: who has which images by it.

    backbone: a sentence on which one it names, and why. found: lines on what was found and what was left out.
    confirmation: what its page shows. privacy: lines on what a private run protects.
    of_test: lines on the central test set.
    """

    text: str
    owners: Owners
    backbone: str = ""
    found: tuple[str, ...] = ()
    confirmation: Confirmation | None = None
    privacy: tuple[str, ...] = ()
    of_test: tuple[str, ...] = ()

    @property
    def findings(self) -> list[Finding]:
        """The notes and the warnings among these lines."""
        return self.confirmation.findings if self.confirmation else []

    def lines(self, *, fields: bool) -> tuple[str, ...]:
        """Return what to print. fields: list them even if nothing is in doubt."""
        found = self.confirmation.with_fields if fields and self.confirmation else self.found
        return (*found, *self.of_test)


@remembering_files()
@without_garbage_collection()
def propose(
    images: Path, root: str, name: str, cache: Path, choices: Choices | None = None, *, training: Training | None = None
) -> Proposal:
    """An experiment for a folder or a table. root: that path as the file names it. Raises DataError, ConfigError."""
    training = training or Training()
    choices = replace(choices or Choices(), split=training.split)
    choices = without_public(choices, images, training.public) if training.public else choices
    choices = without_public(choices, images, training.test.path, "the central test set") if training.test else choices
    decision = decide(source := Path(os.path.abspath(images)), choices, cache)
    test = read_central_test(training.test, decision, cache) if training.test else None
    read = Read(decision.trial.data, decision.trial.images, decision.trial.owners, decision.trial.note)
    proposal = experiment_for(read, test, name, cache, training, spell=partial(_as_named, source=source, root=root))
    confirmation = Confirmation(decision)
    return replace(proposal, found=confirmation.found, confirmation=confirmation)


def experiment_for(
    read: Read, test: CentralReading | None, name: str, cache: Path, training: Training, *, spell: Spelling = str
) -> Proposal:
    """An experiment for data that have been read, without the lines on what they hold. Raises ConfigError."""
    data = read.data
    found = read.images
    owners = read.owners
    note = read.note
    method = training.method_for(found.objective)
    backbone, reason = (
        (training.backbone, _origin(training.backbone)) if training.backbone else fitting_backbone(owners)
    )
    fit, why = (None, "") if is_outside(backbone) else choose_fit(found.paths, _choice(backbone))
    private = PrivateRun.of_owners(training.epsilon, owners) if training.epsilon else None
    can_share_noise = bool(private) and is_one_clipped_sum(method)
    text = TEXT.format(
        name=json.dumps(name),
        data=_data_text(data, spell),
        classes=_classes_text(found),
        partition=_partition_text(data.partition),
        owners=f"{counted(len(owners.clients), 'owner')}: {listed(list(owners.for_display(data).clients))} ({note})",
        hold_out=f"{_hold_out_text(data)}  # only tests on a domain, and never trains on it",
        test=_test_text(test.dataset, spell) if test else "",
        reason=reason,
        fit=f"\n  fit: {fit}  # {why}" if fit else "",
        public=public_text(spell(Path(os.path.abspath(training.public)))) if training.public else "",
        masks=SHARED_NOISE if can_share_noise else MASKS,
        **common_texts(method, backbone, found.objective, private),
    )
    notes: tuple[str, ...] = ()
    if private:
        drawn = owners_of(found, data, seed=0, independent=True)
        shares_noise = can_share_noise and training.has_masks
        notes = (*private.notes(shares_noise=shares_noise), *private.warnings(drawn, cache, has_masks=shares_noise))
    if training.method or (private and found.objective == "captions"):
        _check(text, data, owners.classes, training.params)
    chosen = f"backbone {backbone}: {reason}" + (f"\nfit {fit}: {why}" if fit else "")
    return Proposal(text, owners, chosen, privacy=notes, of_test=test.lines if test else ())


@remembering_files()
@without_garbage_collection()
def propose_site(images: Path, root: str, cache: Path, choices: Choices | None = None) -> Proposal:
    """The same for the file of a site, which is one client. Raises DataError, ConfigError."""
    choices = replace(choices or Choices(), split=partial(Training(backbone=PHOTOS).split, site="site"))
    decision = decide(source := Path(os.path.abspath(images)), choices, cache, is_site=True)
    data, found = decision.trial.data, decision.trial.images
    if data.name == "folder" and not choices.names_classes and share_no_class(found):
        raise _classes_or_patients(decision)
    spell = partial(_as_named, source=source, root=root)
    text = SITE_TEXT.format(data=_data_text(data, spell), classes=_classes_text(found))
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
    name = folder.resolve().name if is_dir(folder) else folder.resolve().stem
    return re.sub(r"[^a-zA-Z0-9_.-]+", "-", name).strip("-_.")[:40] or "mine"


def _origin(backbone: str) -> str:
    if backbone in BUNDLED:
        return f"bundled, and only for {BUNDLED[backbone]}; for other images write {PHOTOS}"
    if is_outside(backbone):
        return "your own plugin"
    if params := _image_model(backbone):
        return "an image model without a text tower" + ("; the first run downloads it" if "repo" in params else "")
    if tag := _tag(backbone):
        return "the first run downloads open_clip's {}:{}".format(*tag)
    return DOWNLOAD if _is_siglip(backbone) else "the first run downloads it, if it is a CLIP or SigLIP of transformers"


def _is_known(backbone: str) -> bool:
    return bool(_is_plugin(backbone) or _image_model(backbone) or _tag(backbone) or _is_on_hub(backbone))


def _image_model(backbone: str) -> dict[str, str] | None:
    return None if _is_plugin(backbone) else image_model_params(backbone)


def _is_plugin(backbone: str) -> bool:
    return backbone in BUNDLED or is_outside(backbone)


def _is_siglip(backbone: str) -> bool:
    return backbone.partition("@")[0] == PHOTOS


def _is_on_hub(backbone: str) -> bool:
    return bool(re.fullmatch(HUB_NAME, backbone))


def _tag(backbone: str) -> tuple[str, str] | None:
    """Its model and tag, if it is one of open_clip's. Raises ConfigError."""
    if _is_plugin(backbone) or _is_siglip(backbone) or (_is_on_hub(backbone) and pinned(backbone) != backbone):
        return None  # the last is on this machine already, in the format of transformers
    from quorate.models._open_clip_names import model_and_tag  # noqa: PLC0415  it loads torch

    return model_and_tag(backbone)


def _check(text: str, data: Data, classes: tuple[str, ...], params: dict[str, Any]) -> None:
    """Raise the ConfigError that `quorate check` would report for the method. Loads torch, but no published weights."""
    from quorate.data.encoding.features import Features  # noqa: PLC0415
    from quorate.orchestrator.experiment import loader, preflight  # noqa: PLC0415

    values = yaml.safe_load(text) | {"data": data.model_dump(mode="json")}  # with absolute paths
    values["method"] = {"name": values["method"], "params": params}
    plan = loader.plan(loader.parse_experiment(Document(values, "the new file"), Path()))
    if plan.experiment.model.backbone.name not in BUNDLED:
        return
    if refused := preflight.judge_classes(plan, classes, Features(plan.backbone, settings.read().cache)).refused:
        hint = advise("use {}, or leave out {}", Flag("backbone", PHOTOS), Flag("method"))
        raise ConfigError(refused.message, hint=hint)


def _data_text(data: Data, spell: Spelling) -> str:
    """The beginning of the section `data`."""
    lines = [f"    {key}: {_value_text(value, spell)}" for key, value in data.params.items()]
    params = f" {{{lines[0].strip()}}}" if len(lines) == 1 else "\n".join(["", *lines])
    return f"data:\n  name: {data.name}\n  params:{params}"


def _test_text(dataset: Choice, spell: Spelling) -> str:
    """The key `data.test`, with the line break before it."""
    text = _data_text(Data(name=dataset.name, params=dataset.params), spell)
    return "\n" + textwrap.indent(text.replace("data:", "test:  # the central test set, which no owner has", 1), "  ")


def _as_named(path: Path, source: Path, root: str) -> str:
    """source, root: a path, and how the file names it."""
    try:
        return root if path == source else os.path.normpath(os.path.join(root, os.path.relpath(path, source)))
    except ValueError:  # on another drive of Windows
        return str(path)


def _value_text(value: Any, spell: Spelling) -> str:
    if isinstance(value, Path):
        value = spell(value)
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


def common_texts(method: str, backbone: str, objective: Objective, private: PrivateRun | None = None) -> dict[str, str]:
    """Return the parts that the files for images and for sites share, by their names in the templates."""
    objective_line = "" if objective == "single_label" else f"objective: {objective}\n"
    privacy = PRIVACY if profile_of(method).allows_privacy_per_image and objective == "single_label" else ""
    options = (
        (AUGMENT if "augment" in profile_of(method).settings else "") + privacy + ROUNDS + SCORES.get(objective, "")
    )
    if private:
        options = private.text(method, objective)
    return {
        "backbone": backbone_text(backbone),
        "method": f"{objective_line}method: {method}  # others: quorate list method",
        "options": options,
    }


def _choice(backbone: str) -> Choice:
    written = yaml.safe_load(backbone_text(backbone))
    return Model.model_validate(written if isinstance(written, str) else {"backbone": written}).backbone


def backbone_text(backbone: str) -> str:
    """Return the value of `model.backbone` for a name as `Training` takes it."""
    if backbone in BUNDLED:
        return backbone
    if params := _image_model(backbone):
        pairs = ", ".join(f"{key}: {json.dumps(value, ensure_ascii=False)}" for key, value in params.items())
        return f"{{name: {IMAGE_MODEL}, params: {{{pairs}}}}}"
    if tag := _tag(backbone):
        return f"{{name: open_clip, params: {{model: {tag[0]}, pretrained: {tag[1]}}}}}"
    name = pinned(backbone)
    return name if re.fullmatch(r"[\w./@-]+", name) else json.dumps(name)
