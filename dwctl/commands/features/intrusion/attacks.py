"""dwctl security: shows detected attacks and manages lockouts."""

from typing import Annotated

import typer

from dwctl.commands.features.audit.filters import Since
from dwctl.credentials import now_unix_ms
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, Table, format_utc, table
from dwd.base.instants import parse_since
from dwd.base.units import counted, format_duration, format_time_left
lazy from dwd.pb.admin.v1 import monitor_pb2

SECONDS_MAX = 1 << 31
Target = Annotated[
    str, typer.Argument(help="An address, a network, a key or token ID, or an account such as user/ann.")
]

app = typer.Typer()


@app.command(epilog="Example: dwctl security status")
def status(client: Client, sink: Output) -> None:
    """Show the attack detectors and the sources of failed sign-ins."""
    reply = client.ask(client.monitor.GetSecurityStatus, client.monitor_pb.GetSecurityStatusRequest())
    if not reply.watching:
        lines = [f"Attack detection is off: {reply.why_not}."]
    elif reply.why_not:
        lines = [f"Attack detection is on, but its counters are unavailable: {reply.why_not}."]
    else:
        lines = [f"Attack detection is on; {reply.judge} aggregates the counters of all nodes."]
    lines.append(f"{counted(reply.lockouts, 'active lockout')}, {reply.allowances} on the allow-list.")
    columns = ("detector", "answer", Column(name="limit", is_number=True), "within", "counts")
    rows = (
        (
            *(detector.name, detector.answer, f"{detector.limit:,}" if detector.limit else "-"),
            *(format_duration(detector.seconds) if detector.seconds else "-", detector.counts),
        )
        for detector in reply.detectors
    )
    tables = [table("detectors", columns, rows)]
    if reply.failing:
        failing = ((source.address, f"{source.failures:,}") for source in reply.failing)
        tables.append(table("addresses", ("address", Column(name="failures in an hour", is_number=True)), failing))
    sink.page(lines, tables, as_document(reply))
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
    reply = client.ask(client.monitor.ListSecurityEvents, request)
    columns = ("time", "detector", "answer", "subject", Column(name="seen", rank=1), Column(name="bucket", rank=2))
    rows = (
        (format_utc(event.unix_ms), event.detector, event.answer, event.subject, event.seen, event.bucket)
        for event in reply.events
    )
    out = sink
    out.table(table("findings", columns, rows), as_document(reply))
    if reply.more:
        out.note("earlier findings may exist; raise --limit")


@app.command(epilog="Example: dwctl security lockouts")
def lockouts(client: Client, sink: Output) -> None:
    """List locked-out or throttled keys, and blocked addresses."""
    reply = client.ask(client.monitor.ListLockouts, client.monitor_pb.ListLockoutsRequest())
    sink.table(_build_lockout_table(reply), as_document(reply))


@app.command(epilog="Example: dwctl security unlock user/ann")
def unlock(client: Client, sink: Output, target: Target) -> None:
    """Clear the lockouts of a key, account or network. New failures can trigger them again."""
    ended = client.change(client.monitor.Unlock, client.monitor_pb.UnlockRequest(target=target))
    sink.print_result(as_document(ended), f"cleared {counted(len(ended.lockouts), 'lockout')} for {target}")


def _build_lockout_table(reply: monitor_pb2.LockoutsReply) -> Table:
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
            *(
                lockout.credential or "any failing key",
                lockout.account or "-",
                lockout.place or "everywhere",
                lockout.answer,
            ),
            *(
                lockout.detector,
                format_time_left((lockout.until_unix_ms - reply.now_unix_ms) / 1000),
                str(lockout.strikes),
            ),
        )
        for lockout in reply.lockouts
    )
    return table("lockouts", columns, rows)
