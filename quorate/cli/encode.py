"""`quorate encode`: a site encodes its images before a run asks for them."""

import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorate.api.starting_message import print_starting
from quorate.cli.options import EXPERIMENT, SITE
from quorate.infra import logs, settings
from quorate.infra.libraries import loading_torch
from quorate.infra.terminal.formatting import counted, path_text, plain, print_error, print_warning, stderr
from quorate.infra.terminal.status_line import Status
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Model
from quorate.schemas.objective import Objective
from quorate.workers.governance.site_file import SITE_FILE, read_site_file

if TYPE_CHECKING:
    from quorate.workers.execution.encoding_ahead import Counts, EncodingAhead


@click.command()
@click.argument("backbone", required=False)
@click.option("--experiment", type=EXPERIMENT, help="Encode for the `model` of the coordinator's file instead.")
@SITE
def encode(backbone: str | None, experiment: Path | None, site: Path | None) -> None:
    """Encode this site's images and captions with a BACKBONE, and exit. It needs no coordinator, and sends nothing.

    BACKBONE is written as for `quorate init --backbone`, and has the same default. A later run with that backbone and
    the settings of `init` finds all features in the cache. If the coordinator has changed `model`, name its file.

    The site must have the same QUORATE_CACHE. It must also have the same kind of GPU or CPU, because that decides the
    precision, and each precision has its own features. An interrupted job goes on where it stopped. Several jobs and
    the running site can share a cache, and then share the work.
    """
    if backbone and experiment:
        raise ConfigError("the experiment names its backbone", hint="leave out BACKBONE or --experiment")
    read_site_file(site)  # a mistake is found before torch has loaded
    print_starting(None)
    work = _prepare(site or SITE_FILE, backbone, experiment)
    try:
        _run(work)
    except KeyboardInterrupt:
        print_error(f"interrupted after {counted(work.counts.images, 'new image')}; the same command goes on from here")
        sys.exit(130)
    _print_result(work)


def _prepare(file: Path, backbone: str | None, experiment: Path | None) -> "EncodingAhead":
    with loading_torch():
        from quorate.compute import device  # noqa: PLC0415
        from quorate.workers.execution.encoding_ahead import EncodingAhead  # noqa: PLC0415
        from quorate.workers.execution.site import Site, read_site, site_owners  # noqa: PLC0415

    logs.setup("error")
    device.use_exact_arithmetic()  # as a worker does
    site = Site("site", read_site(file))
    cache = settings.read().cache
    with Status(stderr(), "reading the data"):
        owners = site_owners(site.data, site.name, cache)
    if problem := device.tested()[1]:
        print_warning(f"the GPU is not used: {problem.why}")
    return EncodingAhead(site, owners, _model(backbone, experiment, owners.objective), cache)


def _model(backbone: str | None, experiment: Path | None, objective: Objective) -> Model:
    """That of a file, or of the experiment that `init` writes by default. Its other choices need no more features."""
    from quorate.discovery.show.joint_experiment import joint_experiment  # noqa: PLC0415
    from quorate.discovery.show.new_experiment import Training  # noqa: PLC0415
    from quorate.orchestrator.experiment.loader import resolve_file  # noqa: PLC0415

    if experiment:
        return resolve_file(experiment, ()).experiment.model
    known = Training(backbone=backbone).backbone
    return joint_experiment("ahead", ["north", "south"], known, masks=False, objective=objective)[1].model


def _run(work: "EncodingAhead") -> None:
    status = Status(stderr(), f"looking up {counted(work.counts.total, 'image')}")

    def show(counts: "Counts") -> None:
        captions = f", and the captions of {counts.captions:,}" if counts.captions else ""
        status.text = f"encoding: {counts.done:,} of {counted(counts.total, 'image')}{captions}"

    with status:
        work.run(show)


def _print_result(work: "EncodingAhead") -> None:
    from quorate.compute import device  # noqa: PLC0415

    counts = work.counts
    cache = path_text(settings.read().cache.absolute())
    captions = f", and the captions of {counts.captions:,}" if counts.captions else ""
    click.echo(plain(f"Encoded {counted(counts.images, 'new image')}{captions}. All {counts.total:,} are in {cache}."))
    if precision := work.backbone.image_variant:
        where = device.name(work.backbone.device)
        click.echo(
            plain(f"The features are in {precision} ({where}). A site with another precision encodes them again.")
        )
