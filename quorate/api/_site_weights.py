"""Checks a site's copies of weights, so that a damaged one is found before a run needs it."""

from pathlib import Path

from quorate.api.findings import Findings
from quorate.models import _local_copies

NO_COPY = "a run may download its backbone from the Hugging Face hub; without internet, see `quorate weights --help`"


def check_copies(root: Path, findings: Findings) -> None:
    """Compare each copy with its hashes, and note which backbones need no download."""
    folders = list(_local_copies.folders_in(root))
    if not folders:
        findings.add_fact(NO_COPY)
    for folder in folders:
        with findings.step("checking the copy of the weights"):
            copy = _local_copies.Copy.read(folder)
            copy.check(contents=True)
            findings.facts.append(f"{copy.name} needs no download: its copy in {root} is complete")
