"""Drawn images of twelve things in four styles: a data set that needs no download."""

from pathlib import Path

from pydantic import Field

from quorate.data.images import Images
from quorate.data.reading.loader import read_folder
from quorate.data.shapes import generator
from quorate.infra.disk.file_status import is_dir
from quorate.schemas.base import Frozen, Plugin, canonical, digest
from quorate.schemas.errors import DataError


class Shapes(Plugin):
    """Twelve classes in the domains photo, painting, cartoon and sketch, drawn once per machine, 64 x 64 pixels."""

    class Params(Frozen):
        """per_class: images of each class in each domain. seed: other seeds draw other images."""

        per_class: int = Field(40, ge=3, le=generator.MAX_PER_CLASS)
        seed: int = Field(0, ge=0, lt=2**63)

    params: Params

    def folder(self, cache: Path) -> Path:
        """Where the images are drawn."""
        return cache / "shapes" / digest(canonical([generator.version(), self.params.model_dump()]))[:16]

    def images(self, cache: Path) -> Images:
        """The files `<cache>/shapes/<key>/<domain>/<class>/<nnnn>.png`, drawn if they do not exist yet.

        If several processes ask at once, each draws, and the first folder stays. Raises DataError.
        """
        folder = self.folder(cache)
        if not is_dir(folder):
            try:
                generator.write(folder, self.params.per_class, self.params.seed)
            except DataError as e:
                if not is_dir(folder):  # else another process was faster and drew the same files
                    raise DataError(e.message, hint="QUORATE_CACHE names the folder") from None
        return read_folder(folder)
