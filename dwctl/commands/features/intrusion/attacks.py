"""dwctl security: what the monitor has seen, and whom it has locked out."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.commands.features.audit.filters import Since
from dwctl.credentials import now_unix_ms
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, Table, table, when
from dwd.base.instants import parse_since
from dwd.base.units import counted, format_duration, time_left

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import monitor_pb2

SECONDS_MAX = 1 << 31
Target = Annotated[str, typer.Argument(help="An address, a network, a key's or token's id, or an account: user/ann.")]

app = typer.Typer()


@app.command(epilog="Example: dwctl security status")
def status(client: Client, sink: Output) -> None:
    """Show what is watched for, and from where sign-ins fail."""
    found = client.ask(client.monitor.GetSecurityStatus, client.monitor_pb.GetSecurityStatusRequest())
    if not found.watching:
        lines = [f"Attacks are not watched for: {found.why_not}."]
    elif found.why_not:
        lines = [f"Attacks are watched for, but the counts are not known: {found.why_not}."]
    else:
        lines = [f"Attacks are watched for, and {found.judge} keeps the counts of all nodes."]
    lines.append(f"{counted(found.lockouts, 'lockout')} in force, {found.allowances} on the allow-list.")
    columns = ("detector", "answer", Column(name="limit", is_number=True), "within", "counts")
    rows = (
        (
            *(one.name, one.answer, f"{one.limit:,}" if one.limit else "-"),
            *(format_duration(one.seconds) if one.seconds else "-", one.counts),
        )
        for one in found.detectors
    )
    tables = [table("detectors", columns, rows)]
    if found.failing:
        failing = ((one.address, f"{one.failures:,}") for one in found.failing)
        tables.append(table("addresses", ("address", Column(name="failures in an hour", is_number=True)), failing))
    sink.page(lines, tables, as_document(found))
    sink.note("auto: lock out or slow down a caller from a new network, else alert; note: only record it in the trail")


@app.command(epilog="Example: dwctl security events --since 7d --detector brute_force")
def events(
    client: Client,
    sink: Output,
    since: Since = "1d",
    detector: Annotated[str, typer.Option(help="Only the findings of this detector.")] = "",
    limit: Annotated[int, typer.Option(min=1, max=1_000, help="The newest so many.")] = 100,
) -> None:
    """List the attacks that were seen, from the audit trail, and what was done about each."""
    now_ms = now_unix_ms()
    seconds = min(max(1, (now_ms - parse_since(since, now_ms)) // 1000), SECONDS_MAX)
    request = client.monitor_pb.ListSecurityEventsRequest(seconds=seconds, detector=detector, limit=limit)
    found = client.ask(client.monitor.ListSecurityEvents, request)
    columns = ("time", "detector", "answer", "subject", Column(name="seen", rank=1), Column(name="bucket", rank=2))
    rows = ((when(one.unix_ms), one.detector, one.answer, one.subject, one.seen, one.bucket) for one in found.events)
    out = sink
    out.table(table("findings", columns, rows), as_document(found))
    if found.more:
        out.note("there may be earlier ones: raise --limit")


@app.command(epilog="Example: dwctl security lockouts")
def lockouts(client: Client, sink: Output) -> None:
    """List the keys that are locked out or slowed down, and the addresses that are blocked."""
    found = client.ask(client.monitor.ListLockouts, client.monitor_pb.ListLockoutsRequest())
    sink.table(_lockouts(found), as_document(found))


@app.command(epilog="Example: dwctl security unlock user/ann")
def unlock(client: Client, sink: Output, target: Target) -> None:
    """End the lockouts of a key, an account or a place now. New failures bring them back."""
    ended = client.change(client.monitor.Unlock, client.monitor_pb.UnlockRequest(target=target))
    sink.value(as_document(ended), f"ended {counted(len(ended.lockouts), 'lockout')} of {target}")


def _lockouts(found: monitor_pb2.LockoutsReply) -> Table:
    columns = (
        "key",
        Column(name="account", rank=1),
        "where",
        "answer",
        Column(name="detector", rank=2),
        "left",
        Column(name="strikes", rank=3, is_number=True),
    )
    rows = (
        (
            *(one.credential or "any that fails", one.account or "-", one.place or "everywhere", one.answer),
            *(one.detector, time_left((one.until_unix_ms - found.now_unix_ms) / 1000), str(one.strikes)),
        )
        for one in found.lockouts
    )
    return table("lockouts", columns, rows)
