"""The parts from which `init` made its files up to release 0.28. Their former modules still offer them."""

import json
import re

from quorate.discovery.show.new_experiment import BUNDLED, PARAMS, PHOTOS, _is_siglip, _tag, averages_models
from quorate.models._recommended import pinned
from quorate.orchestrator.experiment.best_settings import TUNING_IMAGES
from quorate.orchestrator.experiment.fold_rules import too_large_for_folds

TOLERANCE, MIN_UPDATES = 0.05, 3
ONE_SHOT = ("gda", "ridge")
PER_IMAGE = ("logistic", "clipped_logistic")
ZERO_SHOT_SHARES = {"fedclip": 0.75, "logistic": 0.5}
OTHER_PARAMS = "{precision: auto, reduced_decoding: true}"
"""Those of another backbone, whose accuracy in int8 is not known."""
AUTO_PRECISION = f"{{name: {PHOTOS}, params: {PARAMS}}}"
UNTIL_SETTLED = f"""\
  versions: 20  # at most
  tolerance: {TOLERANCE}  # end when a version changes the model by less than this; 0 makes all versions
  min_updates: {MIN_UPDATES}  # the others go on while an owner is slow, but it must count this often"""
KEEPING_LATEST = """
  min_updates: 10  # even a slow owner must answer this often; fewer are faster, but less accurate
  keep_latest: true  # the others go on while it works, and its latest model stays in the mean; not with masks"""
NARROW_GATE = "method: {name: fedclip, params: {preset: narrow}}  # others: quorate list method"
ENDINGS = {
    "logistic": UNTIL_SETTLED,
    "promptfl": "  versions: 20  # slow on a CPU, because each step passes through the text tower",
    "zero_shot": "  versions: 0  # nothing is trained",
    **dict.fromkeys(ONE_SHOT, "  versions: 2  # one is enough, and the second takes in late owners"),
}
_INNER_BLOCKS = "\n  inner_blocks: true  # also use texture from inside the image tower"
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
TUNING = f"  tuning_images: {TUNING_IMAGES}  # a large owner tries most settings of its own model on only so many\n"
EVALUATE = {"single_label": PERSONAL, "multi_label": THRESHOLDS}
EACH_COUNTS = "\n  min_updates: 1  # wait for a slow site"
SHORT_GRACE = """
  grace_s: 0.1  # after the quorum, a round waits so many seconds for the last sites,
  grace_factor: 1  # and as long again as the quorum took"""

VERSIONS, VERSIONS_WITH_FOLDS = 20, 12
"""What releases up to 0.15 wrote. Programs may import them."""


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
    is_mixed = method in ZERO_SHOT_SHARES and backbone not in BUNDLED and objective == "single_label"
    is_narrow = is_mixed and method == "fedclip"
    has_inner_blocks = is_narrow or (is_logistic and backbone not in BUNDLED)
    lines = [] if objective == "single_label" else [f"objective: {objective}"]
    lines.append(NARROW_GATE if is_narrow else f"method: {method}  # others: quorate list method")
    lines += [labels_text(classes, images, owners, has_inner_blocks=has_inner_blocks)] if is_logistic else []
    lines += [labels_text(0, images)] if is_narrow else []  # the folds of a gate do not grow with the classes
    return {
        "backbone": _backbone_text(backbone),
        "inner_blocks": _INNER_BLOCKS if has_inner_blocks else "",
        "zero_shot": _ZERO_SHOT.format(ZERO_SHOT_SHARES[method]) if is_mixed else "",
        "method": "\n".join(lines),
        "ending": ENDINGS.get(method, "  versions: 20") + (KEEPING_LATEST if averages_models(method) else ""),
        "evaluate": _evaluate_text(objective, images) if is_logistic and objective in EVALUATE else "",
    }


def _evaluate_text(objective: str, images: int) -> str:
    """Return the `evaluate` section. It sets `tuning_images` above 2,048 images, and for sites (`images` is 0)."""
    return EVALUATE[objective] + ("" if 0 < images <= 4 * TUNING_IMAGES else TUNING)


def _backbone_text(backbone: str) -> str:
    if backbone in BUNDLED:
        return backbone
    if tag := _tag(backbone):
        return f"{{name: open_clip, params: {{model: {tag[0]}, pretrained: {tag[1]}, {OTHER_PARAMS[1:]}}}"
    name, params = pinned(backbone), PARAMS if _is_siglip(backbone) else OTHER_PARAMS
    name = name if re.fullmatch(r"[\w./@-]+", name) else json.dumps(name)
    return f"{{name: {name}, params: {params}}}"
