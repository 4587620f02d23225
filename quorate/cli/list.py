"""`quorate list`: every plugin, one with its parameters, or the keys of an experiment file."""

import click

from quorate.cli.options import JSON
from quorate.infra.terminal.formatting import echo
from quorate.orchestrator.experiment import key_list, plugin_list, shipped
from quorate.schemas.errors import ConfigError


@click.command()
@click.argument("name", required=False)
@JSON
@click.option("--markdown", is_flag=True, help="Print all plugins as Markdown; with `experiment`, its keys.")
def list(name: str | None, as_json: bool, markdown: bool) -> None:
    """List all plugins: methods, codecs, selectors and the others. With a NAME: describe one and its parameters.

    A NAME may also be `experiment` or one of its parts, such as `rounds`: then list the keys of an experiment file.
    `examples` lists the experiments that come with Quorate.
    """
    if name == "experiment" and markdown:
        click.echo(key_list.as_markdown())
    elif name is not None and (as_json or markdown):
        raise ConfigError("--json and --markdown list all plugins: leave out the name")
    elif name == "examples":
        echo(shipped.as_text())
    elif name is not None:
        echo(plugin_list.details(name))
    elif as_json:
        click.echo(plugin_list.as_json())
    else:
        echo(plugin_list.as_markdown() if markdown else plugin_list.as_text())
