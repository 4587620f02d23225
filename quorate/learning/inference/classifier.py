"""Classifies image files with an adapter on its backbone, with the same probabilities as in its run."""

import copy
import io
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import closing, nullcontext
from dataclasses import dataclass, field, replace
from itertools import accumulate, islice
from pathlib import Path
from typing import Any

import torch
from PIL import Image
from pydantic import ValidationError
from torch import nn

from quorate.compute.device import CPU, within_memory
from quorate.compute.tensors import Tensors, below
from quorate.data.encoding._statistics import UnitParts, image_features
from quorate.data.encoding.features import Features
from quorate.data.encoding.lazy_images import in_batches, pixel_stream
from quorate.infra.plugins import load
from quorate.learning.inference._any_device import forget_device
from quorate.learning.inference._familiar import distance_of
from quorate.learning.inference._flags import Flags
from quorate.learning.inference.adapter_file import Adapter, is_own, personal_steps, shared_part
from quorate.learning.inference.tuned_tower import TunedTower
from quorate.learning.linear.personal_model import PersonalModel, fits
from quorate.learning.linear.visitors import can_mix, with_zero_shot
from quorate.learning.method import Method
from quorate.learning.objectives import log_odds
from quorate.learning.opening import with_opening
from quorate.learning.setting import Setting, agree
from quorate.learning.training import one_thread
from quorate.models._clip import Clip
from quorate.models._inner_blocks import inner_blocks
from quorate.models._reproducible import one_by_one
from quorate.schemas import experiment
from quorate.schemas.adapter import PERSONAL, PRIVATE, AdapterFacts
from quorate.schemas.advice import Flag, Wording
from quorate.schemas.base import Choice
from quorate.schemas.delivery import for_predicting
from quorate.schemas.errors import ConfigError, DataError, PluginError
from quorate.schemas.experiment import Experiment, Model
from quorate.schemas.messages import ALL
from quorate.schemas.objective import THRESHOLD, Objective
from quorate.schemas.validation_errors import error_text, shorten

TOGETHER = 64
"""Images that the module gets at the same time. With 336 pixels a side they take 87 MB."""


@dataclass(frozen=True)
class Answer:
    """What a model says about one image. A flag is None if the model does not have it.

    probabilities: of the classes, float32 (K,).
    unfamiliar: the image is unlike those of the training. unsure: at such images the model cannot keep its error rate.
    """

    probabilities: torch.Tensor
    unfamiliar: bool | None = None
    unsure: bool | None = None


class Probabilities(nn.Module):
    """Softmax of a method's logits: raw features float32 (B, D) -> probabilities of the classes (B, K).

    Features are rounded to half precision first, like those that the adapter was trained on. cached: if false, the
    input is preprocessed images, float32 (B, 3, H, W), which are not rounded. With several labels each class has a
    probability of its own. With captions there are no classes, and the result is the embedding (B, E) whose product
    with the embedding of a text is its logit. temperature: divides the logits of a single label.
    """

    def __init__(
        self, logits: nn.Module, *, cached: bool = True, objective: Objective = "single_label", temperature: float = 1.0
    ) -> None:
        super().__init__()
        self.logits, self.cached, self.objective, self._temperature = logits, cached, objective, temperature

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """(B, D) or (B, 3, H, W) -> (B, K)."""
        logits: torch.Tensor = self.logits(x.half().float() if self.cached else x)
        if self.objective == "captions":
            return logits
        if self.objective == "multi_label":
            return log_odds(logits).sigmoid()
        return (logits / self._temperature).softmax(dim=1)


class _TextLogits(nn.Module):
    """Embeddings (B, E) -> logits (B, K) for the embeddings of K texts."""

    texts: torch.Tensor

    def __init__(self, texts: torch.Tensor) -> None:
        super().__init__()
        self.register_buffer("texts", texts)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return x @ self.texts.T


@dataclass(frozen=True)
class Unreadable:
    """An image file that could not be read, and why."""

    why: str


def readable[T](results: Iterable[T | Unreadable]) -> list[T]:
    """The result for each image. Raises DataError at the first image that cannot be read."""
    found = []
    for result in results:
        if isinstance(result, Unreadable):
            raise DataError(result.why)
        found.append(result)
    return found


