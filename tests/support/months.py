"""A user who keeps changing a folder of images and training on it, and who knows what the folder holds."""

import os
import random
import re
import shutil
from dataclasses import dataclass
from itertools import count
from pathlib import Path

import yaml
from PIL import Image

import quorate
from tests.support.api_experiments import TOY
from tests.support.site_federation import command
from tests.support.watched_runs import Watcher

FILE = Path("mine.yaml")


@dataclass
class Picture:
    """folder: its class in the source. label: after the reviews; None if one has left it out."""

    number: int
    owner: str
    patient: int
    folder: str
    label: str | None
    is_reviewed: bool = False

    @property
    def path(self) -> Path:
        return Path("images", self.owner, self.folder, f"p{self.patient}_{self.number}.png")


class User:
    """Each step changes the current folder and the user's own list alike, and returns what it has done.

    splits: the values of `use_all_labels` that runs choose from. trained: the label of each image in the last run.
    classes: those of the last model. renamed: the present names of those that the user has renamed or merged since.
    """

    def __init__(self, seed: int, splits: tuple[bool, ...], watcher: Watcher) -> None:
        self.random, self.splits, self.watcher = random.Random(seed), splits, watcher
        self.pictures: list[Picture] = []
        self.patients: dict[int, int] = {}
        self.broken: list[Path] = []
        self.runs: list[str] = []
        self.trained: dict[int, str] = {}
        self.classes: set[str] = set()
        self.renamed: dict[str, str] = {}
        self._numbers = count(1)
        for owner in ("north", "south"):
            for name in ("amber", "blue", "green"):
                self._draw(owner, name, patients=4)
        params = {"root": "images", "layout": "{domain}/{class}/{group}_*", "on_unreadable": "skip"}
        self._write(data={"params": params, "partition": "by_domain"}, model={"backbone": TOY}, method="logistic")

    @property
    def labels(self) -> dict[int, str]:
        """Of the images that a run must use."""
        return {picture.number: picture.label for picture in self.pictures if picture.label}

    def add_images(self) -> str:
        owner, name = self._owner(), self._class()
        self._draw(owner, name, patients=3)
        returning = [self.random.choice(list(self.patients.values())) for _ in range(4)]
        for patient in returning:  # also of other owners, and those whose images are gone
            self._add(self._owner(), self._class(), patient)
        return f"add images of {name} at {owner}, and more of the patients {returning}"

    def add_broken_file(self) -> str:
        model = self.random.choice(self.pictures).path
        self.broken.append(model.with_stem(f"p0_{next(self._numbers)}"))
        self.broken[-1].write_bytes(model.read_bytes()[:20])
        return f"add the truncated file {self.broken[-1]}"

    def correct_labels(self) -> str:
        moved = self.random.sample([picture for picture in self.pictures if not picture.is_reviewed], 2)
        for picture in moved:
            picture.label = self._class(picture.label)
            self._move(picture, picture.label)
        return f"correct the labels of {[str(picture.path) for picture in moved]}"

    def add_class(self) -> str:
        owner, name = self._owner(), f"kind{next(self._numbers)}"
        self._draw(owner, name, patients=5)
        return f"add the class {name} at {owner}"

    def remove_class(self) -> str:
        if len(set(self.labels.values())) < 3:
            return self.add_class()
        name = self._class()
        gone = {name, *(old for old, new in self.renamed.items() if new == name)}
        self.renamed = {old: new for old, new in self.renamed.items() if new != name}
        pictures = [p for p in self.pictures if gone & {p.folder, p.label, self.trained.get(p.number)}]
        for stray in [p for p in pictures if p.label == name and not p.is_reviewed][:1]:
            stray.label = min(set(self.labels.values()) - {name})
            self._move(stray, stray.label)
            pictures.remove(stray)
        for picture in pictures:
            picture.path.unlink()
            self.pictures.remove(picture)
        self._remove_folders(name)
        return f"correct one image of the class {name}, and remove the others"

    def rename_class(self) -> str:
        old, new = self._class(), f"kind{next(self._numbers)}"
        self._rename(old, new)
        return f"rename the class {old} to {new}"

    def merge_classes(self) -> str:
        if len(set(self.labels.values())) < 3:
            return self.add_class()
        old = self._class()
        self._rename(old, new := self._class(old))
        return f"merge the class {old} into {new}"

    def add_owner(self) -> str:
        owner = f"clinic{next(self._numbers)}"
        for name in self.random.sample(sorted(set(self.labels.values())), 2):
            self._draw(owner, name, patients=3)
        self._add(owner, self._class(), self.random.choice(self.pictures).patient)
        return f"add the owner {owner}"

    def train(self) -> str:
        run = self._next_run()
        quorate.run(FILE, verbose=False)
        return run

    def review(self) -> str:
        """Keep one label, change two, and leave one image out. `--apply` then trains."""
        self._command("review", str(FILE))
        kept, *changed, dropped = self.random.sample([p for p in self.pictures if not p.is_reviewed], 4)
        for picture in changed:
            picture.label = self._class(picture.label)
        dropped.label, rows = None, []
        for picture in (kept, *changed, dropped):
            picture.is_reviewed = True
            rows.append(f"{picture.path},{picture.label or ''}")
        Path("saved.csv").write_text("\n".join(["path,label", *rows, ""]), encoding="utf-8")
        run = self._next_run()
        said = self._command("review", str(FILE), "--apply", "--saved", "saved.csv")
        assert "1 kept, 2 changed, 1 left out" in said
        return f"review {rows}, and {run}"

    def _next_run(self) -> str:
        """Write its experiment."""
        earlier, name = self.runs[-1] if self.runs else None, f"month{len(self.runs)}"
        owners, use_all_labels = len({picture.owner for picture in self.pictures}), self.random.choice(self.splits)
        self._write(
            name=name, start_from=earlier, seed=self.random.randrange(100), use_all_labels=use_all_labels,
            rounds={"versions": 2, "in_flight": owners, "quorum": owners, "floor": owners},
            evaluate={"every": 2, "alone": False},
        )  # fmt: skip
        self.runs.append(name)
        return f"train {name} with use_all_labels: {use_all_labels}"

    def only_renamed(self) -> set[str]:
        """The renamed and merged classes none of whose images was also corrected, left out or deleted."""
        labels = self.labels
        return self.renamed.keys() - {old for i, old in self.trained.items() if labels.get(i) != self.renamed.get(old)}

    def take_model(self, classes: tuple[str, ...]) -> None:
        self.classes, self.trained, self.renamed = set(classes), self.labels, {}

    def _write(self, **changes: object) -> None:
        before = yaml.safe_load(FILE.read_bytes()) if FILE.exists() else {}
        FILE.write_text(yaml.safe_dump(before | changes), encoding="utf-8")

    def _command(self, *words: str) -> str:
        done = command(*words)
        assert done.exit_code == 0, f"{done.output}{done.exception!r}"
        return re.sub(r"\s+", " ", done.output)

    def _owner(self) -> str:
        return self.random.choice(sorted({picture.owner for picture in self.pictures}))

    def _class(self, but: str | None = None) -> str:
        return self.random.choice(sorted(set(self.labels.values()) - {but}))

    def _draw(self, owner: str, name: str, patients: int) -> None:
        for _ in range(patients):
            patient = next(self._numbers)
            for _ in range(self.random.randint(1, 3)):
                self._add(owner, name, patient)

    def _add(self, owner: str, name: str, patient: int) -> None:
        """An image is noise, so no two are copies."""
        image = Image.frombytes("RGB", (4, 4), self.random.randbytes(48)).resize((16, 16))
        picture = Picture(self.watcher.add(image), owner, patient, name, name)
        picture.path.parent.mkdir(parents=True, exist_ok=True)
        image.save(picture.path)
        self.pictures.append(picture)
        self.patients[picture.number] = patient

    def _move(self, picture: Picture, folder: str) -> None:
        before, picture.folder = picture.path, folder
        os.renames(before, picture.path)

    def _rename(self, old: str, new: str) -> None:
        self.renamed = {first: new if now == old else now for first, now in self.renamed.items()}
        if old in self.classes:
            self.renamed[old] = new
        for picture in self.pictures:
            picture.label = new if picture.label == old else picture.label
            if picture.folder == old:
                self._move(picture, new)
        self._remove_folders(old)

    def _remove_folders(self, name: str) -> None:
        for folder in list(Path("images").glob(f"*/{name}")):
            shutil.rmtree(folder)
        self.broken = [path for path in self.broken if path.exists()]
