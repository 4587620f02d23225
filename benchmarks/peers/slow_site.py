"""The time to the same accuracy with a slow site, beside APPFL's FedCompass. `compass.py` measures it."""

from math import inf
from statistics import median

from benchmarks.markdown import stamp, table
from benchmarks.peers.comparison import Part
from quorate.infra.terminal.formatting import counted
from quorate.schemas.base import Frozen

APPFL, METHODS = "APPFL", ("logistic", "fedclip")
APPFL_S = 10.0
"""How long FedCompass runs. It has no rule for when to end."""
TOLERANCE = 0.01
"""How far the target is below Quorate's lowest final accuracy."""
SHOWN = 4
"""How many of the table's columns docs/benchmarks.md has."""


class Run(Frozen):
    """product: APPFL, or a method of Quorate. curve: seconds and test accuracy, where it changes and at the end.

    release: of Quorate, if it is the one of `--beside`.
    """

    product: str
    release: str = ""
    curve: tuple[tuple[float, float], ...]

    @property
    def accuracy(self) -> float:
        """That of the last version."""
        return self.curve[-1][1]

    def reaches(self, target: float) -> float:
        """The seconds until the first version with this accuracy; infinity if there is none."""
        return next((seconds for seconds, accuracy in self.curve if accuracy >= target), inf)

    def keeps(self, target: float) -> float:
        """The seconds until the first version from which on all have this accuracy; infinity if none."""
        last_below = max((i for i, (_, accuracy) in enumerate(self.curve) if accuracy < target), default=-1)
        return self.curve[last_below + 1][0] if self.accuracy >= target else inf


class SlowSite(Part):
    """images: the name of the set. tested: the number of test images."""

    images: str
    tested: int
    slower_by: float
    runs: tuple[Run, ...]

    @property
    def target(self) -> float:
        """The accuracy that every run of Quorate keeps in the end. APPFL's last version may be far below its best."""
        return min(run.accuracy for run in self.runs if run.product != APPFL) - TOLERANCE

    def of(self, product: str, release: str = "") -> list[Run]:
        return [run for run in self.runs if (run.product, run.release) == (product, release)]

    def seconds(self, product: str, release: str = "") -> float:
        """The median time from which on it keeps the target."""
        return median(run.keeps(self.target) for run in self.of(product, release))


def summary(found: SlowSite) -> str:
    """Its subsection of docs/benchmarks.md, without the release of `--beside`."""
    found = found.model_copy(update={"runs": tuple(run for run in found.runs if not run.release)})
    rows = [_row(found, product, "")[:SHOWN] for product in (APPFL, *METHODS)]
    return f"""### A slow site, beside APPFL

APPFL's FedCompass (arXiv 2309.14675) is built for stragglers. In
`python -m benchmarks.peers.compass SETS/{found.images} --split` (Linux, root), both products train on the same features
of four sites, without masks. One site is {found.slower_by:g} times slower.

{_winner(found)}

{table(_heads(found)[:SHOWN], rows)}
These are medians of {counted(len(found.of(APPFL)), "run")}, scored on {found.tested} held-out images, so a point is
about one image. The target is a point below Quorate's lowest final accuracy.
{stamp(found.where)}

We tuned APPFL {found.where.versions["appfl"]} for accuracy in the first two seconds, so other settings may be steadier.
It starts with its features in memory, and stores nothing. Quorate's times include starting the run, reading the
features, and storing each version.
"""


def section(found: SlowSite) -> str:
    """Its part of the full report, which the command prints too."""
    others = dict.fromkeys((run.product, run.release) for run in found.runs if run.release)
    rows = [_row(found, *which) for which in (*((product, "") for product in (APPFL, *METHODS)), *others)]
    runs, version = counted(len(found.of(APPFL)), "run"), found.where.versions["appfl"]
    return f"""### A slow site, beside APPFL

APPFL's FedCompass (arXiv 2309.14675) is built for stragglers. Both products train on four real sites without masks, and
one site is {found.slower_by:g} times slower.
{_winner(found)}

{table(_heads(found), rows)}
- Accuracy is the owners' mean on {found.tested} images that neither product has trained or tuned on. The target is a
  point below Quorate's lowest final accuracy. A point is about one image, so small differences mean little. The last
  column allows each run a point below its own final accuracy.
- APPFL {version} trains a linear head for {APPFL_S:g} s over gRPC. It gets Quorate's SigLIP features with the inner
  blocks, scaled beforehand by the statistics of all sites. We tuned it by cross-validation (`--tune`), and turned off
  its logs and most of its garbage collection. Quorate runs what `init` writes.
- All processes are up and warm, and the features are cached. APPFL's clock starts when its clients ask for the first
  model. They have their settings and features in memory, and it stores nothing. Quorate's clock starts with
  `quorate submit`. It includes starting the run, reading the features, and storing each update and version.
  Its first version is the zero-shot model.

`python -m benchmarks.peers.compass SETS/{found.images} --split` (Linux, root) measures this.
Each figure is the median of {runs}. {stamp(found.where)}
"""


def _heads(found: SlowSite) -> list[str]:
    reaches = f"first reaches {100 * found.target:.1f} %"
    return ["", "final accuracy", reaches, "stays there from", "first version", "has its final accuracy from"]


def _row(found: SlowSite, product: str, release: str) -> list[str]:
    runs = found.of(product, release)
    first, reached = median(run.curve[0][0] for run in runs), median(run.reaches(found.target) for run in runs)
    name = "APPFL, FedCompass" if product == APPFL else f"Quorate{release and f' {release}'}, `{product}`"
    final = median(run.keeps(run.accuracy - TOLERANCE) for run in runs)
    times = map(_time, (reached, found.seconds(product, release), first, final))
    return [name, f"{100 * median(run.accuracy for run in runs):.1f} %", *times]


def _time(seconds: float) -> str:
    return f"{seconds:.1f} s" if seconds < inf else "never"


def _winner(found: SlowSite) -> str:
    """Who has the target first, and how steady APPFL is."""
    theirs, *of_methods = (median(run.reaches(found.target) for run in found.of(one)) for one in (APPFL, *METHODS))
    (first_s, first), (second_s, second) = sorted([(theirs, APPFL), (min(of_methods), "Quorate")])
    low, high = (100 * end(run.accuracy for run in found.of(APPFL)) for end in (min, max))
    return (
        f"**{first} reaches the target accuracy sooner,** in {_time(first_s)} against {second}'s {_time(second_s)}.\n"
        f"APPFL has no rule for when to end. When we stopped it after {APPFL_S:g} s, its runs stood at {low:.0f} to "
        f"{high:.0f} %."
    )
