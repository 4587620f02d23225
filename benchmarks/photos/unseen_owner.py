"""What standardised features do to an owner of PACS that took no part: docs/photos.md."""

import shutil
from collections.abc import Iterator, Sequence
from contextlib import chdir
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

import quorate
from benchmarks import markdown
from benchmarks.photos import all_methods
from benchmarks.photos.experiments import Cell
from benchmarks.photos.results import Table
from benchmarks.photos.runner import Numbers
from quorate.schemas.earlier_defaults import NEWEST_DEFAULTS
from quorate.schemas.experiment import Experiment

DEFAULTS = {"embedding": "0.32", "standardised": NEWEST_DEFAULTS}


def cells(sets: Sequence[Path], scratch: Path) -> Iterator[Cell]:
    """Each owner in turn takes no part, and the others train on a third of their images. A row is `METHOD, INPUT`."""
    for pacs in (folder for folder in sets if folder.name == "pacs"):
        thirds = all_methods.set_aside(pacs, scratch / "pacs").with_name("outside")
        public = next(folder for folder in sets if folder != pacs)
        for owner in sorted(path.name for path in thirds.iterdir()):
            root = shutil.copytree(thirds, scratch / owner / "inside", ignore=shutil.ignore_patterns(owner))
            shutil.copytree(pacs / owner, root.with_name("outside"))
            for name, (inputs, defaults) in product(all_methods.FAMILY, DEFAULTS.items()):
                yield Cell(f"{name}, {inputs}", owner, all_methods.experiment_of(name, root, public, defaults=defaults))


def on_its_images(experiment: Experiment) -> Numbers:
    """The accuracy of the model that `predict` takes if no owner is named."""
    assert experiment.data is not None
    files = sorted(Path(str(experiment.data.params["root"])).with_name("outside").glob("*/*"))
    with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
        answers = quorate.load(quorate.run(experiment, verbose=False).folder).predict(files)
    return {"joint": all_methods.accuracy(answers, files)}


def section(found: Table) -> str:
    """The section of the page."""
    rows = []
    for name in all_methods.FAMILY:
        before, after = (found.means(f"{name}, {inputs}", "joint")[-1] for inputs in DEFAULTS)
        rows.append([f"`{name}`", f"{before:.1f}", f"{after:.1f}", f"{after - before:+.1f}"])
    return f"""## Standardised features and a new owner

`python -m benchmarks.photos SETS --table unseen` leaves out each style of `pacs` in turn, and trains on a third of the
other three. The shared model then classifies all images of that style. The first column has `defaults: "0.32"`.
{markdown.by_commit(found.where)}

{markdown.table(["", *DEFAULTS, "change"], rows)}"""
