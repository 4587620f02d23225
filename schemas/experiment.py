"""The experiment: everything that a run depends on, except the settings of the environment.

`orchestrator.experiment.loader` reads it from a YAML file. Plugins validate their own params.
"""

import operator
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Annotated, Any, Literal, Self

from pydantic import (
    BeforeValidator,
    Field,
    NonNegativeInt,
    PositiveInt,
    PrivateAttr,
    ValidationInfo,
    field_validator,
    model_validator,
)
from pydantic.json_schema import SkipJsonSchema

from quorate.schemas.base import (
    UNRESOLVED,
    BoolOrAuto,
    Choice,
    Frozen,
    Label,
    TypedName,
)
from quorate.schemas.method_profile import MethodProfile, profile_of
from quorate.schemas.migrations import experiments
from quorate.schemas.names import alike, difference
from quorate.schemas.objective import Objective
from quorate.schemas.policy import Policy
from quorate.schemas.privacy import Enrolment, Privacy, SecureAggregation
from quorate.schemas.rounds import COUNTS, Rounds, Seconds
from quorate.schemas.splits import EarlierRun, SplitRecord

TEST_SHARE = {"evaluate.test_share": 0.125}
"""The default of runs that choose nothing on validation images."""

START_S, WEEK_S = 600.0, 604_800.0
HUB_NAME = r"\w[\w.-]*/[a-zA-Z][\w.-]*(@\S+)?"
"""OWNER/MODEL or OWNER/MODEL@REVISION, but not OpenAI's spelling `ViT-B/32`."""
IMAGE_MODEL = "image_model"
PUBLISHED_BACKBONES = ("open_clip", IMAGE_MODEL)
"""The plugins that load weights from the hub or from the user's files."""
AUTO = "auto"
"""The name of the backbone until the loader has chosen one."""

Legacy = Literal["defaults", "server_noise", "split", "steps", "synchronous"]
"""What a run of an earlier format keeps, beside its hash at sites. `defaults`: its own values for the keys that the
loader chooses. `split`: a split that ignores copies. `steps`: fixed steps and penalties, wherever it names none.
`server_noise`: its coordinator has added the noise, so it gets no more versions. `synchronous`: its rounds wait for all
live owners, whatever its quorum."""

_CHOSEN = ("model", "method", "use_all_labels", "augment", "rounds", "codec", "evaluate")
_PROTECTIONS = ("privacy", "secure_aggregation")
"""The keys below which the loader chooses values. It never turns a protection on or off."""

Probability = Annotated[float, Field(ge=0, lt=1)]


class Data(Frozen):
    """A data set by name and params, and how its images are divided.

    name: the plugin that reads the images, such as `folder` or `csv`. params: its parameters, such as `root`.
    split: how each owner's images are split 60/20/20: `stratified` by class, or by one `permutation`, as in FedCLIP's
    code. hold_out: domains that are only evaluated. partition: divides the images among owners; null is one owner.
    corrections: the table of `quorate review`, which changes the labels of some images and leaves others out.
    test: the central test set, as a second data set by name and params. No owner has its images, and the shared model
    is scored on all of them that no owner may learn from. The report lists it as the held-out `central-test`.
    """

    name: str = "folder"
    params: dict[str, object] = {}
    split: Literal["stratified", "permutation"] = "stratified"
    hold_out: tuple[Label, ...] = ()
    partition: Choice | None = None
    corrections: str | None = Field(default=None, exclude_if=operator.not_)
    test: Choice | None = Field(default=None, exclude_if=operator.not_)

    @field_validator("corrections", mode="before")
    @classmethod
    def _accept_path(cls, value: object) -> object:
        return str(value) if isinstance(value, Path) else value

    def with_corrections_from(self, folder: Path) -> Self:
        """Return the data with an absolute path of the corrections. A relative one starts at the folder."""
        if not self.corrections:
            return self
        return self.model_copy(update={"corrections": str(folder / os.path.expanduser(self.corrections))})


Fit = Literal["crop", "pad", "squash"]
"""How an image is brought into the square that a backbone takes."""