@dataclass(frozen=True)
class Classifier:
    """An adapter on its backbone. Other images in the same batch change a probability in the last bits at most.

    _tuned: with the method `lora`, the module in two parts that are faster: a backbone, and a head on the CPU.
    tuned_tower: the parts of the module for an export, if it has changed the weights of the image tower.
    text_side: from unit text features to embeddings, if a model of captions has one (see `learning.captions`).
    """

    facts: AdapterFacts
    features: Features
    module: Probabilities
    _flags: Flags = field(default_factory=lambda: Flags(None, None))
    _tuned: tuple[Clip, Probabilities] | None = None
    tuned_tower: TunedTower | None = None
    text_side: nn.Module | None = None

    def embed_texts(self, texts: Sequence[str]) -> torch.Tensor:
        """A unit embedding for each text, float32 (M, E)."""
        rows = {text: row for row, text in enumerate(dict.fromkeys(texts))}
        features = self.features.texts(list(rows), ("{}",))[[rows[text] for text in texts]]
        with one_thread(), torch.no_grad():
            return features if self.text_side is None else self.text_side(features)

    def among(self, texts: Sequence[str]) -> "Classifier":
        """The classifier that chooses among texts. Only one that was trained on captions takes them, and needs them.

        Raises ConfigError.
        """
        if self.facts.objective != "captions":
            if texts:
                raise ConfigError("this adapter knows only the classes of its run", hint="leave out the texts")
            return self
        if isinstance(texts, str) or len(set(texts)) < max(2, len(texts)):
            message = "this adapter was trained on captions, so it needs two or more different texts to choose from"
            hint = Flag("text", ["a red car", "a boat"]) + Wording(", or texts=[...] in Python", python="")
            raise ConfigError(message, hint=hint)
        logits = nn.Sequential(self.module.logits, _TextLogits(self.embed_texts(texts)))
        facts = self.facts.model_copy(update={"classes": tuple(texts)})
        return replace(self, facts=facts, module=Probabilities(logits, cached=self.module.cached).eval())

    def labels(self, probabilities: Sequence[float]) -> list[str]:
        """The classes whose probabilities are above their thresholds, in the order of the classes."""
        thresholds = self.facts.thresholds or [THRESHOLD] * len(probabilities)
        return [name for name, p, least in zip(self.facts.classes, probabilities, thresholds, strict=True) if p > least]

    @property
    def _image_features(self) -> Features:
        return image_features(self.features, with_statistics=self.facts.inner_blocks)

    @property
    def _blocks(self) -> tuple[int, ...]:
        """The inner blocks whose statistics the module takes."""
        return inner_blocks(self.features.backbone).numbers if self.facts.inner_blocks else ()

    @property
    def widths(self) -> tuple[int, ...]:
        """The lengths of the parts of a feature: the embedding, and then the statistics of inner blocks."""
        backbone = self.features.backbone
        return (backbone.dim, *(inner_blocks(backbone).statistics if self.facts.inner_blocks else ()))

    def inputs_of_head(self, features: torch.Tensor) -> torch.Tensor:
        """Raw features (B, D) as a PersonalModel on top of this model gets them."""
        x = features.half().float()
        return UnitParts(self.widths).forward(x) if self.facts.inner_blocks else x

    def classify(self, paths: Sequence[Path]) -> Iterator[torch.Tensor | Unreadable]:
        """For each image file, in order, its probabilities float32 (K,), or why it cannot be read."""
        for answer in self._answers(paths):
            yield answer if isinstance(answer, Unreadable) else answer.probabilities

    def _answers(self, paths: Iterable[Path]) -> Iterator[Answer | Unreadable]:
        """As `classify`, with the flags. Later files are decoded while the tower computes."""
        if self.module.cached:
            inputs = self._image_features.stream(paths)
        else:
            inputs = pixel_stream(paths, self.features.backbone, TOGETHER)
        with closing(inputs):
            while some := list(islice(inputs, TOGETHER)):
                readable = [x for x in some if isinstance(x, torch.Tensor)]
                answers = iter(self._answers_to(torch.stack(readable)) if readable else ())
                yield from (Unreadable(str(x)) if isinstance(x, DataError) else next(answers) for x in some)

    def _answers_to(self, inputs: torch.Tensor) -> list[Answer]:
        """inputs: those of the module, raw features or preprocessed images."""
        module, device = self.module, self.device
        if self._tuned:
            backbone, module = self._tuned
            with one_by_one() if len(inputs) == 1 else nullcontext():
                inputs, device = backbone.encode_images(inputs), CPU
        with one_thread(), torch.no_grad():
            module, answers = module.to(device), []
            for x in in_batches(inputs):
                probabilities = within_memory(module, x.to(device)).cpu()
                flags = self._flags(x.cpu(), probabilities)
                for i, row in enumerate(probabilities):
                    answers.append(Answer(row, **{name: bool(flag[i]) for name, flag in flags.items()}))
            return answers

    @property
    def device(self) -> torch.device:
        """Where the module computes. One that takes images has a whole image tower, and is where the backbone is."""
        return CPU if self.module.cached else self.features.backbone.device

    def program(self) -> bytes:
        """The module as a torch.export archive, from features (B, D) or images to probabilities (B, K), for any B.

        The graph holds everything, also the class texts, so it runs without Quorate. It names no device. Raises
        ConfigError if torch cannot export the method's model.
        """
        return self._exported(self.module.cpu(), self._example)

    @property
    def _example(self) -> torch.Tensor:
        """An input of the module."""
        backbone = self._image_features.backbone
        one = torch.zeros(backbone.dim) if self.module.cached else backbone.preprocess(Image.new("RGB", (64, 64)))
        return torch.stack([one, one])

    def _exported(self, module: nn.Module, *inputs: torch.Tensor) -> bytes:
        sizes = ({0: torch.export.Dim("images")},) * len(inputs)
        try:
            program = torch.export.export(module, inputs, dynamic_shapes=sizes)
            forget_device(program)
            for node in program.graph.nodes:
                node.meta.pop("stack_trace", None)  # paths of this machine
            archive = io.BytesIO()
            torch.export.save(program, archive)
        except Exception as e:  # torch raises dozens of kinds
            reason = " ".join(str(e).split())[:200]
            raise ConfigError(f"torch.export cannot export method {self.facts.method.name}: {reason}") from e
        return archive.getvalue()


