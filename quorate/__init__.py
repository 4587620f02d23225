"""Quorate: asynchronous, message-queue federated fine-tuning of CLIP.

    import quorate
    result = quorate.train({"north": north, "south": south})  # or quorate.run("mine.yaml")
    result.accuracy, result.predict(["a.jpg"])

docs/reference/architecture.md maps the packages. `orchestrator`, `workers`, `infra` and `schemas` stand at the top of
the repository and are linked from here, so that an installed Quorate takes one name beside whatever else is installed.
"""

import importlib
import os
from typing import TYPE_CHECKING, Any

__version__ = "0.41.0"

_FOLDER = os.path.dirname(__file__)
if os.path.isfile(os.path.join(_FOLDER, "schemas")):  # a checkout on Windows, where git writes links as text files
    __path__.append(os.path.dirname(_FOLDER))

__all__ = ["train", "run", "submit", "init", "check", "load", "evaluate", "adapt", "compare", "next_images"]  # noqa: RUF022
__all__ += ["Result", "SubmittedRun", "Progress", "Evaluation", "RetrievalEvaluation"]  # noqa: RUF022
__all__ += ["Comparison", "__version__"]
__all__ += [
    "AggregationError", "BlobError", "Cancelled", "CodecError", "ConfigError", "DataError", "LeaseLost", "PluginError",
    "QuorateError", "QuorumError", "RunFailed", "SettingsError", "StoreError", "WorkerFault",
]  # fmt: skip

if TYPE_CHECKING:
    from quorate.api.comparing import compare
    from quorate.api.comparison import Comparison
    from quorate.api.functions import adapt, check, evaluate, load, run, submit
    from quorate.api.labelling import next_images
    from quorate.api.result import Result
    from quorate.api.submitted_run import SubmittedRun
    from quorate.api.training import init, train
    from quorate.orchestrator.launching.progress import Progress
    from quorate.schemas.errors import (
        AggregationError,
        BlobError,
        Cancelled,
        CodecError,
        ConfigError,
        DataError,
        LeaseLost,
        PluginError,
        QuorateError,
        QuorumError,
        RunFailed,
        SettingsError,
        StoreError,
        WorkerFault,
    )
    from quorate.schemas.scores._scored import Evaluation
    from quorate.schemas.scores.retrieval_evaluation import RetrievalEvaluation
else:
    _MODULES = {
        "train": "api.training",
        "init": "api.training",
        "next_images": "api.labelling",
        "compare": "api.comparing",
        "Comparison": "api.comparison",
        "Progress": "orchestrator.launching.progress",
        "Result": "api.result",
        "RetrievalEvaluation": "schemas.scores.retrieval_evaluation",
        "SubmittedRun": "api.submitted_run",
    }

    def __getattr__(name: str) -> Any:  # so that `import quorate` is quick
        if name not in __all__:
            raise AttributeError(f"module 'quorate' has no attribute {name!r}")
        if error := getattr(importlib.import_module("quorate.schemas.errors"), name, None):
            return error
        if name == "Evaluation":
            return importlib.import_module("quorate.schemas.scores._scored").Evaluation
        module = _MODULES.get(name, "api.functions")
        return getattr(importlib.import_module(f"quorate.{module}"), name)

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