Augment = Literal["crop", "flip", "turn"]


def with_fit(backbone: Choice, fit: Fit | None) -> Choice:
    """The backbone with the fit as its parameter. So the fit goes wherever the backbone goes, e.g. into adapters."""
    return Choice(name=backbone.name, params={**backbone.params, "fit": fit}) if fit else backbone


class Model(Frozen):
    """The frozen CLIP, its prompts, and the classes.

    fit: how an image becomes a square: `crop` keeps its middle, `pad` adds black borders, and `squash` distorts it.
    With null the backbone decides: SigLIP squashes, and most others crop.
    backbone: the frozen model: a plugin, or the name of a model on the Hugging Face hub. `auto` is that of
    `start_from`, or else the one that `init` would choose: `small` for icons, and SigLIP for all other images.
    inner_blocks: also encode statistics of three intermediate layers of the image tower, which keep the texture that
    the embedding has lost. `logistic` and FedCLIP's preset `narrow` use them, and so does `standardise`.
    standardise: an opening round averages the means and variances of the features, and the method then trains on
    standardised ones. It is on with a published backbone and one class per image, for the methods
    that docs/methods.md names. It needs the aggregator `mean`, a lossless codec, and no transforms.
    With privacy per image or group, it is on for all these methods: up to four rounds find the mean embedding from
    noisy sums, with any aggregator and codec, and without inner blocks. Privacy per owner rules it out.
    zero_shot_for_visitors: the highest weight of zero-shot's logits in the model for new and held-out owners.
    The run lowers it to keep every class. Methods that train the tower, variants or personal models cannot use it.
    prompts: texts with `{}` for the class name; their features are averaged.
    classes: the names of the classes, in their order; null takes the classes of all owners, sorted.
    """

    fit: Fit | None = None  # first, because `_complete` reads it
    backbone: Choice = Field(default=Choice(name=AUTO), validate_default=True)
    inner_blocks: bool = False
    standardise: bool = False
    zero_shot_for_visitors: Probability = 0.0
    prompts: tuple[str, ...] = ("a picture of a {}",)
    classes: tuple[Label, ...] | None = None

    @model_validator(mode="before")
    @classmethod
    def _accept_backbone_name(cls, value: object) -> object:
        return {"backbone": {"name": value}} if isinstance(value, str) else value

    @field_validator("backbone")
    @classmethod
    def _complete(cls, backbone: Choice, info: ValidationInfo) -> Choice:
        if re.fullmatch(HUB_NAME, backbone.name):
            backbone = Choice(name="open_clip", params={**backbone.params, "repo": backbone.name})
        return with_fit(backbone, info.data.get("fit"))

    @model_validator(mode="after")
    def _check_texts(self) -> Self:
        if self.classes is not None:
            if len(set(self.classes)) < max(1, len(self.classes)):
                raise ValueError("name at least two classes, each once")
            if clash := alike(self.classes):
                raise ValueError("classes {!r} and {!r} differ in {} only".format(*clash, difference(*clash)))
        if not self.prompts or any("{}" not in p for p in self.prompts):
            raise ValueError("each prompt needs a {} where the class name goes")
        return self


