"""Turns off what our libraries would report to their makers.

They read these variables when they are loaded, so each package above `infra` sets them as it is imported.
`quorate` itself must not: every Python of the environment imports it at its start, for the old import paths.
"""

import os

OFF = {
    "ORT_DISABLE_TELEMETRY": "1",  # ONNX Runtime
    "HF_HUB_DISABLE_TELEMETRY": "1",  # the hub's client, hf-xet and transformers
    "HF_UPDATE_DOWNLOAD_COUNTS": "0",  # datasets
    "MLFLOW_DISABLE_TELEMETRY": "true",
}


def turn_off() -> None:
    """For this process and those that it starts. A variable that the user has set keeps its value."""
    for name, value in OFF.items():
        os.environ[name] = os.environ.get(name) or value
