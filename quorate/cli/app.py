"""The program `quorate`: its table of commands, its error lines and its exit codes.

Exit codes: 0 success, 1 a failed run, 2 a mistake of the user, 3 another loop owns the run, 130 interrupted. Never
imports torch.
"""

import importlib
import io
import os
import signal
import sys
import traceback

import click

from quorate import __version__
from quorate.infra import cores, memory
from quorate.infra.terminal.formatting import print_error
from quorate.infra.terminal.host_commands import HostCommands, spell_help, spelled, use_host
from quorate.infra.terminal.pipes import outliving_reader
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.errors import Conflicts, PluginCrashed, QuorateError

COMMANDS = {
    "demo": "Run the demo, which needs no files and no download.",
    "label": "Label an archive, beginning with the images that teach most.",
    "init": "Write an experiment or a site's file for your own images.",
    "run": "Run an experiment.",
    "submit": "Hand an experiment to the coordinator's service, and return.",
    "watch": "Show the progress of a run that another process owns.",
    "check": "Check an experiment and its data, or a site.yaml, before a run.",
    "list": "List all plugins: methods, codecs, selectors and the others.",
    "runs": "List the runs in runs/ and in the store, with their state.",
    "delete": "Delete a run from runs/ and the store, or at a site.",
    "report": "Report on a run, finished or not: text, JSON, HTML, TensorBoard.",
    "compare": "Compare methods on one experiment, or runs that exist.",
    "audit": "Check the history of a run: every update counted exactly once.",
    "finish": "End a run with its last version, and score that.",
    "cancel": "Ask a run to stop. Its last version stays.",
    "evaluate": "Score a model on labelled images, or compare two models.",
    "review": "Find the images whose labels are probably wrong.",
    "adapt": "Adapt a model to a new owner with a few labelled images.",
    "predict": "Classify images with the result of a run.",
    "search": "Find images in a folder by a text or an example.",
    "export": "Write the result of a run for open_clip, with a model card.",
    "serve": "Serve a model over HTTP, with a page to try it on.",
    "data": "Plot the data of an experiment, or draw example images.",
    "cache": "Show or prune the cached features and drawn images.",
    "weights": "Copy the weights of a backbone, for a machine without internet.",
    "join": "Join a federation with an invitation, and work for it.",
    "encode": "Encode a site's images before a run, as a batch job can.",
    "worker": "Start a worker: for simulations, or for one site and its data.",
    "up": "Start a coordinator on this machine: servers, workers, Flower.",
    "service": "Run submitted experiments, and resume them after a restart.",
    "gateway": "Put TLS on one public port in front of your Redis and S3.",
    "relay": "Let invited sites join, and show them in Celery Flower.",
    "flower": "Serve Celery Flower and the live page, on your own servers.",
    "site": "Invite, list or remove sites.",
    "ledger": "Show the updates and answers that have left this site.",
    "approve": "List or approve the experiments that wait for this site.",
    "keys": "Make and rotate the keys that sign tasks and answers.",
    "key-holder": "Run the second party of secure aggregation.",
    "version": "Print the version.",
}
"""Every command. `run` is the function of that name in `cli/run.py`, and so on."""

_GROUPS = {
    "Train": ("demo", "label", "init", "check", "run", "list"),
    "Read the results": ("runs", "report", "compare", "evaluate", "review"),
    "Use a model": ("adapt", "predict", "search", "serve", "export"),
    "Coordinate sites": ("up", "site", "submit", "watch", "finish", "cancel"),
    "At a site": ("join", "encode", "approve", "ledger"),
    "On your own servers": ("worker", "service", "gateway", "relay", "flower", "keys", "key-holder"),
}
"""The headings of the help. All other commands come last, as tools."""

_START = """\
\b
Start with your images:  quorate init FOLDER
Or without any:          quorate demo
Help for one command:    quorate COMMAND --help"""

OWN_SETTINGS = ("demo", "init", "join", "up", "worker")
"""Commands that never take the settings of a public coordinator in the current folder."""


