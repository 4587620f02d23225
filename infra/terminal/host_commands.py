"""Spells commands as this host must type them, by the rules in QUORATE_COMMANDS.

A rule is a line `STARTS: COMMAND`. STARTS are the first words after `quorate`, with commas between the alternatives;
`*` stands for one word. COMMAND replaces `quorate` and these words, and has `{}` where they go. The first rule that
fits applies:

    predict, report * --html: docker compose run --rm quorate {}
    *: docker compose exec service quorate {}

A `Command` is matched by its words. Stored text has no values, so its commands are searched for. Names of the user stay
as they are: paths, what is in single quotes, and the texts that the user has given.
"""

import re
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass

import click

from quorate.schemas.advice import TERMINAL, Surface, caller, render
from quorate.schemas.errors import SettingsError

_WORD = r"[\w.:-]*\w"
_END = r"(?![\w/-]|\.\w)"


@dataclass(frozen=True)
class HostCommands(Surface):
    """rules: the pattern of each, and its command. names: of Quorate's commands; other text stays as it is.

    given: texts of the user, such as a folder `my quorate data`.
    """

    rules: tuple[tuple[str, str], ...]
    names: Collection[str]
    given: tuple[str, ...] = ()

    @classmethod
    def parse(cls, text: str, names: Collection[str], given: Iterable[str] = ()) -> "HostCommands":
        """The rules in a text. Raises SettingsError."""
        rules = []
        for line in filter(str.strip, text.splitlines()):
            starts, _, command = (part.strip() for part in line.partition(":"))
            if not (starts and command):
                raise SettingsError("QUORATE_COMMANDS: a line looks like `*: docker compose exec service quorate {}`")
            rules += [(re.escape(start.strip()).replace(r"\*", _WORD), command) for start in starts.split(",")]
        return cls(tuple(rules), names, tuple(text for text in given if "quorate " in text))

    def command(self, name: str, arguments: tuple[object, ...]) -> str:
        """The command by the first rule that fits."""
        usual = super().command(name, arguments)
        words = usual.removeprefix("quorate ")
        for start, command in self.rules:
            if found := re.match(rf"{start}(?!\S)", words):
                return command.replace("{}", found[0]) + words[found.end() :]
        return usual

    def stored(self, text: str) -> str:
        """The text with the host's commands."""
        return self.shown(text)

    def shown(self, text: str, escape: Callable[[str], str] = str) -> str:
        """A stored text with the host's commands. escape: makes a command fit into the text, such as HTML."""
        if not self.rules or "quorate " not in text:
            return text
        starts = "|".join(f"({start})" for start, _ in self.rules)
        # After another word of a host's command, such as `--rm` or `service`, it has been replaced already.
        done = "".join(f"(?<!{re.escape(before)})" for before in self._prefixes())
        hint = rf"(?<![\w/.-]){done}quorate (?=(?:{'|'.join(self.names)}){_END})(?:{starts}){_END}"
        quote = re.escape(escape("'"))
        pattern = "|".join([*map(re.escape, self.given), rf"(?<!\w){quote}[^<\n]*?{quote}", hint])

        def replaced(found: re.Match[str]) -> str:
            if not (rule := found.lastindex):
                return found[0]
            return str(escape(self.rules[rule - 1][1])).replace("{}", found[rule])

        text = re.sub(pattern, replaced, text)
        for _, command in self.rules:  # two commands of Quorate may be the same one here
            text = re.sub(rf"(`?{re.escape(command)}`?) or \1", r"\1", text)
        return text

    def _prefixes(self) -> set[str]:
        return {command.partition("quorate {}")[0] for _, command in self.rules if " quorate {}" in command}


_host: Surface = TERMINAL


def use_host(surface: Surface) -> None:
    """From now on, this process prints commands as the surface spells them."""
    global _host  # noqa: PLW0603  all threads print for the same host
    _host = surface


def spelled(text: object) -> str:
    """A text or an error as its reader needs it: for the Python function that is running, or else for this host."""
    surface = _host if caller() is TERMINAL else caller()
    return render(text if isinstance(text, str) else str(text), surface)


class _HostContext(click.Context):
    @property
    def command_path(self) -> str:
        """The command in the line `Usage:`."""
        return render(super().command_path, _host)


def spell_help(command: click.Command) -> None:
    """Give the help of a command and of its subcommands the host's commands. Docstrings cannot hold values."""
    command.context_class = _HostContext
    command.help = command.help and render(command.help, _host)
    command.epilog = command.epilog and render(command.epilog, _host)
    for option in command.params:
        if isinstance(option, click.Option):
            option.help = option.help and render(option.help, _host)
    for inner in getattr(command, "commands", {}).values():
        spell_help(inner)
