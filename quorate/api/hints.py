"""Spells advice for callers in Python, who have arguments in place of flags, and functions in place of commands."""

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager

from quorate.schemas.advice import TERMINAL, Flag, Surface, called_from, caller, render
from quorate.schemas.errors import QuorateError

ARGUMENTS = {"column": "columns", "role": "roles", "share": "shares", "data": "site", "text": "texts"}
"""The arguments that are not called like their flags."""
SWITCHES = {"best", "keep-shares", "onnx", "single-output", "verbose"}
NOUNS = {"epsilon", "method", "name", "public"}
"""Without a value, these are words of the sentence, as in "choose another name"."""
OF_LOAD = {"best", "client", "error-rate", "group", "owner", "plugin", "variant", "version", "weights"}
FUNCTIONS = {"adapt", "check", "compare", "evaluate", "init", "run"}


class Python(Surface):
    """The functions of `import quorate`. A command that has no function stays a command."""

    between_flags = ", "

    def flag(self, name: str, value: object) -> str:
        """Spell a flag as an argument."""
        argument = _argument(name, value)
        return f"quorate.load(..., {argument})" if name in OF_LOAD else argument

    def command(self, name: str, arguments: tuple[object, ...]) -> str:
        """Spell a command as a call."""
        flags = dict(word.parts for word in arguments if isinstance(word, Flag))
        words = [repr(str(word)) for word in arguments if not isinstance(word, Flag)]
        if name == "run" and "resume" in flags:
            return f"the same call with name={flags['resume']!r}"
        if name not in FUNCTIONS:
            return super().command(name, arguments)
        given = [_argument(*flag) for flag in flags.items()]
        return f"quorate.{name}({', '.join([*(words or ['...']), *given])})"

    def choose(self, terminal: str, python: str, datasets: str) -> str:
        """Pick the wording for Python."""
        return python


class Datasets(Python):
    """`quorate.train`, whose caller has items, and has never seen the files and the table of their copy."""

    def choose(self, terminal: str, python: str, datasets: str) -> str:
        """Pick the wording for datasets."""
        return datasets


PYTHON = Python()
DATASETS = Datasets()


def _argument(flag: str, value: object) -> str:
    name = ARGUMENTS.get(flag, flag.replace("-", "_"))
    if flag == "set" and isinstance(value, Mapping):
        return ", ".join(_change(path, own) for path, own in value.items())
    if value is None:
        return name if flag in NOUNS else f"{name}={'True' if flag in SWITCHES else ''}"
    if flag == "plugin":
        return f"plugins=[{value!r}]"
    return f"{name}={_literal(value)!r}"


def _change(path: str, value: object) -> str:
    """`rounds.versions` becomes `rounds={'versions': value}`."""
    name, *keys = path.split(".")
    for key in reversed(keys):
        value = {key: value}
    return f"{name}={value!r}"


def _literal(value: object) -> object:
    if isinstance(value, Mapping):
        return {key: _literal(own) for key, own in value.items()}
    if isinstance(value, list | tuple):
        return _literal(value[0]) if len(value) == 1 else [*map(_literal, value)] or None
    return value if isinstance(value, int | float | None) else str(value)


REWORDED = {
    r"quorate run --resume waits for it": "wait until it has ended, or choose another name",
    r"quorate run --resume ([\w.-]+)": r"the same call with name='\1'",
    r"--plugin (\S+)": r"quorate.load(..., plugins=['\1'])",
    r"--set data\.params\.expect=null": "data={'params': {'expect': None}}",
    r"--data site\.yaml": "site='site.yaml'",
    r"--column '?label=(.+?)'?(?= \(|,|$)": r"columns={'label': '\1'}",
    r"--column '?(\w+)=(.*?)'?(?= \(| or | --|$)": r"columns={'\1': '\2'}",
    r"\} columns=\{": ", ",
    r"--role '?(\w+)=(.*?)'?(?= \(| or | --|$)": r"roles={'\1': '\2'}",
    r"\} roles=\{": ", ",
    r"--rename '?(.+?)=(.+?)'?(?= \(| or | --|$)": r"rename={'\1': '\2'}",
    r"\} rename=\{": ", ",
    r"--encoding ([\w-]+)": r"encoding='\1'",
    r"use --(method|backbone) ([\w./-]+)": r"use \1='\2'",
    r"--public FOLDER": "public=FOLDER",
    r"(leave out|or) --(public|epsilon)\b": r"\1 \2",
    r"--method\b": "method",
    r"--layout ": "layout=",
    r"--keep-shares\b": "keep_shares=True",
    r"--share CLASS=0\.05": "shares={CLASS: 0.05}",
    r"--onnx\b": "onnx=True",
    r"--root\b": "root=",
    r"(?<!\S)--name\b": "name",
    r"(?<!\S)--(variant|owner|group|client|weights)\b": r"quorate.load(..., \1=)",
}

FOR_DATASETS = {
    r"^(fields;|folders;| ).*": "",
    r"^captions from .*": "the images have captions",
    r"^(\S+ images?( in \S+ groups?)?), (labels from|layout) .*": r"\1",
    r"; from the column .*| from the column '\w+'( of .*\.csv)?": "",
    r" \([^(]*--role class=.*| with --exclude": "",
    r"\([^(]*(--role '?group=|no field keeps).*": "(give the items of one patient or scene the same `group`)",
    r"\([^(]*--role split=\)": "(pass the items without a split, and Quorate makes one)",
    r"\([^(]*--rename .*": "(classes={OLD: NEW} renames them)",
    "add --column labels=NAME": "pass a list of labels",
}


@contextmanager
def python_hints(surface: Surface = PYTHON) -> Iterator[None]:
    """Spell for Python what the block prints, and the error that it raises. In nested blocks, the outer one counts."""
    if caller() is not TERMINAL:
        yield
        return
    with called_from(surface):
        try:
            yield
        except QuorateError as error:
            error.message = render(error.message, surface)
            error.hint = for_python(render(error.hint, surface))
            error.args = (error.message,)
            raise


def for_python(text: str) -> str:
    """The text with Python's arguments in place of the options of a command."""
    for option, argument in REWORDED.items():
        text = "; ".join(re.sub(option, argument, clause) for clause in text.split("; "))
    return text


def for_datasets(lines: Iterable[str]) -> Iterator[str]:
    """What `init` says about the copy of `train`, for a caller who has items and has never seen its table."""
    for line in lines:
        text = line
        for pattern, wording in FOR_DATASETS.items():
            text = re.sub(pattern, wording, text)
        if text:
            yield text
