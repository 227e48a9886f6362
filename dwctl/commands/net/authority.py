"""dwctl cluster authority: who signs the certificates of nodes and operators: show, rotate, drop."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.jobs import ForceFlag, WaitFirstJobFlags, run_job
from dwctl.output import Output, print_line
from dwctl.session import Client, ContextOption, admin, cluster_status
from dwctl.tables import Column, Table, table, when
from dwctl.trust import is_certificate_of
from dwd.base.errors import InvalidArgument, SafetyRefused
from dwd.base.units import natural, time_left

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import admin_pb2

app = typer.Typer(
    name="authority", help="The authority that signs all certificates: show, rotate, drop.", no_args_is_help=True
)
WithinOption = Annotated[
    int,
    typer.Option(
        "--operators-within",
        min=0,
        max=129_600,
        help="Minutes before it signs, in which every operator's dwctl must have spoken to the cluster.",
    ),
]
NameArgument = Annotated[str, typer.Argument(help="The authority's name, as `show` tells it.")]


@app.command(epilog="Example: dwctl cluster authority show")
def show(client: Client, sink: Output) -> None:
    """Show the authorities that are trusted, and by which of them each node has its certificate."""
    found = cluster_status(client)
    now = found.now_unix_ms
    document = {
        "authorities": [
            {
                "name": one.name,
                "state": one.state,
                "begins_unix_ms": one.begins_unix_ms,
                "ends_unix_ms": one.ends_unix_ms,
            }
            for one in found.authorities
        ],
        "nodes": [
            {
                "name": node.name,
                "issuer": node.certificate.issuer,
                "ends_unix_ms": node.certificate.ends_unix_ms,
                "trusted": list(node.certificate.trusted),
                "failing": node.certificate.failing,
            }
            for node in found.nodes
        ],
    }
    columns = ("authority", Column(name="state", is_state=True), Column(name="valid from", rank=2), "left")
    rows = [
        (one.name, one.state, when(one.begins_unix_ms), time_left((one.ends_unix_ms - now) / 1000))
        for one in found.authorities
    ]
    sink.table(table("authorities", columns, rows), document)
    if sink.as_json:
        return
    print_line("")
    sink.table(_certificates(found), document)
    for one in found.authorities:
        if one.state == "old":
            sink.note(f"once nobody has a certificate of {one.name}: dwctl cluster authority drop {one.name}")


def _certificates(found: admin_pb2.ClusterStatusReply) -> Table:
    columns = ("node", "certificate of", "left", Column(name="trusts", rank=1), Column(name="why not renewed", rank=2))
    nodes = sorted(found.nodes, key=lambda node: natural(node.name))
    rows = [_node(node.name, node.certificate, found.now_unix_ms) for node in nodes]
    return table("certificates", columns, rows)


def _node(name: str, found: admin_pb2.Certificate, now: int) -> tuple[str, ...]:
    if not found.ends_unix_ms:
        return (name, "unknown", "unknown", "unknown", "it does not answer")
    left = time_left((found.ends_unix_ms - now) / 1000)
    return (name, found.issuer, left, ", ".join(found.trusted), found.failing or "-")


@app.command(epilog="Example: dwctl cluster authority rotate --yes")
def rotate(
    sink: Output, flags: WaitFirstJobFlags, operators_within: WithinOption = 60, context: ContextOption = None
) -> None:
    """Have a new authority take over while everything goes on. The old one stays trusted until it is dropped.

    Every node must be there: it waits for those that are not.
    """
    if not flags.wait and not operators_within:
        raise InvalidArgument(
            "authority.no_time",
            "without time for operators, this dwctl has to wait for the new authority, or it trusts no node afterwards",
            hint="leave out --no-wait, or give --operators-within some minutes",
        )
    arguments = {"operators_minutes": str(operators_within)}
    with admin(context) as client:
        try:
            run_job(client, sink, "authority.rotate", arguments, flags)
        finally:
            client.refresh_trust()


@app.command(epilog="Example: dwctl cluster authority drop 0123456789abcdef")
def drop(client: Client, sink: Output, flags: WaitFirstJobFlags, name: NameArgument, force: ForceFlag = False) -> None:
    """No longer trust an authority that signed before. Refused while a node, or you, have a certificate of it."""
    if client.cluster is not None and is_certificate_of(client.cluster, name) and not force:
        raise SafetyRefused(
            "authority.own_certificate",
            f"your own certificate is of authority {name}: no node would accept it any more",
            hint="get a new certificate first, of the authority that signs now: `dwctl operator renew`",
        )
    arguments = {"authority": name}
    run_job(client, sink, "authority.drop", arguments, flags, destroys=name)
