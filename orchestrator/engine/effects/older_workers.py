"""What a run makes of a worker that refuses it, or is too old for one of its settings."""

from quorate import __version__
from quorate.orchestrator.experiment import label_rules
from quorate.schemas.causes import OlderWorker, classify
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import TaskFailure
from quorate.schemas.site_terms import ENROL_AGAIN
from quorate.schemas.worker_needs import Need, lacking, obstacles

_OLDER_BACKBONE = "its worker is too old for the backbone's parameters: upgrade it, or "
_OLDER_PRESET = "its worker is too old for preset narrow: upgrade it, or set method.params: {preset: default}"
_OLDER_GATE = "its worker is too old for FedCLIP's newer settings: upgrade it, or start a new run while it is online"
_OLDER_VERSION = (
    f"its worker is of an older version than this run (Quorate {__version__}): "
    "install the same version on both machines"
)

EXPLANATIONS = {
    OlderWorker.NO_AUTO_PRECISION: _OLDER_BACKBONE + "set model.backbone.params.precision: fp32",
    OlderWorker.NO_INT8: _OLDER_BACKBONE + "set model.backbone.params.precision: auto",
    OlderWorker.NO_REDUCED_DECODING: (
        _OLDER_BACKBONE + "set model.backbone.params: {precision: auto, reduced_decoding: false}"
    ),
    OlderWorker.NO_TOWER_INSPECTION: _OLDER_BACKBONE + "do without inspect_tower, inner blocks and int8",
    OlderWorker.NO_THRESHOLDS: label_rules.OLD_WORKER,
    OlderWorker.NO_NARROW_PRESET: _OLDER_PRESET,
    OlderWorker.NO_GATE_WIDTH: _OLDER_PRESET,
    OlderWorker.NO_TRAINING_ERROR: _OLDER_GATE,
    OlderWorker.NO_AUTO_GATE_WIDTH: _OLDER_GATE,
    OlderWorker.NO_CCA: "its worker is too old for method cca: upgrade it, or use method fedavg",
    OlderWorker.NO_PENALTY_UNIT: (
        "its worker is too old for method.params.penalty_unit: upgrade it, or leave that key out"
    ),
    OlderWorker.ENROLLED_ELSEWHERE: f"this site is enrolled with another key holder ({ENROL_AGAIN})",
    OlderWorker.UNKNOWN_KEY: _OLDER_VERSION,
    OlderWorker.UNKNOWN_BACKBONE_KEY: _OLDER_VERSION,
}
"""What the run says instead of an older worker, which names only the setting that it does not know, or no cure."""

REFUSALS = (
    OlderWorker.SENDS_ONLY,
    OlderWorker.NEEDS_SUMS,
    OlderWorker.ENROLLED_ELSEWHERE,
    OlderWorker.NAMES_ITS_VERSION,
    OlderWorker.OTHER_VERSION,
)
"""With these, sites up to release 0.5 refuse every task of a kind."""


def is_refusal(failure: TaskFailure, site: str) -> bool:
    """Whether a site says with a final failure that it does not work for this run."""
    cause = classify(OlderWorker, failure.message)
    lacks_own_token = cause is OlderWorker.NO_TOKEN and cause.details(failure.message)[0] == site
    return failure.refused or cause in REFUSALS or lacks_own_token


def refusal(message: str) -> str:
    """Return why a worker cannot take part, with the cure if it is of an older release."""
    return EXPLANATIONS.get(classify(OlderWorker, message), message)


def worker_version(message: str) -> str:
    """Return the version of a worker that does not understand a setting, or the newest that it can have."""
    match cause := classify(OlderWorker, message):
        case OlderWorker.NAMES_ITS_VERSION:
            return cause.details(message)[1].partition(" ")[0] or __version__
        case OlderWorker.NO_TRAINING_ERROR | OlderWorker.NO_AUTO_GATE_WIDTH:
            return "0.29"
        case _:
            return __version__


def dispensable_needs(message: str, setting: Setting) -> list[Need]:
    """Return what a run that begins must do without for the worker of this message; nothing if that would not help."""
    version = worker_version(message)
    return [] if obstacles(setting, version) else lacking(setting, version)


def why_refused(message: str, setting: Setting) -> str:
    """As `refusal`, with all that an older worker lacks for this setting."""
    if needs := obstacles(setting, worker_version(message)):
        cures = dict.fromkeys(need.cure for need in needs)
        cure = f", or {' and '.join(cures)}" if all(cures) else ""
    else:
        needs = dispensable_needs(message, setting)
        cure = ", or start a new run while it is online"
    names = ", ".join(need.name for need in needs)
    return f"its worker is too old for {names}: upgrade it{cure}" if needs else refusal(message)
