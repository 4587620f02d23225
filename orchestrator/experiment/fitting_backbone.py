"""Tells which backbone fits some images. `init` asks too, so only icons make it load torch."""

from quorate.data.class_names import PUBLISHED
from quorate.data.splitting.owners import Owners
from quorate.infra.terminal.formatting import listed
from quorate.pixels.icon_look import has_icons

DOWNLOAD = "the first run downloads it (816 MB)"


def fitting_backbone(owners: Owners) -> tuple[str, str]:
    """Return the backbone that fits the images, and why."""
    if not owners.classes or not all(has_icons(owner.images.paths) for owner in owners.clients.values()):
        return PUBLISHED, DOWNLOAD
    from quorate.models.small import Small  # noqa: PLC0415  it loads torch

    if unknown := Small(Small.Params()).unknown(owners.classes):
        return PUBLISHED, f"{DOWNLOAD}; the bundled CLIP `small` does not know {listed(unknown)}"
    return "small", f"bundled, and only for icons; for other images write {PUBLISHED}"
