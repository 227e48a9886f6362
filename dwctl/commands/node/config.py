"""dwctl config: shows the configuration of a running node."""

from typing import Annotated

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, table
lazy from dwd.pb.admin.v1 import admin_pb2

app = typer.Typer(no_args_is_help=True)


@app.command(epilog="Example: dwctl config show n2 --changed")
def show(
    client: Client,
    sink: Output,
    node: Annotated[str, typer.Argument(help="Node name or ID; default: the first node that responds.")] = "",
    changed: Annotated[bool, typer.Option("--changed", help="Only settings that differ from their defaults.")] = False,
) -> None:
    """Show a node's running configuration.

    It combines the defaults, the cluster settings, the configuration file and the environment. "drift" marks a value
    that overrides the cluster's. Secrets are not shown. The file is read at startup and may have changed since.
    Validate it with `dwd check-config`.
    """
    reply = client.ask(client.stub.ListSettings, client.pb.ListSettingsRequest(node=node))
    rows = [
        (f"{setting.section}.{setting.key}", setting.value or "-", _describe_source(setting))
        for setting in reply.settings
        if not (changed and _describe_source(setting) == "default")
    ]
    sink.table(table("settings", ("setting", "value", Column(name="from", rank=1)), rows), as_document(reply))
    sink.note(f"showing the configuration of node {reply.node}")


def _describe_source(setting: admin_pb2.Setting) -> str:
    if setting.is_pending:
        return "pending restart"
    if setting.is_drift:
        return "set (drift)"
    if setting.is_default:
        return "default"
    return "cluster" if setting.is_from_cluster else "set"
