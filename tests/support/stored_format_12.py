"""Opens `runs_of_0_40.tar.xz`, which commit c5c30ad1 wrote. That is format 12.

`images/OWNER/CLASS/PATIENT_N.png` has three owners. At east and north, some patients share a file (`_shared`), and some
pictures were saved again with other bytes (`_resaved`), for the same patient or for another one.

Each NAME.yaml of `FILES` was run twice: as NAME-finished, and as NAME-interrupted until version 2. `default` has no
noise, `patients` has noise per patient, and `pictures` has noise and names no patients. `exported` is the export of
default-finished. `archive` has the files of `label`. expected.json has what that commit said of all these.

`sites` has the stores of two private runs at the three owners' sites: `finished`, and `r`, which was interrupted after
version 2 of 4. It also has the sites' files, folders and cache, and its own expected.json. East names no patients.

Both caches have features, thumbnails and listings. All paths are relative, and all secrets were made for this sample.
Left out are lock files and the backbone's weights, which the package holds too.
"""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.hospitals import SITES, Federation
from tests.support.stored_masked_runs import StoredRun
from tests.support.stored_samples import unpack

SAMPLE = "runs_of_0_40.tar.xz"
FILES = ("default", "patients", "pictures")
IMAGE = "images/south/blue/56_0.png"


def open_simulations(folder: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """Unpack the sample, and work in its folder with its cache. Returns expected.json."""
    unpack(SAMPLE, folder)
    monkeypatch.chdir(folder)
    monkeypatch.setenv("QUORATE_CACHE", str(folder / "cache"))
    return json.loads((folder / "expected.json").read_text())


def open_sites(folder: Path, monkeypatch: pytest.MonkeyPatch) -> StoredRun:
    """Unpack the runs at sites, and work in their folder. It has north.yaml, east.yaml and south.yaml."""
    unpack(SAMPLE, folder, only=("images/", "sites/"))
    root = folder / "sites"
    monkeypatch.chdir(root)
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{root / 'blobs'}")
    monkeypatch.setenv("QUORATE_STATE", f"file:{root / 'state'}")
    settings = {site: yaml.safe_load((root / f"{site}.yaml").read_text()) for site in SITES}
    sites = Federation(root, folder / "images", seconds=dict.fromkeys(SITES, 0.0), settings=settings)
    values, expected = (json.loads((root / name).read_text()) for name in ("values.json", "expected.json"))
    return StoredRun(sites, values, expected)
