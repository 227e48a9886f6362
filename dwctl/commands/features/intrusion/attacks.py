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
Target = Annotated[
    str, typer.Argument(help="An address, a network, a key or token ID, or an account such as user/ann.")
]

app = typer.Typer()


@app.command(epilog="Example: dwctl security status")
def status(client: Client, sink: Output) -> None:
    """Show the attack detectors and the sources of failed sign-ins."""
    found = client.ask(client.monitor.GetSecurityStatus, client.monitor_pb.GetSecurityStatusRequest())
    if not found.watching:
        lines = [f"Attack detection is off: {found.why_not}."]
    elif found.why_not:
        lines = [f"Attack detection is on, but its counters are unavailable: {found.why_not}."]
    else:
        lines = [f"Attack detection is on; {found.judge} aggregates the counters of all nodes."]
    lines.append(f"{counted(found.lockouts, 'active lockout')}, {found.allowances} on the allow-list.")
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
    sink.note(
        "auto: lock out or throttle callers from unknown networks, otherwise alert; note: only write to the audit log"
    )


@app.command(epilog="Example: dwctl security events --since 7d --detector brute_force")
def events(
    client: Client,
    sink: Output,
    since: Since = "1d",
    detector: Annotated[str, typer.Option(help="Only findings of this detector.")] = "",
    limit: Annotated[int, typer.Option(min=1, max=1_000, help="Number of recent findings to show.")] = 100,
) -> None:
    """List detected attacks and the action taken, from the audit log."""
    now_ms = now_unix_ms()
    seconds = min(max(1, (now_ms - parse_since(since, now_ms)) // 1000), SECONDS_MAX)
    request = client.monitor_pb.ListSecurityEventsRequest(seconds=seconds, detector=detector, limit=limit)
    found = client.ask(client.monitor.ListSecurityEvents, request)
    columns = ("time", "detector", "answer", "subject", Column(name="seen", rank=1), Column(name="bucket", rank=2))
    rows = ((when(one.unix_ms), one.detector, one.answer, one.subject, one.seen, one.bucket) for one in found.events)
    out = sink
    out.table(table("findings", columns, rows), as_document(found))
    if found.more:
        out.note("earlier findings may exist; raise --limit")


@app.command(epilog="Example: dwctl security lockouts")
def lockouts(client: Client, sink: Output) -> None:
    """List locked-out or throttled keys, and blocked addresses."""
    found = client.ask(client.monitor.ListLockouts, client.monitor_pb.ListLockoutsRequest())
    sink.table(_lockouts(found), as_document(found))


@app.command(epilog="Example: dwctl security unlock user/ann")
def unlock(client: Client, sink: Output, target: Target) -> None:
    """Clear the lockouts of a key, account or network. New failures can trigger them again."""
    ended = client.change(client.monitor.Unlock, client.monitor_pb.UnlockRequest(target=target))
    sink.value(as_document(ended), f"cleared {counted(len(ended.lockouts), 'lockout')} for {target}")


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
            *(one.credential or "any failing key", one.account or "-", one.place or "everywhere", one.answer),
            *(one.detector, time_left((one.until_unix_ms - found.now_unix_ms) / 1000), str(one.strikes)),
        )
        for one in found.lockouts
    )
    return table("lockouts", columns, rows)