class Evaluate(Frozen):
    """every: evaluate each n-th version; 0: none before the last one. final: evaluate the last version.

    per_class: owners also report how many test images of each class are taken for which class. With `privacy`
    the default is false, except in a simulation.
    noisy_scores: with privacy per image or group, sites send noisy counts of the last version's right and wrong
    answers. That costs no more epsilon. It is on in such runs.
    patience: stop after so many evaluations in a row without a better validation score, once each live owner has its
    `rounds.min_updates`; null never stops early.
    score: what picks the best version and the thresholds. `accuracy` picks the version by the run's headline measure,
    so by the AUC with several labels. With another one, all classes count the same for `alone` and `personal`.
    thresholds: choose above which probability an image gets each label. `true` chooses on
    the validation images, by `score`. `auto` is for multi-label data, and its default with `logistic`. It also takes
    folds, and balances sensitivity and specificity unless `score` names another goal.
    alone: at the end, each owner compares the result with its local-only baseline, a model of its own images.
    personal: at the end, each owner adapts the joint model to its own images, and compares it as for `alone`.
    tuning_images: the sample size for tuning an owner's own model. An owner with over twice as many training images
    tries all settings on the sample, and then the best four (two without inner blocks) on all images. That is several
    times as fast. Null tries all settings on all images.
    test_share: test on this share of each owner's images, and train on all others. The test images then also calibrate
    the probabilities. A test split that comes with the data stays. Null splits 60/20/20. With privacy per patient or
    image, a hash draws about this share.
    all_images: train nothing, and let each site score the model of `start_from` on all images that it has not learned
    from. `quorate evaluate --at SITE` sets it.
    error_rate: the share of wrong answers to keep, such as 0.05. The model says *unsure* where it cannot. Half of the
    validation images then certify the rate, and do not choose the model.
    """

    every: NonNegativeInt = 5
    final: bool = True
    per_class: bool = True
    patience: PositiveInt | None = None
    score: Literal["accuracy", "balanced_accuracy", "f1", "auc"] = "accuracy"
    thresholds: bool | Literal["auto"] = False
    alone: bool = True
    personal: bool = False
    error_rate: float | None = Field(default=None, gt=0, lt=1)
    all_images: bool = False
    tuning_images: int | None = Field(default=None, ge=100)
    test_share: float | None = Field(default=None, ge=0.01, le=0.5)
    noisy_scores: bool = False

    @property
    def counts_validation(self) -> bool:
        """Whether every owner must report its predictions for the validation images, too."""
        return self.thresholds is True or self.score != "accuracy"

    @model_validator(mode="after")
    def _check_combination(self) -> Self:
        if (self.counts_validation or self.thresholds) and not self.per_class:
            raise ValueError("`score` and `thresholds` need counts by class, so `per_class` must be true")
        if self.personal and not self.final:
            raise ValueError("personal models are made in the last evaluation: set `final: true` or `personal: false`")
        if self.error_rate and not self.final:
            raise ValueError("the last evaluation certifies `error_rate`, so `final` must be true")
        if self.patience and not self.every:
            raise ValueError("patience counts evaluations, so `every` must be 1 or more")
        return self


class Simulate(Frozen):
    """The behaviour of simulated owners. The seed decides who is slow or absent, so a run can be repeated.

    Evaluations are never delayed. If all owners have left, the run fails within `deadline_s * (1 + retries)` seconds.

    latency: how long an owner takes, in seconds; with real workers its answer is admitted `latency * time_scale`
    seconds after it was asked, at the earliest. dropout: the probability that an owner never answers.
    presence: when an owner can be asked. One that leaves during a task answers when it comes back, if it does.
    time_scale: the real seconds for one simulated second, if the workers are real. A round that has its floor also
    waits for dropouts only `deadline_s * time_scale` seconds.
    """

    latency: Choice = Choice(name="none")
    presence: Choice = Choice(name="always")
    dropout: Probability = 0.0
    time_scale: float = Field(default=1.0, ge=0, le=1e6)