def classifier(adapter: Adapter, cache: Path, allowed: Collection[str] | None = ()) -> Classifier:
    """Load the backbone that the adapter names, and attach the adapter.

    allowed: which plugins from outside of Quorate (`module:Class`) may be loaded; None allows all. Raises ConfigError
    (PluginError), also if the backbone's fingerprint is not that of the run.
    """
    facts = adapter.facts
    features = Features(_loaded("quorate.models", facts.backbone, allowed), cache)
    if features.backbone.fingerprint != facts.backbone_fingerprint:
        here, there = features.backbone.fingerprint[:12], facts.backbone_fingerprint[:12]
        hint = "use the weights of the run; other weights may have the same name"
        raise ConfigError(f"the backbone {facts.backbone.name!r} here is {here}, the adapter's is {there}", hint=hint)
    return attached(adapter, features, allowed)


def attached(adapter: Adapter, features: Features, allowed: Collection[str] | None = ()) -> Classifier:
    """Attach the adapter to its backbone, with the class texts of its run. See `classifier` for the rest."""
    facts = adapter.facts
    adapter = Adapter(facts, for_predicting(facts.method.name, adapter.tensors))  # an export would hold the rest
    setting = agree(_setting(facts), features)
    method: Method = _loaded("quorate.learning.methods", facts.method, allowed)
    if facts.standardised:
        method = with_opening(method)
    if method.traits.mixed:
        method = method.variant(facts.group or ALL, facts.client or "")
    if facts.inner_blocks and not (method.traits.inner_blocks and setting.statistics):
        raise ConfigError("the adapter takes statistics of inner blocks, but its method or its backbone has none")
    if facts.zero_shot_share and not can_mix(method):
        raise ConfigError("the adapter has a share of zero-shot, but its method cannot be mixed with that")
    shared = shared_part(adapter)
    private, personal = below(PRIVATE, adapter.tensors), personal_steps(adapter.tensors)
    widths = (setting.dim, *setting.statistics)
    if not _steps_fit(personal, facts, len(setting.texts), sum(widths) if method.traits.cached else None):
        raise ConfigError("the tensors of the personal model do not fit the classes and the backbone of the adapter")
    if contradiction := _contradiction(adapter, method, setting, shared, private):
        raise ConfigError(f"the adapter does not belong to method {facts.method.name}: {contradiction}")
    settled, tower = _settled(facts, method, setting, shared, private)
    text_side = getattr(settled, "text_side", None)
    if tower and (personal or facts.zero_shot_share):
        tower = replace(tower, head=None)
    settled = with_zero_shot(settled, setting, facts.zero_shot_share)
    for step in personal:
        settled = PersonalModel(settled, step)
    if setting.statistics:
        settled = nn.Sequential(UnitParts(widths), settled)
    temperature = facts.doubt.temperature if facts.doubt else 1.0
    module = Probabilities(settled, cached=method.traits.cached, objective=facts.objective, temperature=temperature)
    flags = Flags(facts.doubt, distance_of(shared | below(PERSONAL, adapter.tensors), widths))
    tuned = _in_two_parts(module, features.backbone) if method.traits.probes else None
    return Classifier(facts, features, module.eval().requires_grad_(False), flags, tuned, tower, text_side)


