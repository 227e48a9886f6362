"""dwctl worker: lists, pauses and throttles background workers."""

from typing import Annotated

import typer

from dwctl.gaps import require_responses
from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin, as_document
from dwctl.tables import Column, table
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.short_ids import resolve_id_prefix
from dwd.base.units import counted, format_bytes, natural_sort_key

app = typer.Typer(no_args_is_help=True)


@app.command("list", epilog="Example: dwctl worker list --node n2")
def list_(
    sink: Output,
    node: Annotated[str | None, typer.Option(help="Only this node (name or ID).")] = None,
    context: ContextOption = None,
) -> None:
    """List the background workers on every node."""
    with admin(context) as client:
        nodes = client.ask(client.stub.ClusterStatus, client.pb.ClusterStatusRequest()).nodes
        reply = client.ask(client.stub.ListWorkers, client.pb.ListWorkersRequest())
    workers, silent = list(reply.workers), list(reply.unreachable)
    names = {n.id: n.name for n in nodes}
    if node is not None:
        by_name = {name: node_id for node_id, name in names.items()}
        try:
            chosen = by_name.get(node) or resolve_id_prefix(node, names, what="node", see="dwctl node list")
        except NotFound as error:
            raise NotFound("dwctl.no_such_node", error.message, hint=error.hint) from None
        workers = [w for w in workers if w.node == chosen]
        silent = [name for name in silent if name == names[chosen]]
    columns = (
        "node",
        "worker",
        Column(name="state", is_state=True),
        Column(name="runs", rank=2, is_number=True),
        Column(name="pace", rank=3, is_number=True),
        "last error",
    )
    rows = sorted(
        (
            (names.get(w.node, w.node), w.name, w.state, str(w.runs), f"{w.pace:g}", w.last_error or "-")
            for w in workers
        ),
        key=lambda row: (natural_sort_key(row[0]), row[1]),
    )
    sink.table(table("workers", columns, rows), {"workers": [as_document(w) for w in workers]})
    require_responses(silent)


@app.command(epilog="Example: dwctl worker gateways")
def gateways(client: Client, sink: Output) -> None:
    """List each node's S3 gateway worker processes."""
    names = {n.id: n.name for n in client.ask(client.stub.ClusterStatus, client.pb.ClusterStatusRequest()).nodes}
    reply = client.ask(client.stub.ListWorkers, client.pb.ListWorkersRequest())
    workers = list(reply.gateway_workers)
    workers.sort(key=lambda w: (natural_sort_key(names.get(w.node, w.node)), w.number))
    columns = (
        "node",
        Column(name="worker", is_number=True),
        Column(name="state", is_state=True),
        Column(name="pid", rank=2, is_number=True),
        Column(name="memory", rank=1, is_number=True),
        Column(name="requests", rank=3, is_number=True),
        Column(name="replaced", is_number=True),
        "the last one",
    )
    rows = [
        (
            names.get(w.node, w.node),
            str(w.number),
            w.state,
            str(w.pid or "-"),
            format_bytes(w.resident_bytes),
            str(w.requests),
            str(w.replaced),
            w.last_end or "-",
        )
        for w in workers
    ]
    sink.table(table("gateway workers", columns, rows), {"gateway_workers": [as_document(w) for w in workers]})
    require_responses(reply.unreachable)


@app.command("set", epilog="Example: dwctl worker set blocks.gc --pause --node n2")
def set_(
    client: Client,
    sink: Output,
    name: Annotated[str, typer.Argument(help="Worker name from `dwctl worker list`.")],
    pause: Annotated[bool | None, typer.Option("--pause/--resume", help="Pause or resume the worker.")] = None,
    pace: Annotated[float | None, typer.Option(min=0.0, help="Seconds to sleep per second of work.")] = None,
    node: Annotated[str, typer.Option(help="Only on this node (name or ID).")] = "",
) -> None:
    """Pause, resume or throttle a worker until the daemon restarts."""
    if pause is None and pace is None:
        raise InvalidArgument(
            "worker.nothing_to_set", "nothing to set", hint="pass --pause, --resume or --pace SECONDS"
        )
    reply = client.change(
        client.stub.SetWorker, client.pb.SetWorkerRequest(name=name, node=node, paused=pause, pace=pace)
    )
    sink.print_result(as_document(reply), f"changed {name} on {counted(reply.changed, 'node')}")
