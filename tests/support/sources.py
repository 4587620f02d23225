"""The source files of the product, for tests that read all of them."""

import functools
import os
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGE = ROOT / "quorate"


@functools.cache
def product_files() -> dict[str, Path]:
    """The file of each module, by its name without `quorate.`. It follows the links, and needs no list of folders."""
    walked = os.walk(PACKAGE, followlinks=True)
    files = sorted(Path(folder, name) for folder, _, names in walked for name in names if name.endswith(".py"))
    return {".".join(f.relative_to(PACKAGE).with_suffix("").parts).removesuffix(".__init__"): f for f in files}


def packages() -> list[str]:
    """The packages directly below `quorate`."""
    return [name for name, file in product_files().items() if file.parent.name == name and file.stem == "__init__"]
