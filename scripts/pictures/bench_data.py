"""Write the data set of the benchmarks: pictures of things by a hundred design teams, with images.csv and credits.csv.

    python -m scripts.pictures.bench_data --data data/pictures --out data/icons

Each team is an owner, and its pictures are split 60/20/20 with variants of one drawing together. bench_data.json has
the hash of images.csv, which has those of the pictures, so that everybody measures on the same data.

An experiment reads it with `data: {name: csv, params: {file: data/icons/images.csv}, hold_out: [emoji]}`.
"""

import argparse
import json
from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path

import numpy as np

from quorate.data.train_test_split import PARTS, grouped
from quorate.infra.disk.files import whole_folder
from quorate.schemas.base import derive, digest
from scripts.pictures.bench_things import THINGS
from scripts.pictures.credits import as_csv, table
from scripts.pictures.manifest import sets_for
from scripts.pictures.teams import Picture, drawings

MANIFEST = Path(__file__).parent / "bench_data.json"

FEWEST, MOST = 15, 6
"""Teams that must have drawn a thing, and drawings of one thing by one team."""

SMALLEST = 25
"""Pictures of an owner."""


def main() -> None:
    arguments = argparse.ArgumentParser(description="Write the data set of the benchmarks.")
    arguments.add_argument("--data", type=Path, required=True, help="folder with iconify/ and corpus/")
    arguments.add_argument("--out", type=Path, required=True, help="new folder for the pictures")
    arguments.add_argument("--record", action="store_true", help="write bench_data.json instead of comparing with it")
    given = arguments.parse_args()
    if given.out.exists():
        arguments.error(f"{given.out} exists: name a new folder")
    drawn = by_team(drawings(given.data, teams(), THINGS, fewest=FEWEST, most=MOST))
    with whole_folder(given.out) as folder:
        rows = [row for team, pictures in drawn.items() for row in save(folder, team, pictures)]
        listed = table(["path", "label", "domain", "client", "split", "sha256"], sorted(rows))
        (folder / "images.csv").write_text(listed, encoding="utf-8")
        (folder / "credits.csv").write_text(as_csv({team: teams()[team] for team in drawn}), encoding="utf-8")
    found = {
        "pictures": len(rows),
        "owners": len(drawn),
        "classes": len({row[1] for row in rows}),
        "images.csv": digest(listed.encode()),
    }
    if given.record:
        MANIFEST.write_text(json.dumps(found, indent=2) + "\n", encoding="utf-8")
    same = found == json.loads(MANIFEST.read_text(encoding="utf-8"))
    print(f"{given.out}: {found['pictures']} pictures of {found['classes']} things by {found['owners']} owners")
    print("the same data as published" if same else f"NOT the published data: {MANIFEST} has other hashes")


def teams() -> dict[str, list[str]]:
    """The sets of each family."""
    found = defaultdict(list)
    for name, facts in sets_for("federation").items():
        found[facts["family"]].append(name)
    return dict(sorted(found.items()))


def by_team(pictures: Iterable[tuple[int, Picture]]) -> dict[str, list[tuple[int, Picture]]]:
    """The pictures of each team that has drawn enough."""
    found = defaultdict(list)
    for number, picture in pictures:
        found[picture.team].append((number, picture))
    return {team: drawn for team, drawn in sorted(found.items()) if len(drawn) >= SMALLEST}


def save(folder: Path, team: str, pictures: Sequence[tuple[int, Picture]]) -> list[list[str]]:
    """Write a team's pictures. Returns their rows in images.csv."""
    parts = grouped([f"{p.thing} {number}" for number, p in pictures], np.random.default_rng(derive(0, team, "split")))
    part = {int(index): name for name in PARTS for index in getattr(parts, name)}
    rows = []
    for index, (_, picture) in enumerate(pictures):
        path = Path(picture.style, picture.thing, f"{team}_{index:04d}_{picture.icon}.png")
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        picture.image.save(folder / path)
        pixels = digest(picture.image.tobytes())
        rows.append([path.as_posix(), picture.thing, picture.style, team, part[index], pixels])
    return rows


if __name__ == "__main__":
    main()
