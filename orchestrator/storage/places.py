"""The files that an experiment names, and where they may be after its project has moved.

A run stores absolute paths, and not the folder that they started from. So each of their parents may have been the
project. `launching.moves` checks a guess by the content of the files.
"""

import os
import re
from collections.abc import Iterator, Mapping
from itertools import takewhile
from pathlib import Path, PurePath, PurePosixPath, PureWindowsPath

from quorate.schemas.experiment import Experiment, Setting, with_values

Places = dict[str, str]
"""Absolute paths by their dotted keys."""

DATA, BACKBONE, PUBLIC, START = "data.", "model.backbone.", "public.", "start_from"
"""How the keys of these places begin."""


def places_of(experiment: Experiment, *sections: str) -> Places:
    """Return the paths in an experiment. sections: only those whose keys begin like this."""
    data, latency = experiment.data, experiment.simulate and experiment.simulate.latency
    choices = {DATA: data, BACKBONE: experiment.model.backbone, PUBLIC: experiment.public, "simulate.latency.": latency}
    choices[f"{DATA}test."] = data.test if data else None
    values = {f"{at}params.{name}": value for at, c in choices.items() if c for name, value in c.params.items()}
    values |= {"data.corrections": data and data.corrections, START: experiment.start_from}
    return {key: str(value) for key, value in values.items() if key.startswith(sections or "") and _is_place(value)}


def at_places_of(other: Experiment, experiment: Experiment, *sections: str) -> Experiment:
    """Return the experiment with the other one's paths, wherever both have one."""
    own = places_of(experiment)
    changed = {key: path for key, path in places_of(other, *sections).items() if own.get(key, path) != path}
    return with_values(experiment, changed)


def moved_setting(setting: Setting, experiment: Experiment) -> Setting:
    """Return the setting with the paths that workers read. `start_from` stays, because a site's approval names it."""
    moved = at_places_of(experiment, setting.experiment, DATA, BACKBONE, PUBLIC)
    return setting.model_copy(update={"experiment": moved})


def guesses(places: Mapping[str, str], project: Path) -> list[Places]:
    """Return where the files may be, the likeliest first. The places themselves are always among them.

    A copy in the project comes before them, because the original may change or go. The project itself comes last.
    """
    if any(Path(path).is_relative_to(project) and is_there(path) for path in places.values()):
        return [dict(places)]
    paths = {key: _parsed(path) for key, path in places.items()}
    parents = sorted(
        {parent for path in paths.values() for parent in path.parents}, key=lambda p: (len(p.parts), str(p))
    )
    return [*_rebased(places, parents, project), dict(places), *_rebased(places, list(paths.values()), project)]


def in_project(experiment: Experiment, asked: Experiment | None = None) -> Experiment:
    """Return the experiment with the likeliest paths in the current folder, or with those asked for if they are one."""
    found = guesses(places_of(experiment), Path.cwd())
    if asked:
        return at_places_of(asked, experiment) if places_of(asked) in found else experiment
    return with_values(experiment, found[0])


def is_there(path: str) -> bool:
    """Whether the file exists, or for a pattern the folder in which it begins."""
    fixed = takewhile(lambda part: not re.search(r"[{*?]", part), Path(path).parts)
    return os.path.exists(path) or os.path.exists(Path(*fixed))


def _rebased(places: Mapping[str, str], homes: list[PurePath], project: Path) -> Iterator[Places]:
    """For each former folder of the project, the places that follow from it, if they exist."""
    paths = {key: _parsed(path) for key, path in places.items()}
    for home in homes:
        inside = {key: path.parts[len(home.parts) :] for key, path in paths.items() if path.is_relative_to(home)}
        moved = {key: str(project.joinpath(*parts)) for key, parts in inside.items()}
        if all(map(is_there, moved.values())):
            yield {**places, **moved}


def _is_place(value: object) -> bool:
    return isinstance(value, str | Path) and (path := _parsed(str(value))).is_absolute() and bool(path.name)


def _parsed(path: str) -> PurePath:
    """The project may come from another system."""
    return PurePosixPath(path) if path.startswith("/") else PureWindowsPath(path)
