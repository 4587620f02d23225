"""Finds the captions of the images on which a model is scored that has learned from captions."""

from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from quorate.data._opened_once import remembering_files
from quorate.data.reading.fields import Beside
from quorate.data.reading.recipe import Recipe
from quorate.discovery.options import Option
from quorate.discovery.propose.captions import caption_fields
from quorate.discovery.propose.files import Files
from quorate.discovery.reading import Choices
from quorate.schemas.advice import Flag
from quorate.schemas.errors import ConfigError, DataError
from quorate.use.labelled.source import Labelled, is_yaml_file, read_labelled


@dataclass(frozen=True)
class CaptionChoice:
    """option: names the captions, if that is needed. notes: on captions that are not used."""

    option: Option = field(default_factory=Option)
    notes: tuple[str, ...] = ()


@remembering_files()
def choose_captions(source: Path, choices: Choices, cache: Path, trained: Recipe) -> CaptionChoice:
    """Prefer the field that the model's run has read, and then those that `init` would offer.

    A table's column of labels comes before its captions. Folders do not, because they may be owners.
    """
    source = source.expanduser().absolute()
    if choices.names_classes or is_yaml_file(source):
        return CaptionChoice()
    guessed = _read(source, choices, cache)
    names = _fields_of(trained)
    if guessed and not guessed.images.classes:
        names = [name for name in names if name in guessed.unused_columns]
    else:
        names += _offered(source, choices)
    if guessed and guessed.images.classes and guessed.recipe.file:
        offer = "the images also have captions; for the recall on these, add "
        notes = [offer + Flag("role", {"caption": name}) for name in names if name in guessed.unused_columns]
        return CaptionChoice(notes=tuple(notes[:1]))
    fitting = (own for own in map(_option, dict.fromkeys(names)) if _read(source, own.added_to(choices), cache))
    return CaptionChoice(next(fitting, Option()))


def _read(source: Path, choices: Choices, cache: Path) -> Labelled | None:
    """None if these choices do not fit. The final reading raises the error."""
    with suppress(ConfigError, DataError):
        return read_labelled(source, choices, cache, objective="captions", takes_captions=True)
    return None


def _fields_of(recipe: Recipe) -> list[str]:
    """The text files or the column that have a recipe's captions."""
    files = [str(own) for own in recipe.roles.get("caption", ()) if isinstance(own, Beside)]
    return [*files, *filter(None, [recipe.main_column("caption")])]


def _offered(source: Path, choices: Choices) -> list[str]:
    with suppress(ConfigError, DataError):
        return caption_fields(Files(source, choices))
    return []


def _option(name: str) -> Option:
    return Option(roles={"caption": (name,)}) if name.startswith("*.") else Option(columns={"caption": name})
