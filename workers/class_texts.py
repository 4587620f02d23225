"""Checks, before any training, whether a backbone can tell the classes of a run apart by their texts."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

import torch
from PIL import Image

from quorate.schemas.errors import ConfigError
from quorate.schemas.messages import ALL
from quorate.schemas.names import separator_variants
from quorate.workers.method import Method
from quorate.workers.models._base import Backbone
from quorate.workers.setting import Setting

SAME = 0.9999
"""From this cosine on, two texts count as the same. A CLIP puts even synonyms far below it."""

NEAR = 0.98
"""From this cosine on, zero-shot often confuses two classes."""

SHORT = 44
"""Characters that fit into every text tower: the bundled one reads 22 tokens, and few tokens have only one letter."""

MAX_NAMED = 6
"""Class names that a message lists."""

PUBLISHED = "google/siglip-base-patch16-224"
"""The recommended backbone, by its name on the Hugging Face hub."""

REAL_CLIP = f"model: {{backbone: {PUBLISHED}}}"
"""The line of an experiment that selects a CLIP trained on photographs."""

NUMBERED = r"\W*(class|category|type|kind|group|label|cluster|id|klasse|typ|gruppe|classe|clase|tipo)?[\W\d_]*"
"""Names that only number something. `Boeing 737` is not one of them: CLIP knows what it means."""

LATIN = 0x24F
"""The last letter of the Latin alphabets. In other scripts a single letter may be a word."""

USE_WORDS = "use words as names, in folders or labels, or by `classes` in the params of the data"


@dataclass(frozen=True)
class ClassCheck:
    """refused: why training cannot work, or None. warnings: sentences about what makes it harder."""

    refused: ConfigError | None
    warnings: tuple[str, ...]


def check_classes(setting: Setting, method: Method, backbone: Backbone) -> ClassCheck:
    """Whether the method can learn to tell apart the classes whose texts look the same to the backbone."""
    if setting.experiment.objective == "captions":
        return ClassCheck(None, ())
    if setting.experiment.objective == "multi_label":  # the neutral text is no class
        setting = replace(setting, classes=setting.classes[:-1], texts=setting.texts[:-1])
    same = [g for g in _groups(setting.texts, SAME) if not _can_learn(setting, method, backbone, *g[:2])]
    hopeless = {setting.classes[i] for group in same for i in group}
    warnings = tuple(_warnings(setting, backbone, [name for name in setting.classes if name not in hopeless]))
    if setting.experiment.model.inner_blocks and method.traits.inner_blocks and not setting.statistics:
        reason = f"{_clip(setting)} is not a vision transformer with known blocks"
        warnings += (f"model.inner_blocks has no effect, because {reason}: the run uses its embedding",)
    if not same:
        return ClassCheck(None, warnings)
    names = [setting.classes[i] for i in same[0]]
    reason = f"method {setting.experiment.method.name} tells classes apart only by their texts"
    error = f"the classes {join_quoted(names)} look the same to {_clip(setting)}, and {reason}"
    return ClassCheck(ConfigError(error, hint=_hint(setting, backbone, names)), warnings)


def name_warnings(classes: Sequence[str]) -> list[str]:
    """Warnings about class names that mean nothing to any backbone, or that are spelled in two ways."""
    warnings = [
        f"{join_quoted(names)} count as different classes: if they are one, give them one name with `classes` in the "
        "params of the data"
        for names in separator_variants(classes)
    ]
    if names := names_without_words(classes):
        meaningless = f"CLIP cannot know what the classes {join_quoted(names)} mean, because they are not words"
        warnings.append(f"{meaningless}: {USE_WORDS}")
    return warnings


def names_without_words(classes: Sequence[str]) -> list[str]:
    """Names that are numbers or ids (`7`, `n02951358`), or that number something (`class 1`)."""
    return [name for name in classes if not _has_word(name) or re.fullmatch(NUMBERED, name.casefold())]


def _has_word(name: str) -> bool:
    """Whether there are two letters or more on their own, three among digits, or one that is not Latin."""
    alone = any(re.fullmatch(r"[^\W\d]{2,}", part) for part in re.split(r"[\W_]+", name))
    return alone or bool(re.search(r"[^\W\d_]{3,}", name)) or any(c.isalpha() and ord(c) > LATIN for c in name)


def join_quoted(names: Sequence[str]) -> str:
    """The names in quotes, joined by commas and "and"; of many, the first few."""
    shown = [repr(name) for name in names[:MAX_NAMED]]
    if len(names) > MAX_NAMED:
        return f"{', '.join(shown)} and {len(names) - MAX_NAMED} more"
    return " and ".join(filter(None, [", ".join(shown[:-1]), *shown[-1:]]))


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

    Its parameters are changed at random. A model with a head for each class then has different logits for the two; a
    model that compares features with texts has them only if the texts differ. A model that ignores the texts may have
    equal logits in both cases, and passes too.
    """
    if _tells_apart(setting, method, backbone, one, other):
        return True
    if method.learns_words:
        return False  # it encodes the texts itself, so other `setting.texts` would change nothing
    others = torch.randn(setting.texts.shape, generator=torch.Generator().manual_seed(1))
    distinct = replace(setting, texts=torch.nn.functional.normalize(others, dim=1))
    return not _tells_apart(distinct, method, backbone, one, other)


def _tells_apart(setting: Setting, method: Method, backbone: Backbone, one: int, other: int) -> bool:
    """Whether a model with random changes has different logits for two classes."""
    draw = torch.Generator().manual_seed(0)
    method = method.variant(ALL)
    model = method.build(setting, ALL, draw)
    for parameter in model.parameters():
        parameter.add_(0.05 * torch.randn(parameter.shape, generator=draw))
    x = torch.randn(4, setting.dim + method.traits.inner_blocks * sum(setting.statistics), generator=draw)
    if not method.traits.cached:
        x = torch.stack([backbone.preprocess(Image.new("RGB", (64, 64), colour)) for colour in ("white", "red")])
    logits = model(x)
    return bool((logits[:, one] - logits[:, other]).abs().max() > 0.05 * logits.abs().max())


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
