"""Compresses the wheel better than hatchling does. Its files keep their bytes, names and modes."""

import zipfile
import zlib
from functools import partial
from typing import Any
from unittest.mock import patch

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class Recompress(BuildHookInterface):
    """Writes the finished wheel again."""

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        """More memory gives longer blocks, so the weights need fewer Huffman tables. zipfile has no option for it."""
        with zipfile.ZipFile(artifact_path) as wheel:
            files = [(entry, wheel.read(entry)) for entry in wheel.infolist()]
        with (
            patch("zlib.compressobj", partial(zlib.compressobj, memLevel=9)),
            zipfile.ZipFile(artifact_path, "w") as wheel,
        ):
            for entry, content in files:
                wheel.writestr(entry, content, compresslevel=9)
