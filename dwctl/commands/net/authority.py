"""dwctl cluster authority: shows, rotates and drops the CAs that sign node and operator certificates."""

from typing import Annotated

import typer

from dwctl.jobs import ForceFlag, WaitFirstJobFlags, run_job
from dwctl.output import Output, print_line
from dwctl.session import Client, ContextOption, admin, cluster_status
from dwctl.tables import Column, Table, format_utc, table
from dwctl.trust import is_certificate_issued_by
from dwd.base.errors import InvalidArgument, SafetyRefused
from dwd.base.units import format_time_left, natural_sort_key
lazy from dwd.pb.admin.v1 import admin_pb2

app = typer.Typer(
    name="authority", help="Manage the cluster's certificate authority (CA): show, rotate, drop.", no_args_is_help=True
)
WithinOption = Annotated[
    int,
    typer.Option(
        "--operators-within",
        min=0,
        max=129_600,
        help=(
            "Minutes before the new CA starts signing. Every operator's dwctl must contact the cluster within "
            "this time."
        ),
    ),
]
NameArgument = Annotated[str, typer.Argument(help="CA name from `dwctl cluster authority show`.")]


@app.command(epilog="Example: dwctl cluster authority show")
def show(client: Client, sink: Output) -> None:
    """Show the trusted CAs, and which one issued each node's certificate."""
    status = cluster_status(client)
    now = status.now_unix_ms
    document = {
        "authorities": [
            {
                "name": authority.name,
                "state": authority.state,
                "begins_unix_ms": authority.begins_unix_ms,
                "ends_unix_ms": authority.ends_unix_ms,
            }
            for authority in status.authorities
        ],
        "nodes": [
            {
                "name": node.name,
                "issuer": node.certificate.issuer,
                "ends_unix_ms": node.certificate.ends_unix_ms,
                "trusted": list(node.certificate.trusted),
                "failing": node.certificate.failing,
            }
            for node in status.nodes
        ],
    }
    columns = ("authority", Column(name="state", is_state=True), Column(name="valid from", rank=2), "left")
    rows = [
        (
            authority.name,
            authority.state,
            format_utc(authority.begins_unix_ms),
            format_time_left((authority.ends_unix_ms - now) / 1000),
        )
        for authority in status.authorities
    ]
    sink.table(table("authorities", columns, rows), document)
    if sink.as_json:
        return
    print_line("")
    sink.table(_build_certificate_table(status), document)
    for ca in status.authorities:
        if ca.state == "old":
            sink.note(f"once no certificate issued by {ca.name} is in use, run: dwctl cluster authority drop {ca.name}")


def _build_certificate_table(status: admin_pb2.ClusterStatusReply) -> Table:
    columns = ("node", "certificate of", "left", Column(name="trusts", rank=1), Column(name="why not renewed", rank=2))
    nodes = sorted(status.nodes, key=lambda node: natural_sort_key(node.name))
    rows = [_format_node_row(node.name, node.certificate, status.now_unix_ms) for node in nodes]
    return table("certificates", columns, rows)


def _format_node_row(name: str, certificate: admin_pb2.Certificate, now: int) -> tuple[str, ...]:
    if not certificate.ends_unix_ms:
        return (name, "unknown", "unknown", "unknown", "no response")
    left = format_time_left((certificate.ends_unix_ms - now) / 1000)
    return (name, certificate.issuer, left, ", ".join(certificate.trusted), certificate.failing or "-")


@app.command(epilog="Example: dwctl cluster authority rotate --yes")
def rotate(
    sink: Output, flags: WaitFirstJobFlags, operators_within: WithinOption = 60, context: ContextOption = None
) -> None:
    """Rotate the CA without downtime. The old CA stays trusted until it is dropped.

    All nodes must be reachable: the job waits for any that are not.
    """
    if not flags.wait and not operators_within:
        raise InvalidArgument(
            "authority.no_time",
            "--no-wait cannot be used with --operators-within 0: dwctl would miss the new CA and trust no node",
            hint="omit --no-wait, or set --operators-within to a few minutes",
        )
    arguments = {"operators_minutes": str(operators_within)}
    with admin(context) as client:
        try:
            run_job(client, sink, "authority.rotate", arguments, flags)
        finally:
            client.refresh_trust()


@app.command(epilog="Example: dwctl cluster authority drop 0123456789abcdef")
def drop(client: Client, sink: Output, flags: WaitFirstJobFlags, name: NameArgument, force: ForceFlag = False) -> None:
    """Stop trusting an old CA. Fails while you or any node still use a certificate that it issued."""
    if client.cluster is not None and is_certificate_issued_by(client.cluster, name) and not force:
        raise SafetyRefused(
            "authority.own_certificate",
            f"your own certificate was issued by CA {name}, so no node would accept it afterwards",
            hint="run `dwctl operator renew` first to get a certificate from the current CA",
        )
    arguments = {"authority": name}
    run_job(client, sink, "authority.drop", arguments, flags, destroys=name)
