"""Proposes the experiment of a coordinator, who sees no images: a YAML text with comments."""

import json
import re
from collections.abc import Collection, Iterator, Sequence
from itertools import chain
from pathlib import Path

import yaml

from quorate.discovery.show import new_experiment
from quorate.discovery.show.private_run import PrivateRun
from quorate.discovery.show.public_folder import public_text
from quorate.infra.formats.yaml_files import Document
from quorate.models._recommended import SIGLIP
from quorate.orchestrator.experiment.capacity import too_large_to_unmask
from quorate.orchestrator.experiment.estimate import SIGLIP_TOWER, Shapes, Tower
from quorate.orchestrator.experiment.loader import parse_experiment, plan
from quorate.schemas.advice import Command
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.objective import DEFAULT_METHODS, Objective
from quorate.schemas.policy import Policy
from quorate.schemas.privacy import MASKS_FROM

TOO_LARGE = "with {} classes, masked updates would be too large for the key holder"
FEWER_CANDIDATES = ("{priors: [0.5]}", "{priors: [0.5], penalties: [0.03], whitened_penalties: []}")
"""Parameters of `logistic` with 5 and 1 of its 15 candidates."""

WHY_FEDCLIP = (
    "the method is fedclip, whose masked rounds go on without a slow site",
    "with dozens of classes, logistic is more accurate, but its masked rounds wait for every site",
)

WITHOUT_INNER_BLOCKS = "\n  inner_blocks: false  # a site's policy allows neither\n  standardise: false"
CLASSES = "\n  # classes: [CLASS, CLASS]  # then a site with another class cannot take part"
NAMED_CLASSES = "\n  classes: {}  # as in the invitations; a site with another class cannot take part"
TEXT = """\
# `quorate check --verbose` shows all other settings with their defaults.
name: {name}
sites: {sites}
model:
  backbone: {backbone}{inner_blocks}{classes}
{method}{public}
secure_aggregation: {masks}  # with masks, the coordinator sees only sums of updates
{options}"""


def joint_experiment(
    name: str,
    sites: Sequence[str],
    backbone: str | None,
    *,
    masks: bool,
    classes: int = 0,
    named: Sequence[str] = (),
    method: str | None = None,
    objective: Objective = "single_label",
    private: PrivateRun | None = None,
    public: str = "",
    policies: Collection[Policy] = (),
) -> tuple[str, Experiment]:
    """The text and its experiment. backbone: as `Training` takes it; by default that for photographs.

    masks: with an invited key holder. classes, objective: as the sites have announced them.
    method: if the user has named one. public: the folder of public images, as the file names it.
    named: the classes of the federation, if it has named any. policies: those of the sites. Raises ConfigError.
    """
    can_spare_a_site = masks and len(sites) > MASKS_FROM and not any(policy.needs_masks for policy in policies)
    has_inner_blocks = all(policy.inner_blocks for policy in policies)
    may_choose = not method and has_inner_blocks and all(policy.methods is None for policy in policies)
    chooses_fedclip = may_choose and can_spare_a_site and _suits_narrow(backbone, objective, private)
    method = method or ("fedclip" if chooses_fedclip else allowed_method(objective, policies))
    parts = {
        "name": json.dumps(name),
        "sites": json.dumps(list(sites)),
        "masks": json.dumps(masks),
        "inner_blocks": "" if has_inner_blocks else WITHOUT_INNER_BLOCKS,
        "classes": "" if objective == "captions" else CLASSES,
        "public": public_text(public) if public else "",
        **new_experiment.common_texts(method, backbone or SIGLIP, objective, private),
    }
    if named and objective == "single_label":
        parts["classes"] = NAMED_CLASSES.format(json.dumps(list(named), ensure_ascii=False))
        classes = len(named)
    if chooses_fedclip:
        parts["method"] += "".join(f"\n# {line}" for line in WHY_FEDCLIP)
    for text in _ever_smaller(parts, classes):
        experiment = parse_experiment(Document(yaml.safe_load(text), name), Path())
        if private or not (masks and experiment.method_profile.sends_sums) or _fits_key_holder(experiment, classes):
            return text, experiment
    hint = "let it serve a port with " + Command("key-holder serve").quoted
    raise ConfigError(TOO_LARGE.format(f"{classes:,}"), hint=hint)


def allowed_method(objective: Objective, policies: Collection[Policy]) -> str:
    """Return the default method, or else one that all policies allow. If there is none, it is the default again."""
    lists = [policy.methods for policy in policies if policy.methods is not None]
    wanted = (DEFAULT_METHODS[objective], "fedclip", *chain(*lists))
    return next((method for method in wanted if all(method in allowed for allowed in lists)), wanted[0])


def _suits_narrow(backbone: str | None, objective: Objective, private: PrivateRun | None) -> bool:
    """Whether FedCLIP would get its preset `narrow`."""
    return backbone not in new_experiment.BUNDLED and objective == "single_label" and not private


def _ever_smaller(parts: dict[str, str], classes: int) -> Iterator[str]:
    """The text as it is, then without inner blocks, and then with fewer and fewer candidates."""
    yield TEXT.format(**parts)
    why = TOO_LARGE.format(f"{classes:,}")
    if parts["backbone"] not in new_experiment.BUNDLED and not parts["inner_blocks"]:
        parts = parts | {"inner_blocks": f"\n  inner_blocks: false  # {why}"}
        yield TEXT.format(**parts)
    for params in FEWER_CANDIDATES:
        method = f"method:\n  name: logistic\n  # fewer candidates: {why}\n  params: {params}"
        yield TEXT.format(**parts | {"method": re.sub("(?m)^method: .*", method, parts["method"])})


def _fits_key_holder(experiment: Experiment, classes: int) -> bool:
    """Whether the first update does. Folds do not count, because a run drops those that are too large."""
    planned = plan(experiment.with_all_labels(False))
    tower = SIGLIP_TOWER if planned.backbone.is_slow else Tower.of(planned)
    return not too_large_to_unmask(planned, Shapes.for_classes(planned, classes, tower), "site:")