class Experiment(Frozen):  # noqa: PLW1641  its parameters are dicts, so it has no hash
    """A complete experiment. Either `data` or `sites` is set.

    name: what its runs are called. seed: decides who owns what, every order of images, and who answers in time.
    data: the images of a simulation, and who owns them. sites: the names of the sites that take part.
    objective: what an image has: one class (`single_label`), any number of them (`multi_label`), or `captions`.
    start_from: an earlier result whose model becomes version 0: the name or folder of a run, an adapter file, or the
    folder of an export. Images keep their parts. Unset, `model.prompts`, `inner_blocks` and `standardise` are as
    before, and `model.classes: null` stands for the earlier classes and then the new ones of the data.
    public: a data set of public images, for methods that need one; only workers of the pool read it.
    model: the frozen CLIP and its texts. method: what the owners train, and how the orchestrator aggregates it.
    use_all_labels: `logistic` or FedCLIP's preset `narrow` learns from all images, and cross-validation tests it
    (docs/reference/how-logistic-works.md). With privacy per image or patient, `logistic` also trains on the
    validation images. Other methods cannot use the key, nor can runs with `evaluate.patience` or
    `evaluate.thresholds: true`, which need validation images.
    `auto` is `true`, unless the run finds at its start that there are too many images, classes or
    owners for folds.
    augment: random changes of the training images, for a method that trains the image tower. `crop` keeps 70 % or more
    of an image, `flip` swaps left and right, and `turn` rotates by quarters. Name only those that keep an image's
    class. The method `lora` takes `[crop]` by default.
    rounds: when a round closes. selector: whom to ask. aggregator: how many updates become one step.
    codec: how an update is compressed. transforms: steps applied to an update before compression, such as clipping.
    privacy: differential privacy per owner, image or patient. secure_aggregation: masks each update, so that the
    orchestrator works with sums; `true` takes the defaults.
    evaluate: when owners measure the accuracy. simulate: how slow simulated owners are; null is as fast as they are.
    start_s: how many seconds the sites have to answer at the start of a run, before version 0. With the default,
    a run waits only one deadline for a site that is offline.
    pause_s: how long a version waits for absent sites that it needs, before `rounds.retries` count.
    device: where owners train: `cpu`; `cuda`, which needs workers with a GPU; or `auto`, each worker's GPU if it has
    one and training there is faster.
    """

    name: TypedName
    seed: int = Field(default=0, ge=0, le=2**53)
    data: Data | None = None
    objective: Objective = "single_label"
    public: Choice | None = None
    model: Model = Model()
    start_from: str | None = None
    method: Choice
    use_all_labels: BoolOrAuto = False
    augment: tuple[Augment, ...] = ()
    rounds: Rounds = Rounds()
    selector: Choice = Choice(name="uniform")
    aggregator: Choice = Choice(name="mean")
    codec: Choice = Choice(name="raw")
    transforms: tuple[Choice, ...] = ()
    privacy: Privacy | None = None
    secure_aggregation: SecureAggregation | None = None
    evaluate: Evaluate = Evaluate()
    simulate: Simulate | None = None
    sites: tuple[TypedName, ...] | None = None
    start_s: Seconds = Field(default=START_S, gt=0)
    pause_s: Seconds = WEEK_S
    device: Literal["auto", "cpu", "cuda"] = "auto"
    legacy: SkipJsonSchema[tuple[Legacy, ...]] = Field(default=(), exclude_if=operator.not_)  # set by a migration

    _written: frozenset[str] | None = PrivateAttr(default=None)

    def __eq__(self, other: object) -> bool:
        """It makes no difference which keys were written."""
        return isinstance(other, Experiment) and vars(self) == vars(other)

    @classmethod
    def from_stored(cls, values: object) -> Self:
        """The experiment that a run of any format has stored. Raises ValidationError."""
        return cls.model_validate(experiments.stored(values))

    def resolved_from(self, written: frozenset[str]) -> Self:
        """Return a copy that knows the dotted keys of its file, which `continuing` needs."""
        resolved = self.model_copy()
        resolved._written = written
        return resolved

    def continuing(self, stored: "Experiment") -> Self:
        """This experiment as it continues a stored one, which keeps the values that the loader chose for it."""
        continued = self.model_copy(update={"legacy": stored.legacy})
        if self.secure_aggregation and not self.privacy:  # the file has no say about folds then
            continued = continued.with_all_labels(stored.use_all_labels)._inheriting(stored, ["evaluate.test_share"])
        if self.start_from:
            continued = continued._inheriting(stored, ["model.prompts", "model.inner_blocks", "model.standardise"])
            continued = with_values(continued, {"model.classes": self.model.classes or stored.model.classes})
        if "defaults" in stored.legacy and self._written is not None:
            of_rounds = ("restart", "max_staleness", "min_updates", *(COUNTS if self.data else ()))
            once_chosen = continued._inheriting(stored, ["evaluate.per_class", *(f"rounds.{key}" for key in of_rounds)])
            return once_chosen._with_choices_of(stored, self._written)
        return continued._with_sizes_of(stored)

    def _with_choices_of(self, stored: "Experiment", written: frozenset[str]) -> Self:
        """With the stored value for each key that the loader has chosen. The counts may grow with the sites."""
        keys = (*_CHOSEN, *(key for key in _PROTECTIONS if getattr(self, key) and getattr(stored, key)))
        kept = {key: _merged_field(self, stored, key, key, written) for key in keys}
        if len(self.sites or ()) > len(stored.sites or ()):
            growing = (key for key in COUNTS if key not in stored.protected_counts)
            counts = {key: max(getattr(self.rounds, key), getattr(kept["rounds"], key)) for key in growing}
            kept["rounds"] = kept["rounds"].model_copy(update=counts)
        return self.model_copy(update=kept)

    def _inheriting(self, stored: "Experiment", keys: Iterable[str]) -> Self:
        return with_unset(self, {key: operator.attrgetter(key)(stored) for key in keys})

    def _with_sizes_of(self, stored: "Experiment") -> Self:
        """With the stored defaults that follow from data and sites, which may grow; unchanged if other keys differ."""
        is_weakly_masked = self.secure_aggregation and stored.rounds.floor == 2  # keeping that must be a choice
        at_sites = () if is_weakly_masked else stored.protected_counts
        of_rounds = (f"rounds.{key}" for key in (COUNTS if self.data else (*at_sites, "restart", "short_tasks")))
        kept = self._inheriting(stored, ["use_all_labels", "evaluate.tuning_images", *of_rounds])
        ours, theirs = (e.model_dump(mode="json", exclude={"rounds", "sites"}) for e in (kept, stored))
        return kept if ours == theirs and not any(kept.rounds.conflicts()) else self

    @property
    def method_profile(self) -> MethodProfile:
        """The facts that its method states."""
        return profile_of(self.method.name)

    @property
    def unit_privacy(self) -> Privacy | None:
        """Its privacy, if that hides an image or a group."""
        return self.privacy if self.privacy and self.privacy.is_per_unit else None

    @property
    def makes_personal_models(self) -> bool:
        """Whether owners adapt the last version. A site always does with noise, which costs it accuracy at home."""
        is_noisy_site = bool(self.sites and self.unit_privacy) and self.objective != "captions"
        return self.evaluate.personal or (is_noisy_site and not self.evaluate.all_images)

    @property
    def protected_counts(self) -> tuple[str, ...]:
        """The keys of `rounds` that cannot change during the run, because its protection rests on them."""
        if self.privacy:
            return ("floor", "quorum")
        return ("floor",) if self.secure_aggregation else ()

    @property
    def is_logistic_on_labels(self) -> bool:
        """Whether `logistic` learns several labels, for which it chooses thresholds by default."""
        return self.objective == "multi_label" and self.method_profile.tunes_by_validation

    @property
    def may_lack_validation(self) -> bool:
        """Whether its split may have no validation images on purpose. A run can inherit one with `start_from`."""
        may_inherit = self.start_from and (self.method_profile.test_share or self.model.standardise)
        return bool(self.evaluate.test_share or may_inherit)

    @property
    def chooses_folds(self) -> bool:
        """Whether `use_all_labels` is `auto`."""
        return isinstance(self.use_all_labels, str)

    def with_all_labels(self, uses_all: BoolOrAuto) -> Self:
        """The experiment with this value for `use_all_labels`."""
        return self.model_copy(update={"use_all_labels": uses_all})

    @field_validator("secure_aggregation", mode="before")
    @classmethod
    def _accept_switch(cls, value: object) -> object:
        return {} if value is True else None if value is False else value

    @model_validator(mode="after")
    def _check_combination(self, info: ValidationInfo) -> Self:
        if len(self.model.classes or ()) == 1 and self.objective != "multi_label":
            raise ValueError("model: name at least two classes, each once")
        if (self.data is None) == (self.sites is None):
            raise ValueError("give either `data` (for simulated owners) or `sites` (each has its own data)")
        if self.sites is not None and len(set(self.sites)) < max(1, len(self.sites)):
            raise ValueError("name at least one site, each once")
        if info.context != UNRESOLVED and (conflict := next(self.conflicts(), "")):
            raise ValueError(conflict)
        return self

    def conflicts(self) -> Iterator[str]:
        """Yield a sentence for each key of `evaluate` that the other sections rule out."""
        if self.objective == "captions" and (self.evaluate.counts_validation or self.evaluate.personal):
            yield "captions have no classes: leave out evaluate.score, thresholds and personal"
        if self.evaluate.thresholds == "auto" and self.objective != "multi_label":
            yield "evaluate.thresholds: auto is for several labels per image; write true, or leave it out"
        if self.privacy and self.evaluate.thresholds:
            yield "the privacy budget does not cover evaluate.thresholds: leave it out"
        spec = self.evaluate
        if spec.all_images and (self.rounds.versions or not (self.start_from and self.sites)):
            yield "evaluate.all_images needs `sites`, `start_from` and rounds.versions: 0"
        if spec.all_images and (spec.alone or spec.personal or spec.counts_validation or spec.thresholds):
            yield "evaluate.all_images needs `alone: false`, and takes no personal, score or thresholds"


