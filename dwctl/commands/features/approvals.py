"""dwctl approval: lists, approves and cancels requests for destructive operations."""

from collections.abc import Iterable
from typing import Annotated, Any

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, Table, format_utc, table
from dwd.base.units import format_seconds

app = typer.Typer(no_args_is_help=True)

Requests = Annotated[list[str], typer.Argument(help="Request IDs, from `dwctl approval list`.")]


@app.command("list", epilog="Example: dwctl approval list --all")
def list_(
    client: Client,
    sink: Output,
    everything: Annotated[bool, typer.Option("--all", help="Include completed and closed operations.")] = False,
) -> None:
    """List the open requests of all regions."""
    reply = client.ask(client.approvals.ListApprovals, client.approvals_pb.ListApprovalsRequest(all=everything))
    sink.table(_build_table(reply.approvals), as_document(reply))
    wait = f"wait {format_seconds(reply.delay_seconds)}" if reply.delay_seconds else "do not wait"
    sink.note(f"destructive operations {wait} (approvals.delay)")


@app.command(epilog="Example: dwctl approval show r5c1e09ab42")
def show(client: Client, sink: Output, request: Annotated[str, typer.Argument(help="Request ID.")]) -> None:
    """Show a request and its arguments."""
    reply = client.ask(client.approvals.GetApproval, client.approvals_pb.ApprovalRequest(id=request))
    fields = {
        "request": reply.id,
        "state": reply.state,
        "who": f"{reply.who} in {reply.origin}",
        "what": reply.what,
        "details": reply.details,
        "requested": format_utc(reply.requested_unix_ms),
        "delay ends": format_utc(reply.ready_unix_ms),
        "approved by": reply.approved_by,
        "cancelled by": reply.cancelled_by,
    }
    sink.print_result(as_document(reply), "\n".join(f"{name:<14}{text}" for name, text in fields.items() if text))


@app.command(epilog="Example: dwctl approval approve r5c1e09ab42")
def approve(client: Client, sink: Output, requests: Requests) -> None:
    """Let another operator's requests go ahead now."""
    _decide(client, sink, client.approvals.GrantApproval, requests)
    sink.note("the requester can now repeat the command")


@app.command(epilog="Example: dwctl approval cancel r5c1e09ab42")
def cancel(client: Client, sink: Output, requests: Requests) -> None:
    """Cancel requests of any region."""
    _decide(client, sink, client.approvals.CancelApproval, requests)


def _decide(client: Client, sink: Output, method: Any, requests: list[str]) -> None:
    replies = [client.change(method, client.approvals_pb.ApprovalRequest(id=request)) for request in requests]
    sink.table(_build_table(replies), {"approvals": [as_document(reply) for reply in replies]})


def _build_table(approvals: Iterable[Any]) -> Table:
    columns = ("id", "state", Column(name="origin", rank=1), "who", "what", Column(name="delay ends", rank=2))
    rows = (
        (each.id, each.state, each.origin, each.who, each.what, format_utc(each.ready_unix_ms)) for each in approvals
    )
    return table("requests", columns, rows)
