"""dwctl storage-class: sets how the objects of each S3 storage class are stored.

A class uses either a redundancy profile (a replication or erasure-coding setting) or a bucket on another S3 server.
"""

from typing import Annotated

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, table
from dwd.base.bills import describe_tier_bill
lazy from dwd.pb.admin.v1 import lifecycle_pb2

DEFAULT = "default"
REMOTE = "remote"
"""The text in the table's "profile" column for a storage class whose data is on another S3 server."""
app = typer.Typer(no_args_is_help=True)


@app.command("list", epilog="Example: dwctl storage-class list")
def list_(client: Client, sink: Output) -> None:
    """List storage classes, and how each is stored in a bucket with default settings."""
    reply = client.ask(client.lifecycle.ListStorageClasses, client.lifecycle_pb.ListStorageClassesRequest())
    _print_storage_classes(sink, reply)


@app.command(
    "set", epilog="Example: dwctl storage-class set GLACIER rs-10-2; dwctl storage-class set GLACIER --remote aws/cold"
)
def set_(
    client: Client,
    sink: Output,
    name: Annotated[str, typer.Argument(help="The storage class, such as GLACIER.")],
    profile: Annotated[str, typer.Argument(help="A profile from `dwctl profile list`, or default.")] = "",
    remote: Annotated[str, typer.Option(help="REMOTE/BUCKET[/PREFIX]: store this class's data there, encrypted.")] = "",
    remote_class: Annotated[str, typer.Option(help="The remote's storage class for it, such as GLACIER_IR.")] = "",
) -> None:
    """Set how new objects of a storage class are stored.

    To convert existing objects, use `dwctl bucket set-profile`. The profile is the setting storage_class.NAME.
    """
    if bool(profile) == bool(remote):
        raise typer.BadParameter("specify either a profile or --remote")
    for line in describe_tier_bill(remote.partition("/")[0]) if remote else ():
        sink.note(line)
    wanted = "" if profile == DEFAULT else profile
    request = client.lifecycle_pb.SetStorageClassRequest(
        name=name, profile=wanted, depot=remote, remote_class=remote_class
    )
    reply = client.change(client.lifecycle.SetStorageClass, request)
    _print_storage_classes(sink, reply)
    for warning in reply.warnings:
        sink.note(f"warning: {warning}")


def _print_storage_classes(sink: Output, reply: lifecycle_pb2.ListStorageClassesReply) -> None:
    columns = (
        "class",
        "profile",
        "stored as",
        Column(name="survives", is_number=True),
        Column(name="overhead", is_number=True, rank=1),
    )
    rows = (
        (c.name, REMOTE, c.depot, "", "")
        if c.depot
        else (c.name, c.profile or DEFAULT, c.stored_as, f"{c.survives}", f"{c.overhead:.2f}")
        for c in reply.classes
    )
    sink.table(table("storage classes", columns, rows), as_document(reply))
