"""The processor time of `quorate init` for 50,000 small JPEG files, beside that of opening each one with Pillow.

`python -m benchmarks.many_files FOLDER` draws the files there, unless it has them, and prints a table.
"""

import os
import resource
import subprocess
import sys
import tempfile
from pathlib import Path

import numpy as np
from PIL import Image

from benchmarks.markdown import table

FILES = 50_000
TABLE = "table/labels.csv"
"""Not beside `data`, where `init` would read it for the folder too."""

UNCLEAR = "unclear/table.csv"
"""The same rows, with names for the columns that do not say which has the classes."""

BARE = """\
import os, sys
from PIL import Image
for folder, _, names in os.walk(sys.argv[1]):
    for name in names:
        Image.open(os.path.join(folder, name)).close()
"""


def draw(folder: Path) -> None:
    """Write `data/train/crack1.jpeg` and so on, and TABLE, which lists them with four sites and patients."""
    generator, rows = np.random.default_rng(0), ["path,label,site,patient"]
    for i in range(FILES):
        label = ("crack", "no")[i % 2]
        path = f"data/{'train' if i < 0.9 * FILES else 'val'}/{label}{i // 2 + 1}.jpeg"
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(generator.integers(0, 256, (16, 16, 3), dtype=np.uint8)).save(folder / path)
        rows.append(f"../{path},{label},{'abcd'[i // 10 % 4]},p{i // 10}")
    (folder / TABLE).parent.mkdir(exist_ok=True)
    (folder / TABLE).write_text("\n".join(rows) + "\n", encoding="utf-8")
    (folder / UNCLEAR).parent.mkdir(exist_ok=True)
    (folder / UNCLEAR).write_text("\n".join(["path,kind,place,who", *rows[1:]]) + "\n", encoding="utf-8")


def core_seconds(*arguments: str | Path) -> float:
    """The user and system time of a new Python with these arguments, in an empty folder and with an empty cache."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    with tempfile.TemporaryDirectory() as folder:
        command, variables = [sys.executable, *arguments], os.environ | {"QUORATE_CACHE": folder}
        ended = subprocess.run(
            command, cwd=folder, env=variables, stdin=subprocess.DEVNULL, stdout=sys.stderr, check=False
        )
        if not any(Path(folder).glob("*.preview.html")):  # a question ends with exit code 2
            ended.check_returncode()
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main() -> None:
    """Print the table. What the commands print goes to stderr."""
    folder = Path(sys.argv[1]).absolute()
    if not (folder / UNCLEAR).exists():
        draw(folder)
    commands: dict[str, tuple[str | Path, ...]] = {
        "`os.walk`, and `Image.open` of each file": ("-c", BARE, folder / "data"),
        "`quorate init` of the folder": ("-m", "quorate", "init", folder / "data"),
        "`quorate init` of the table": ("-m", "quorate", "init", folder / TABLE),
        "`quorate init` of a table that needs a question": ("-m", "quorate", "init", folder / UNCLEAR),
    }
    for file in (folder / "data").glob("*/*"):
        file.read_bytes()  # else the first command would pay for the disk
    rows = [[name, f"{core_seconds(*arguments):.1f}"] for name, arguments in commands.items()]
    print(table([f"{FILES:,} files", "core-seconds"], rows))


if __name__ == "__main__":
    main()
