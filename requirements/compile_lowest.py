"""Writes lowest.txt: the lowest versions that pyproject.toml allows, where they differ from the pins. It needs uv.

`make test-lowest` lays them over the pinned environment. What they bring stays pinned where that fits.
"""

import re
import subprocess
import tempfile
import tomllib
from pathlib import Path

HERE = Path(__file__).parent
EXTRAS = ("dicom", "heic", "transformers")
TOO_LARGE = ("torch", "torchvision", "open-clip-torch")  # the last one would bring the others
HEAD = "# The lowest allowed versions, for Python 3.14, where they are not the pins. Made by requirements/compile.sh.\n"
OPTIONS = "--universal --python-version 3.14 --only-binary :all: --generate-hashes --no-annotate --no-header --quiet"


def lower_bounds() -> dict[str, str]:
    """The lowest version of each library that is tested, by its name in the files of pins."""
    project = tomllib.loads((HERE.parent / "pyproject.toml").read_text())["project"]
    lines = project["dependencies"] + [line for extra in EXTRAS for line in project["optional-dependencies"][extra]]
    bounds = {re.split(r"[\[>]", line)[0].replace("_", "-"): re.findall(r">=([\d.]+)", line)[0] for line in lines}
    return {name: version for name, version in bounds.items() if name not in TOO_LARGE}


def blocks(text: str) -> dict[str, str]:
    """Each requirement with its hashes, by `name==version`."""
    return {found[1]: found[0] for found in re.finditer(r"(?m)^([\w.-]+==\S+).*\n(?:    .*\n)*", text)}


def main() -> None:
    """Resolve the bounds together, so that it fails if one library rules out the bound of another."""
    pinned = "".join((HERE / name).read_text() for name in ("base.txt", "dev.txt"))
    wanted = "\n".join(f"{name}=={version}" for name, version in lower_bounds().items())
    with tempfile.TemporaryDirectory() as folder:
        output = Path(folder, "lowest.txt")
        output.write_text(pinned)  # uv holds to what the output names already
        subprocess.run(["uv", "pip", "compile", "-", *OPTIONS.split(), "-o", output], input=wanted.encode(), check=True)
        lowest = blocks(output.read_text())
    same = blocks(pinned)
    (HERE / "lowest.txt").write_text(HEAD + "".join(text for pin, text in lowest.items() if pin not in same))


if __name__ == "__main__":
    main()
