"""dwctl config: what the running nodes work with."""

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
    node: Annotated[str, typer.Argument(help="The node, by name or id; default: whichever answers first.")] = "",
    changed: Annotated[bool, typer.Option("--changed", help="Only what is not as it is by default.")] = False,
) -> None:
    """Show the settings a node runs with: its file, its environment and the defaults. Secrets are not shown.

    What the file says now may differ: it is read at the start, and `dwd check-config` judges it.
    """
    found = client.ask(client.stub.ListSettings, client.pb.ListSettingsRequest(node=node))
    rows = [
        (f"{one.section}.{one.key}", one.value or "-", "default" if one.is_default else "set")
        for one in found.settings
        if not (changed and one.is_default)
    ]
    sink.table(table("settings", ("setting", "value", Column(name="from", rank=1)), rows), as_document(found))
    sink.note(f"these are the settings of node {found.node}")
