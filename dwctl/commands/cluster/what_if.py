"""dwctl what-if: shows what would happen if devices, nodes, racks, zones or regions were lost."""

from collections.abc import Iterator
from typing import Annotated

import typer

from dwctl.output import Output
from dwctl.session import STATUS_SECONDS, Client, as_document
from dwd.base.escaping import escape_invisible
from dwd.base.exits import Exit
from dwd.base.loss_outcomes import describe_outcome
lazy from dwd.pb.admin.v1 import admin_pb2

EXAMPLE = "Example: dwctl what-if --node n2; dwctl what-if --zone z1 --device 5f0c1d2e; dwctl what-if --region eu"
WHAT_IF_SECONDS = 3 * STATUS_SECONDS
"""The timeout of the request. The node waits for elections, and for nodes or regions that do not respond."""
EXITS = {"serves": Exit.DONE, "recoverable": Exit.LOSS_RECOVERABLE, "lost": Exit.LOSS_OF_DATA}
DeviceOption = Annotated[
    list[str] | None, typer.Option(help="A device, with everything else on its disk or pool; repeatable.")
]
NodeOption = Annotated[list[str] | None, typer.Option(help="A node, with all its disks; repeatable.")]
MetadataDiskOption = Annotated[
    list[str] | None, typer.Option(metavar="NODE", help="The disk with this node's data_dir; repeatable.")
]
RackOption = Annotated[list[str] | None, typer.Option(help="A rack, as RACK or ZONE/RACK; repeatable.")]
ZoneOption = Annotated[list[str] | None, typer.Option(help="A zone; repeatable.")]


def what_if(
    client: Client,
    sink: Output,
    *,
    device: DeviceOption = None,
    node: NodeOption = None,
    metadata_disk: MetadataDiskOption = None,
    rack: RackOption = None,
    zone: ZoneOption = None,
    region: Annotated[list[str] | None, typer.Option(help="A region of the federation; repeatable.")] = None,
) -> None:
    """Show what would happen if all of these were lost now. Changes nothing.

    Whatever is down already counts as lost too. Exits 0 if the store would keep serving, 10 if it could be recovered
    with the printed commands, 11 if the outcome is unknown, and 12 if data would be lost.
    """
    request = client.topology_pb.WhatIfRequest(
        devices=device or (),
        nodes=node or (),
        metadata_disks=metadata_disk or (),
        racks=rack or (),
        zones=zone or (),
        regions=region or (),
    )
    reply = client.ask(client.topology.WhatIf, request, seconds=WHAT_IF_SECONDS)
    sink.print_result(as_document(reply), "\n".join(map(escape_invisible, render_verdict(reply.verdict))))
    if reply.verdict.outcome == "lost" and not region:
        sink.note("`dwctl heal damaged` with the same options lists the objects that would be lost")
    if code := EXITS.get(reply.verdict.outcome, Exit.LOSS_UNKNOWN):
        raise typer.Exit(code)


def render_verdict(verdict: admin_pb2.LossVerdict) -> Iterator[str]:
    yield describe_outcome(verdict)
    yield from (f"  {finding.need}: {finding.text}" for finding in verdict.findings)
    yield from (f"  note: {note}" for note in verdict.notes)
    if verdict.commands:
        yield "after such a loss, run:"
        yield from (f"  {command}" for command in verdict.commands)