def _merged_field(asked: Frozen, stored: Frozen, key: str, path: str, written: frozenset[str]) -> Any:
    """A plain default is no choice of the loader. If the stored value is another, the user has deleted it."""
    value = getattr(asked, key)
    is_plain = value == type(asked).model_fields[key].get_default(call_default_factory=True)
    return value if is_plain else _merged(value, getattr(stored, key), path, written)


def _merged(asked: Any, stored: Any, path: str, written: frozenset[str]) -> Any:
    """The stored value wherever the loader has chosen the asked one, and the asked value elsewhere."""
    is_same_kind = type(asked) is type(stored) and getattr(asked, "name", None) == getattr(stored, "name", None)
    if is_same_kind and isinstance(asked, Frozen):
        fields = {key: _merged_field(asked, stored, key, f"{path}.{key}", written) for key in vars(asked)}
        return asked.model_copy(update=fields)
    if is_same_kind and isinstance(asked, dict):
        merged = {key: _merged(value, stored.get(key), f"{path}.{key}", written) for key, value in asked.items()}
        return {key: value for key, value in merged.items() if value is not None or key in stored}
    return asked if any(f"{key}.".startswith(f"{path}.") for key in written) else stored


def with_default[Section: Frozen](section: Section, key: str, value: object) -> Section:
    """The section with this value, unless it sets the key itself. The key still counts as unset."""
    if key in section.model_fields_set:
        return section
    changed = section.model_copy(update={key: value})
    changed.model_fields_set.discard(key)
    return changed