def _settled(
    facts: AdapterFacts, method: Method, setting: Setting, shared: Tensors, private: Tensors
) -> tuple[nn.Module, TunedTower | None]:
    """The method's model without what only training needs, such as the text tower. Raises ConfigError."""
    try:
        module = method.personal(setting, facts.group or ALL, shared, private)
        settled: nn.Module = getattr(module, "settled", lambda: module)()
    except Exception as e:  # whatever a method or torch raises here, these are not the method's tensors
        reason = " ".join(str(e).split())[:200]
        raise ConfigError(f"the tensors of the adapter do not fit method {facts.method.name}: {reason}") from e
    is_trained = bool(private) or method.traits.trains_shared
    return settled, TunedTower.of(module, settled) if is_trained else None


def _in_two_parts(module: Probabilities, backbone: object) -> tuple[Clip, Probabilities] | None:
    """See `Classifier`; None for a personal model, or a backbone from outside."""
    if not (isinstance(backbone, Clip) and isinstance(module.logits, nn.Sequential)):
        return None
    tower, head = module.logits
    return backbone.with_tower(tower), Probabilities(copy.deepcopy(head), cached=False, temperature=module._temperature)


def _steps_fit(steps: Sequence[Tensors], facts: AdapterFacts, logits: int, dim: int | None) -> bool:
    """Whether there is a PersonalModel for each adaptation, after at most one of the run, and each has its classes."""
    added = [len(step.new_classes) for step in facts.adaptations]
    added = [0, *added] if len(steps) > len(added) else added
    sizes = [logits + total for total in accumulate(added)]
    return len(steps) == len(sizes) and all(fits(step, size, dim) for step, size in zip(steps, sizes, strict=True))


def _contradiction(adapter: Adapter, method: Method, setting: Setting, shared: Tensors, private: Tensors) -> str:
    """Why no run of the method could have made the adapter, or an empty string.

    Finds only what the method would silently ignore. Other contradictions fail when the tensors are loaded.
    """
    facts = adapter.facts
    if facts.objective not in method.traits.objectives:
        return f"the method does not have the objective {facts.objective}"
    personal = method.has_personal_models
    if private and not personal:
        return "the adapter is one owner's, but the method has no personal models"
    if (len(shared) < len(adapter.tensors)) != is_own(facts):
        return "the adapter has either the name or the tensors of an owner, but not both"
    if facts.group is not None and not method.traits.groups:
        return f"the adapter is the variant {facts.group}, but the method has no variants"
    if personal and _form(shared, facts) != _form(next(iter(method.init(setting).tensors.values())), facts):
        return "the names or shapes of its tensors differ from those of version 0"
    return ""


def _form(tensors: Tensors, facts: AdapterFacts) -> dict[str, torch.Size]:
    return {name: t.shape for name, t in for_predicting(facts.method.name, tensors).items()}


def _loaded(package: str, choice: Choice, allowed: Collection[str] | None) -> Any:
    if ":" in choice.name and allowed is not None and choice.name not in allowed:
        hint = "if you trust it: " + Flag("plugin", shorten(choice.name))
        raise PluginError(f"the adapter needs {shorten(choice.name)}, which is not part of Quorate", hint=hint)
    return load(package, choice, allowed=allowed)


def _setting(facts: AdapterFacts) -> experiment.Setting:
    """The setting of the run, as far as the adapter's facts determine it."""
    try:
        model = Model(
            fit=facts.fit,
            backbone=facts.backbone,
            inner_blocks=facts.inner_blocks,
            prompts=facts.prompts,
            classes=facts.classes_of_run or None,
        )
        original = Experiment(
            name=facts.run,
            seed=facts.seed,
            method=facts.method,
            model=model,
            sites=(facts.run,),
            objective=facts.objective,
        )
    except ValidationError as e:
        raise ConfigError(f"the adapter's facts are not valid: {error_text(e, Experiment)}") from None
    return experiment.Setting(experiment=original, classes=facts.classes_of_run, fingerprint=facts.backbone_fingerprint)
