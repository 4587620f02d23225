"""Exports a run without the command line."""

from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.use.export.bundle import export_file
from quorate.use.result_lookup import find_result


def export(run, to, *, client=None, group=None, plugins=()):
    """Return what the export says."""
    wanted = Wanted(str(run), client=client, group=group, plugins=plugins)
    return export_file(find_result(wanted, needs_run=True).file, wanted, to, onnx=False)