def with_values[Section: Frozen](whole: Section, values: Mapping[str, object], *, only_unset: bool = False) -> Section:
    """Return an experiment or a setting with these values, by their dotted keys."""

    def changed(section: Frozen | dict[str, Any], path: str, value: object) -> Any:
        key, _, rest = path.partition(".")
        if isinstance(section, dict):
            return section if only_unset and key in section else section | {key: value}
        if rest:
            return section.model_copy(update={key: changed(getattr(section, key), rest, value)})
        return with_default(section, key, value) if only_unset else section.model_copy(update={key: value})

    for key, value in values.items():
        whole = changed(whole, key, value)
    return whole


def with_unset[Section: Frozen](whole: Section, values: Mapping[str, object]) -> Section:
    """The same, wherever it sets no value itself. The keys still count as unset."""
    return with_values(whole, values, only_unset=True)


StoredExperiment = Annotated[Experiment, BeforeValidator(experiments.stored)]
"""An experiment in stored JSON of any format."""


class Setting(Frozen):
    """What workers get: the stored experiment, and the classes and the backbone's fingerprint that were agreed on.

    Both are null in a `describe` task, which asks for them.
    split: the part of each image, in a simulation. earlier: the run that this one starts from.
    flags: the model may have an outline of the training images.
    left_out_labels: labels that too few owners record for masks to hide their sums. They count as unknown everywhere.
    penalty_unit: what the run has chosen for the method's parameter of that name.
    constants_once: an owner's constants enter only the first masked sum.
    uses_half: only in stored runs: the early model has learned from half of the images.
    first_version: the version from which the training has started anew. It has the model of version 0, and
    `rounds.versions` counts from it. It only occurs with `rounds.restart`.
    lacks: in the evaluation of an early model, the sites that are still to join.
    """

    experiment: StoredExperiment
    classes: tuple[str, ...] | None = None
    fingerprint: str | None = None
    split: SplitRecord | None = Field(default=None, exclude_if=lambda split: split is None)
    earlier: EarlierRun | None = Field(default=None, exclude_if=lambda earlier: earlier is None)
    flags: bool = Field(default=False, exclude_if=operator.not_)
    left_out_labels: tuple[str, ...] = Field(default=(), exclude_if=operator.not_)
    penalty_unit: Literal["step"] | None = Field(default=None, exclude_if=operator.not_)
    constants_once: bool = Field(default=False, exclude_if=operator.not_)
    uses_half: bool = Field(default=False, exclude_if=operator.not_)
    first_version: int = Field(default=0, ge=0, exclude_if=operator.not_)
    lacks: tuple[str, ...] = Field(default=(), exclude_if=operator.not_)

    @property
    def last_version(self) -> int:
        """The version with which the run ends, unless it stops earlier."""
        return self.first_version + self.experiment.rounds.versions