class Commands(click.Group):
    """Imports the module of a command when the command is called, so that the help is quick."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """The names of all commands."""
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """The command of a name, or None."""
        if cmd_name not in COMMANDS:
            return None
        name = cmd_name.replace("-", "_")
        module = importlib.import_module(f"quorate.cli.{name}")
        command: click.Command = getattr(module, name)
        spell_help(command)
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the table, for which nothing is imported."""
        tools = tuple(name for name in COMMANDS if not any(name in names for names in _GROUPS.values()))
        width = max(map(len, COMMANDS))  # so that the columns of all groups line up
        for heading, names in (_GROUPS | {"Tools": tools}).items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), COMMANDS[name]) for name in names])


@click.group(cls=Commands, epilog=_START, context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(__version__, message="%(version)s")
@click.pass_context
def quorate(ctx: click.Context) -> None:
    """Federated fine-tuning of CLIP over Celery queues and S3."""
    if ctx.invoked_subcommand not in OWN_SETTINGS and os.path.isdir(".quorate/up"):
        from quorate.infra.site_access import load_coordinator_settings  # noqa: PLC0415  it imports pydantic

        load_coordinator_settings()


def main() -> None:
    """The entry point."""
    program(quorate)


def program(command: click.Command) -> None:
    """Run a command as a program of its name: an error is one line on stderr and an exit code."""
    cores.limit_threads()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    _prepare_streams()
    name = str(command.name)
    try:
        _submit_warm(command)
        _show_host_commands()
        command(prog_name=name, standalone_mode=False)
    except click.exceptions.Exit as e:
        sys.exit(e.exit_code)
    except click.exceptions.NoArgsIsHelpError as e:
        e.show()
        sys.exit(2)
    except click.ClickException as e:
        path = e.ctx.command_path if isinstance(e, click.UsageError) and e.ctx else name
        print_error(f"{e.format_message()} (see {path} --help)", name)
        sys.exit(2)
    except Conflicts as e:
        for conflict in spelled(e).split("\n"):
            print_error(conflict, name)
        sys.exit(e.exit_code)
    except QuorateError as e:
        if isinstance(e, PluginCrashed):
            traceback.print_exception(e.__cause__)
        others = len(getattr(e, "others", ()))
        more = advise("; and {} more like it: `{}` lists them", others, Command("check", "FILE"))
        print_error(str(e) + more if others else e, name)
        sys.exit(e.exit_code)
    except OSError as e:
        print_error(f"{e.filename}: {e.strerror}" if e.filename else e, name)
        sys.exit(1)
    except KeyboardInterrupt, click.Abort:
        print_error("interrupted", name)
        sys.exit(130)
    except (MemoryError, RuntimeError) as e:
        if not (problem := _machine_problem(e)):
            raise
        print_error(problem, name)
        sys.exit(1)


def _prepare_streams() -> None:
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")  # print `\u4e00` where the encoding lacks a letter
    sys.stdout, sys.stderr = outliving_reader(sys.stdout), outliving_reader(sys.stderr)


def _submit_warm(command: click.Command) -> None:
    """Let the service's spare loop run `submit` if it can, and exit. It has loaded torch already."""
    if command is quorate and sys.argv[1:2] == ["submit"] and "torch" not in sys.modules:
        from quorate.infra.local.warm_start import run_warm  # noqa: PLC0415  other commands start without it

        if (code := run_warm()) is not None:
            sys.exit(code)


def _machine_problem(error: Exception) -> str:
    """Cause and cure if memory is used up or the GPU has failed; else empty."""
    lacks_threads = str(error) == "can't start new thread"  # Python does not say which of the two is used up
    if lacks_threads or memory.is_out_of_memory(error):
        return f"this machine is out of memory{' or threads' if lacks_threads else ''} ({memory.CURE})"
    gpu = sys.modules.get("quorate.compute.gpu_errors")  # importing it would load torch
    if gpu and gpu.is_gpu_error(error):
        return advise(
            "the GPU has failed: {} (run `{}`, or set QUORATE_DEVICE=cpu)",
            gpu.first_line(error),
            Command("check", Flag("gpu")),
        )
    return ""


def _show_host_commands() -> None:
    """From now on, spell commands as QUORATE_COMMANDS says."""
    if not any(name.startswith("QUORATE_COMMANDS") for name in os.environ):
        return
    from quorate.infra import settings  # noqa: PLC0415  it imports pydantic

    given = [*(word.split("=", 1)[-1] for word in sys.argv[1:]), os.getenv("HOST_FOLDER", "")]
    use_host(HostCommands.parse(settings.host_commands(), COMMANDS, given))
    spell_help(quorate)


if __name__ == "__main__":
    main()
