"""dwctl config: shows the configuration of a running node."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, table

app = typer.Typer(no_args_is_help=True)


@app.command(epilog="Example: dwctl config show n2 --changed")
def show(
    client: Client,
    sink: Output,
    node: Annotated[str, typer.Argument(help="Node name or ID; default: the first node that responds.")] = "",
    changed: Annotated[bool, typer.Option("--changed", help="Only settings that differ from their defaults.")] = False,
) -> None:
    """Show a node's running configuration.

    It combines the configuration file, the environment and the defaults. Secrets are not shown. The file is read at
    startup and may have changed since. Validate it with `dwd check-config`.
    """
    reply = client.ask(client.stub.ListSettings, client.pb.ListSettingsRequest(node=node))
    rows = [
        (f"{setting.section}.{setting.key}", setting.value or "-", "default" if setting.is_default else "set")
        for setting in reply.settings
        if not (changed and setting.is_default)
    ]
    sink.table(table("settings", ("setting", "value", Column(name="from", rank=1)), rows), as_document(reply))
    sink.note(f"showing the configuration of node {reply.node}")