LookAlikeAnswer = Literal["group", "distinct"]


class SiteData(Frozen):
    """The contents of a site.yaml, which never leave the site.

    data: the images. Without a partition the site is one owner with the name of the site; with a partition it is
    several, called `<site>.<name>`. private: the folder for private state and for the records of splits.
    keep_days: when a run begins, the private state of runs unused for this many days is deleted; null keeps all.
    plugins: the `package.module:Class` names that tasks may load here besides the built-in plugins.
    key_holder: the lines that `quorate key-holder enrol` prints; the site then sends updates only by secure
    aggregation with this key holder. With `protection: noise`, it also sends unmasked ones that have all the noise.
    endpoints: the URLs of black-box models to which an experiment may send the images of this site.
    share_domains: tell runs the names of the domains, which may be those of folders.
    classes: the classes whose names the owner has confirmed. A site at the level `noise` names no others.
    look_alikes: the owner's answer at the level `noise` if pictures look like copies, or if patients share one. `group`
    adopts the groups that the site finds, as `fixed-groups.csv` in `private`. `distinct` confirms that they differ.
    policy: which runs the site works for, and what it tells them.
    """

    data: Data
    private: Path = Path("private")
    keep_days: int | None = Field(default=None, ge=1)
    plugins: tuple[str, ...] = ()
    endpoints: tuple[str, ...] = Field(default=(), exclude_if=lambda urls: not urls)
    key_holder: Enrolment | None = Field(default=None, exclude_if=lambda enrolment: enrolment is None)
    share_domains: bool = Field(default=False, exclude_if=operator.not_)
    classes: tuple[Label, ...] | None = Field(default=None, exclude_if=lambda classes: classes is None)
    look_alikes: LookAlikeAnswer | None = Field(default=None, exclude_if=operator.not_)
    policy: Policy = Field(default=Policy(), exclude_if=lambda policy: policy == Policy())

    @model_validator(mode="before")
    @classmethod
    def _keep_masks(cls, values: object) -> object:
        """An owner who has written an enrolment and an epsilon, but no level, has chosen both noise and masks."""
        if not (isinstance(values, dict) and values.get("key_holder")):
            return values
        policy = values.get("policy")
        if isinstance(policy, dict) and policy.get("epsilon") and not policy.get("protection"):
            return values | {"policy": policy | {"masks": True}}
        return values
