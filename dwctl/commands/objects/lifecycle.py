"""dwctl lifecycle: shows a bucket's lifecycle rules and previews their effect."""

from typing import Annotated

import typer

from dwctl.commands.cluster.settings.shortcuts import set_settings
from dwctl.output import Output
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.units import DAY_SECONDS, counted, format_bytes
lazy from dwd.pb.admin.v1 import lifecycle_pb2

app = typer.Typer(no_args_is_help=True)


@app.command(epilog="Example: dwctl lifecycle show photos --dry-run")
def show(
    client: Client,
    sink: Output,
    bucket: Annotated[str, typer.Argument(help="The bucket's name.")],
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Scan the objects and show which are due next, and under which rule.")
    ] = False,
    limit: Annotated[
        int, typer.Option(min=1, max=1_000, help="With --dry-run: maximum number of objects to list.")
    ] = 20,
) -> None:
    """Show a bucket's lifecycle rules and their progress."""
    request = client.lifecycle_pb.ShowLifecycleRequest(bucket=bucket, preview=dry_run, limit=limit)
    reply = client.ask(client.lifecycle.ShowLifecycle, request)
    if dry_run and reply.rules:
        columns = (
            "key",
            Column(name="version", rank=3),
            Column(name="size", is_number=True, rank=2),
            "action",
            "rule",
            Column(name="due since", rank=1),
        )
        rows = (
            (c.key, c.version or "-", format_bytes(c.size), _format_action(c), c.rule, format_utc(c.due_unix_ms))
            for c in reply.coming
        )
        title = f"objects due at {format_utc(reply.next_unix_ms)}"
        sink.table(table(title, columns, rows), as_document(reply))
        more = ", more not shown" if reply.more else ""
        scanned = counted(reply.scanned, "scanned row", commas=True)
        sink.note(f"found {len(reply.coming)} in {scanned}{more}; nothing was changed")
        return
    sink.print_result(as_document(reply), "\n".join(_describe_lifecycle(reply)))


@app.command("set-day", epilog="Example: dwctl lifecycle set-day 60 --yes")
def set_day(
    client: Client,
    sink: Output,
    seconds: Annotated[
        int, typer.Argument(min=0, help="Length of a lifecycle day in seconds; 0 restores the real length.")
    ],
    yes: YesFlag = False,
) -> None:
    """Set the length of a day for all lifecycle rules, for drills. A shorter day makes objects expire sooner.

    Same as `dwctl settings set lifecycle.day_seconds`.
    """
    set_settings(client, sink, {"lifecycle.day_seconds": str(seconds) if seconds else None}, yes=yes)
    words = f"a lifecycle day is now {seconds} s" if seconds else "a lifecycle day is now 24 hours"
    sink.print_result({"day_seconds": seconds or DAY_SECONDS}, words)


def _format_action(upcoming: lifecycle_pb2.LifecycleComing) -> str:
    return f"{upcoming.action}: skipped (locked)" if upcoming.stays else upcoming.action


def _describe_lifecycle(reply: lifecycle_pb2.ShowLifecycleReply) -> list[str]:
    if not reply.rules:
        return [f"bucket {reply.bucket} has no lifecycle rules"]
    lines = [f"{rule.id}{'' if rule.enabled else ' (disabled)'}: {rule.words}" for rule in reply.rules]
    for scan in reply.passes:
        if not scan.as_of_unix_ms:
            lines.append(f"shard {scan.group}: not scanned yet")
        elif scan.ended:
            lines.append(f"shard {scan.group}: done as of {format_utc(scan.as_of_unix_ms)}")
        else:
            where = scan.key or "the start"
            lines.append(f"shard {scan.group}: in progress since {format_utc(scan.as_of_unix_ms)}, at {where}")
    if reply.day_seconds != DAY_SECONDS:
        lines.append(f"a lifecycle day is {reply.day_seconds:g} s; see `dwctl lifecycle set-day`")
    return lines
