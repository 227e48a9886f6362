"""dwctl sql running, history, cancel and usage: list and cancel SQL queries, and show each user's scanned bytes."""

from typing import Annotated

import typer

from dwctl.gaps import require_responses
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.units import format_bytes, format_duration
lazy from dwd.pb.admin.v1 import sql_pb2

app = typer.Typer()

LISTED_MAX = 1_000
UserOption = Annotated[str, typer.Option(help="Only queries by this account, such as user/ann or operator/bob.")]
_COLUMNS = (
    Column(name="query", rank=2),
    Column(name="began", rank=5),
    Column(name="node", rank=6),
    Column(name="user"),
    Column(name="door", rank=7),
    Column(name="state", is_state=True),
    Column(name="time", rank=1, is_number=True),
    Column(name="rows", rank=4, is_number=True),
    Column(name="scanned", rank=3, is_number=True),
    Column(name="text"),
)


@app.command(epilog="Example: dwctl sql running")
def running(client: Client, sink: Output, user: UserOption = "") -> None:
    """List queued and running queries on all nodes."""
    reply = client.ask(client.sql.ListQueries, client.sql_pb.ListQueriesRequest(user=user, limit=LISTED_MAX))
    # The ID is shown at any terminal width, because `cancel` needs it.
    _show_queries(sink, "active queries", (Column(name="query"), *_COLUMNS[1:]), reply)


@app.command(epilog="Example: dwctl sql history --user user/ann")
def history(
    client: Client,
    sink: Output,
    user: UserOption = "",
    suspicious: Annotated[
        bool, typer.Option("--suspicious", help="Only queries that look like SQL injection.")
    ] = False,
    limit: Annotated[int, typer.Option(min=1, max=LISTED_MAX, help="Number of recent queries to show.")] = 20,
) -> None:
    """List recent queries on all nodes, with literals removed.

    A node's history is cleared when it restarts. The audit log keeps the queries: `dwctl audit query --action
    sql:Query`.
    """
    request = client.sql_pb.ListQueriesRequest(ended=True, user=user, suspicious=suspicious, limit=limit)
    reply = client.ask(client.sql.ListQueries, request)
    _show_queries(sink, "queries", _COLUMNS, reply)


@app.command(epilog="Example: dwctl sql cancel 3f1c0a9d5e7b2c41")
def cancel(
    client: Client, sink: Output, query: Annotated[str, typer.Argument(help="Query ID from `dwctl sql running`.")]
) -> None:
    """Cancel a queued or running query. Its client receives an error."""
    ended = client.change(client.sql.CancelQuery, client.sql_pb.CancelQueryRequest(id=query))
    text = f"cancelled query {ended.id} of {ended.user} on {ended.node} after {format_duration(ended.seconds)}"
    sink.print_result(as_document(ended), text)


@app.command(epilog="Example: dwctl sql usage --days 7")
def usage(
    client: Client,
    sink: Output,
    days: Annotated[int, typer.Option(min=1, max=31, help="Number of days to show, including today.")] = 1,
) -> None:
    """Show the queries and scanned bytes charged to each user. Days are in UTC."""
    reply = client.ask(client.sql.GetSqlUsage, client.sql_pb.GetSqlUsageRequest(days=days))
    figures = (Column(name=name, is_number=True) for name in ("queries", "scanned", "left"))
    rows = (
        (
            charge.user,
            charge.day,
            str(charge.queries),
            format_bytes(charge.scanned_bytes),
            format_bytes(max(0, reply.daily_bytes - charge.scanned_bytes)) if reply.HasField("daily_bytes") else "-",
        )
        for charge in reply.charges
    )
    sink.table(table("charges", ("user", "day", *figures), rows), as_document(reply))


def _show_queries(sink: Output, title: str, columns: tuple[Column, ...], reply: sql_pb2.ListQueriesReply) -> None:
    rows = (
        (
            query.id,
            format_utc(query.began_unix_ms),
            query.node,
            query.user,
            query.door,
            query.state,
            format_duration(query.seconds),
            str(query.rows),
            format_bytes(query.scanned_bytes),
            _describe_query(query),
        )
        for query in reply.queries
    )
    sink.table(table(title, columns, rows), as_document(reply))
    require_responses(reply.silent_nodes)


def _describe_query(query: sql_pb2.QueryInfo) -> str:
    remarks = ", ".join(filter(None, (query.code, *query.techniques)))
    return f"{query.shape} [{remarks}]" if remarks else query.shape
