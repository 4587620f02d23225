"""Checks, before any training, whether a backbone can tell the classes of a run apart by their texts."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

import torch
from PIL import Image

from quorate.data.class_names import (
    PUBLISHED,
    USE_WORDS,
    join_quoted,
    name_warnings,
    names_without_words,
)
from quorate.learning.method import Method
from quorate.learning.setting import Setting
from quorate.learning.unused_params import own_warnings, under
from quorate.models._base import Backbone
from quorate.models._inner_blocks import why_no_blocks
from quorate.schemas.advice import Flag, Wording
from quorate.schemas.errors import ConfigError
from quorate.schemas.messages import ALL

SAME = 0.9999
"""From this cosine on, two texts count as the same. A CLIP puts even synonyms far below it."""

NEAR = 0.98
"""From this cosine on, zero-shot often confuses two classes."""

SHORT = 44
"""Characters that fit into every text tower: the bundled one reads 22 tokens, and few tokens have only one letter."""

REAL_CLIP = Wording(f"model: {{backbone: {PUBLISHED}}}", datasets=Flag("backbone", PUBLISHED))
"""The line of an experiment that selects a CLIP trained on photographs."""


@dataclass(frozen=True)
class ClassCheck:
    """refused: why training cannot work, or None. warnings: sentences about what makes it harder."""

    refused: ConfigError | None
    warnings: tuple[str, ...]


def check_classes(setting: Setting, method: Method, backbone: Backbone) -> ClassCheck:
    """Whether the method can learn to tell the classes apart, and which of its parameters have no effect."""
    found = (_check_texts if setting.has_text else _check_without_texts)(setting, method, backbone)
    of_params = under("method.params", own_warnings(method, "model_warnings", setting))
    return replace(found, warnings=(*of_params, *found.warnings))


def _check_without_texts(setting: Setting, method: Method, backbone: Backbone) -> ClassCheck:
    """Catch a method from outside that needs texts, although its profile does not say so."""
    if len(setting.texts) < 2 or _can_learn(setting, method, backbone, 0, 1):
        return ClassCheck(None, ())
    name = setting.experiment.method.name
    error = f"method {name} tells classes apart only by their texts, but the backbone has no text tower"
    return ClassCheck(ConfigError(error, hint="use method logistic, or a CLIP"), ())


def _check_texts(setting: Setting, method: Method, backbone: Backbone) -> ClassCheck:
    """Whether the method can learn to tell apart the classes whose texts look the same to the backbone."""
    if setting.experiment.objective == "captions":
        return ClassCheck(None, ())
    if setting.experiment.objective == "multi_label":  # the neutral text is no class
        setting = replace(setting, classes=setting.classes[:-1], texts=setting.texts[:-1])
    same = [g for g in _groups(setting.texts, SAME) if not _can_learn(setting, method, backbone, *g[:2])]
    hopeless = {setting.classes[i] for group in same for i in group}
    warnings = tuple(_warnings(setting, backbone, [name for name in setting.classes if name not in hopeless]))
    if setting.experiment.model.inner_blocks and method.traits.inner_blocks and not setting.statistics:
        reason = why_no_blocks(backbone, _clip(setting))
        warnings += (f"model.inner_blocks has no effect, because {reason}: the run uses its embedding",)
    if not same:
        return ClassCheck(None, warnings)
    names = [setting.classes[i] for i in same[0]]
    reason = f"method {setting.experiment.method.name} tells classes apart only by their texts"
    error = f"the classes {join_quoted(names)} look the same to {_clip(setting)}, and {reason}"
    return ClassCheck(ConfigError(error, hint=_hint(setting, backbone, names)), warnings)


@dataclass(frozen=True)
class CutPrompt:
    """A prompt that is too long for the text tower with some classes.

    classes: those whose text is cut off. unread: those of them whose name is cut off too.
    """

    prompt: str
    classes: tuple[str, ...]
    unread: tuple[str, ...]


def cut_prompts(backbone: Backbone, classes: Sequence[str], prompts: Sequence[str]) -> list[CutPrompt]:
    """The prompts that are too long. Raises ConfigError."""
    too_long = []
    for prompt in prompts:
        texts = {name: prompt.replace("{}", name) for name in classes}
        until_name = {name: prompt.partition("{}")[0] + name for name in classes}
        cut, unread = set(backbone.overlong([*texts.values()])), set(backbone.overlong([*until_name.values()]))
        if cut:
            affected = tuple(name for name in classes if texts[name] in cut)
            too_long.append(CutPrompt(prompt, affected, tuple(n for n in affected if until_name[n] in unread)))
    return too_long


def _clip(setting: Setting) -> str:
    backbone = setting.experiment.model.backbone
    return f"the CLIP {backbone.params.get('repo') or backbone.name}"


def _groups(texts: torch.Tensor, least: float) -> list[list[int]]:
    """Groups of two or more classes whose texts have at least this cosine with the first of the group."""
    first = [(rows @ texts.T >= least).byte().argmax(dim=1) for rows in torch.split(texts, 1024)]
    groups = defaultdict(list)
    for i, one in enumerate(torch.cat(first).tolist()):
        groups[one].append(i)
    return [group for group in groups.values() if len(group) > 1]


@torch.no_grad()
def _can_learn(setting: Setting, method: Method, backbone: Backbone, one: int, other: int) -> bool:
    """Whether the method's model can learn to tell apart two classes of the same text.

    A method that `probes` fits its head to the images. Of any other, the parameters are changed at random. A model with
    a head for each class then has different logits for the two; a model that compares features with texts has them only
    if the texts differ. A model that ignores the texts may have equal logits in both cases, and passes too.
    """
    equal = setting.texts.clone()
    equal[other] = equal[one]
    if method.traits.probes or _tells_apart(replace(setting, texts=equal), method, backbone, one, other):
        return True
    of_owners = getattr(method.unwrapped, "kinds", {}).values()  # their adapters need not be in the shared model
    if of_owners and all(_can_learn(setting, kind, backbone, one, other) for kind in of_owners):
        return True
    if method.learns_words:
        return False  # it encodes the texts itself, so other `setting.texts` would change nothing
    others = torch.randn(setting.texts.shape, generator=torch.Generator().manual_seed(1))
    distinct = replace(setting, texts=torch.nn.functional.normalize(others, dim=1))
    return not _tells_apart(distinct, method, backbone, one, other)


def _tells_apart(setting: Setting, method: Method, backbone: Backbone, one: int, other: int) -> bool:
    """Whether a model with random changes has different logits for two classes."""
    draw = torch.Generator().manual_seed(0)
    method = method.unwrapped.variant(ALL)
    model = method.build(setting, ALL, draw)
    for parameter in model.parameters():
        parameter.add_(0.05 * torch.randn(parameter.shape, generator=draw))
    x = torch.randn(4, setting.dim + method.traits.inner_blocks * sum(setting.statistics), generator=draw)
    if not method.traits.cached:
        x = torch.stack([backbone.preprocess(Image.new("RGB", (64, 64), colour)) for colour in ("white", "red")])
    logits = model(x)
    least = 0.05 if method.learns_words else 1e-4  # its own texts are only nearly equal; otherwise, more than rounding
    return bool((logits[:, one] - logits[:, other]).abs().max() > least * logits.abs().max())


def _hint(setting: Setting, backbone: Backbone, names: Sequence[str]) -> str:
    if any(set(names) <= set(cut.unread) for cut in cut_prompts(backbone, names, setting.experiment.model.prompts)):
        return "the prompt is too long, so the class name in it is cut off: shorten model.prompts"
    if len(names_without_words(names)) == len(names):
        return f"numbers and ids mean nothing to it: {USE_WORDS}"
    if backbone.unknown(names):
        return f"it does not know these words: choose a real CLIP, {REAL_CLIP}"
    return "give them names that differ in meaning"


def _warnings(setting: Setting, backbone: Backbone, classes: Sequence[str]) -> Iterator[str]:
    clip, without_words = _clip(setting), names_without_words(classes)
    yield from name_warnings(classes)
    # Only prompts that may be too long are checked: the others would load a tokenizer in every run.
    longest = max(map(len, setting.classes))
    long = [prompt for prompt in setting.experiment.model.prompts if len(prompt) + longest > SHORT]
    for cut in cut_prompts(backbone, classes, long):
        part, names = ("name", cut.unread) if cut.unread else ("end of the text", cut.classes)
        yield f"{clip} does not read the {part} of {join_quoted(names)}: shorten the prompt {cut.prompt[:60]!r}"
    if unknown := backbone.unknown([name for name in classes if name not in without_words]):
        yield f"{clip} does not know {join_quoted(unknown)}: choose a real CLIP, {REAL_CLIP}"
    explained = {*without_words, *unknown}
    for group in _groups(setting.texts, NEAR):
        similar = [name for i in group if (name := setting.classes[i]) in classes]
        if len(similar) > 1 and not explained.issuperset(similar):
            yield f"the classes {join_quoted(similar)} look nearly the same to {clip}: zero-shot will confuse them"
