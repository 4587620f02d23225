"""Text that holds the flags and commands that it names as values, so that each surface can spell them.

    raise ConfigError("the run exists", hint="choose another " + Flag("name"))

A terminal shows `--name`, and Python shows `name`. The surfaces are the terminal (here), Compose
(`infra/terminal/host_commands.py`), and Python with or without datasets (`quorate/api/hints.py`).
"""

import json
import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from itertools import chain
from typing import Any, Self


class Advice(str):
    """A string in the terminal's spelling that remembers its parts. Files and messages store only the string.

    `+`, `advise` and `joined` keep the parts. An f-string does not: it spells them at once for the `caller`.
    """

    parts: tuple[Any, ...]

    def __new__(cls, *parts: Any) -> Self:
        """parts: plain text and other advice."""
        draft = super().__new__(cls)
        draft.parts = parts
        advice = super().__new__(cls, draft.on(TERMINAL))
        advice.parts = parts
        return advice

    def on(self, surface: "Surface") -> str:
        """The text as a surface spells it."""
        return "".join(render(part, surface) for part in self.parts)

    def __add__(self, other: str) -> str:
        return Advice(self, other)

    def __radd__(self, other: str) -> str:
        return Advice(other, self)

    def __format__(self, spec: str) -> str:
        return format(self.on(caller()), spec)

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), self.parts


class Flag(Advice):
    """An option of a command, such as `Flag("onnx")`, `Flag("method", "gda")` or `Flag("role", {"group": "FIELD"})`.

    A dict or a list repeats the flag for each of its items.
    """

    def __new__(cls, name: str, value: object = None) -> Self:
        """name: without the dashes."""
        return super().__new__(cls, name, value)

    def on(self, surface: "Surface") -> str:
        """The flag as a surface spells it."""
        return surface.flag(*self.parts)


class Flags(Advice):
    """Several flags that the user gives together."""

    def on(self, surface: "Surface") -> str:
        """The flags as a surface spells them."""
        return surface.between_flags.join(flag.on(surface) for flag in self.parts)


class Command(Advice):
    """A call of `quorate`, such as `Command("site invite", name)` or `Command("run", Flag("resume", run))`."""

    def __new__(cls, name: str, *arguments: object) -> Self:
        """arguments: flags and other words. Words are quoted for the shell, unless they are `Advice`."""
        words = (word.parts if isinstance(word, Flags) else (word,) for word in arguments if word != "")
        return super().__new__(cls, name, *chain.from_iterable(words))

    def on(self, surface: "Surface") -> str:
        """The command as a surface spells it."""
        return surface.command(self.parts[0], self.parts[1:])

    @property
    def quoted(self) -> str:
        """The command in backticks."""
        return Advice("`", self, "`")


class Either(Advice):
    """Alternatives, joined by "or". Those that a surface spells alike are named once."""

    def on(self, surface: "Surface") -> str:
        """The alternatives as a surface spells them."""
        return " or ".join(dict.fromkeys(render(part, surface) for part in self.parts))


class Wording(Advice):
    """Advice that needs other words in Python, or for a caller who has passed datasets and has no files."""

    def __new__(cls, terminal: str, python: str | None = None, datasets: str | None = None) -> Self:
        """None takes the wording before it."""
        python = terminal if python is None else python
        return super().__new__(cls, terminal, python, python if datasets is None else datasets)

    def on(self, surface: "Surface") -> str:
        """The wording for a surface."""
        return render(surface.choose(*self.parts), surface)


class Surface:
    """Where a user reads advice. This base class is the terminal."""

    between_flags = " "

    def flag(self, name: str, value: object) -> str:
        """Spell a flag with its value."""
        if name == "set" and isinstance(value, Mapping):  # these values are YAML
            value = {path: own if isinstance(own, str) else json.dumps(own) for path, own in value.items()}
        return " ".join(f"--{name} {_word(text)}" for text in _values(value)) or f"--{name}"

    def command(self, name: str, arguments: tuple[object, ...]) -> str:
        """Spell a command."""
        return " ".join(["quorate", name, *map(_word, arguments)])

    def choose(self, terminal: str, python: str, datasets: str) -> str:
        """Pick the wording for this surface."""
        return terminal

    def stored(self, text: str) -> str:
        """Show a text that has no values, such as one from a journal or from another machine."""
        return text


TERMINAL = Surface()
_caller: ContextVar[Surface] = ContextVar("caller", default=TERMINAL)


def caller() -> Surface:
    """The surface of the Python function that is running, or else the terminal."""
    return _caller.get()


@contextmanager
def called_from(surface: Surface) -> Iterator[None]:
    """Make a surface the `caller` during the block."""
    token = _caller.set(surface)
    try:
        yield
    finally:
        _caller.reset(token)


def render(text: str, surface: Surface) -> str:
    """The text as a surface shows it."""
    return text.on(surface) if isinstance(text, Advice) else surface.stored(text)


def for_caller(text: str) -> str:
    """The text as the `caller` needs it, for code that goes on to treat it as a plain string."""
    return render(text, caller())


def advise(sentence: str, *values: object) -> str:
    """Put a value into each `{}` of a sentence, as in `advise("use {} or {}", Flag("root"), Flag("layout"))`.

    Pass the user's texts as values too, because they may contain braces. Raises ValueError if the numbers differ.
    """
    *before, last = sentence.split("{}")
    texts = [value if isinstance(value, str) else str(value) for value in values]
    return Advice(*chain.from_iterable(zip(before, texts, strict=True)), last)


def has_flag(text: str) -> bool:
    """Whether a text names a flag."""
    parts = text.parts if isinstance(text, Advice) else ()
    return isinstance(text, Flag) or any(has_flag(part) for part in parts if isinstance(part, str))


def edited(text: str, edit: Callable[[str], str]) -> str:
    """Apply a function to a text. In advice, it gets only the words between the values."""
    if not isinstance(text, Advice):
        return edit(text)
    if isinstance(text, Flag | Flags | Command):
        return text
    return type(text)(*(edited(part, edit) for part in text.parts))


def joined(separator: str, texts: Iterable[str]) -> str:
    """Like `str.join`, but advice keeps its values."""
    parts = [part for text in texts for part in (separator, text)][1:]
    return Advice(*parts) if any(isinstance(part, Advice) for part in parts) else "".join(parts)


def _values(value: object) -> list[object]:
    """What follows each repetition of a flag. In a dict, an empty value gives `key=`."""
    if isinstance(value, Mapping):
        return [f"{key}={text}" for key, texts in value.items() for text in _values(texts) or [""]]
    if isinstance(value, list | tuple):
        return list(value)
    return [] if value is None else [value]


def _word(value: object) -> str:
    return value.on(TERMINAL) if isinstance(value, Advice) else shlex.quote(str(value))
