"""dwctl backup policy, run and status: manage backup policies, start backups and report on them."""

from collections.abc import Callable, Iterator
from typing import Annotated

import typer

from dwctl.jobs import WaitFlag, follow_job, print_job_result, start_job
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.exits import Exit
from dwd.base.quantities import parse_bytes, parse_duration, parse_rate
from dwd.base.units import format_bytes, format_duration, format_instant
lazy from dwd.pb.admin.v1.backups_pb2 import BackupPolicyInfo, BackupSettings, ListBackupPoliciesReply

ASK_SECONDS = 60.0
HOLD_BYTES_AUTO = 8 << 30
"""The value of `hold_bytes` at which the limit follows the free space, unless `hold_bytes_fixed` is set."""
_KEPT = ("last", "daily", "weekly", "monthly", "yearly", "point_in_time_days")

app = typer.Typer(
    name="policy", help="Manage backup policies: scope, repository, schedule and retention.", no_args_is_help=True
)
PolicyArgument = Annotated[str, typer.Argument(help="The name of the policy.")]
Periods = Annotated[
    int | None, typer.Option(min=0, max=36500, help="Keep one backup per period for this many periods.")
]
Schedule = Annotated[str | None, typer.Option(help="hourly, daily, weekly, monthly, a cron expression, or off.")]
HoldBytes = Annotated[
    str | None,
    typer.Option(help="Maximum size per shard of changes not yet backed up, or auto (default) to follow free space."),
]
Last = Annotated[int | None, typer.Option(min=0, max=36500, help="Keep this many of the newest backups.")]
Days = Annotated[int | None, typer.Option(min=0, max=36500, help="Allow point-in-time restores for this many days.")]
Rpo = Annotated[str | None, typer.Option(help="Raise an alarm when a change is not backed up within this time.")]
Interval = Annotated[
    str | None,
    typer.Option(help="Collect changes for this long, such as 30s. auto follows --rpo, as in a new policy with --rpo."),
]


@app.command("set", epilog="Example: dwctl backup policy set nightly --repo vault --schedule daily --continuous")
def set_(
    client: Client,
    sink: Output,
    name: PolicyArgument,
    repo: Annotated[str | None, typer.Option(help="The repository; required for a new policy.")] = None,
    bucket: Annotated[str | None, typer.Option(help="Back up only this bucket; '' means the whole cluster.")] = None,
    prefix: Annotated[str | None, typer.Option(help="Back up only the bucket's keys with this prefix.")] = None,
    schedule: Schedule = None,
    zone: Annotated[
        str | None, typer.Option(help="Time zone for the schedule and retention. New policies use UTC.")
    ] = None,
    window: Annotated[
        str | None, typer.Option(help="Skip a run that cannot start within this time, such as 2h.")
    ] = None,
    continuous: Annotated[bool | None, typer.Option(help="Archive every change, for point-in-time restores.")] = None,
    urgent: Annotated[bool | None, typer.Option(help="Run at full speed even while clients are busy.")] = None,
    bandwidth: Annotated[str | None, typer.Option(help="Bytes per second, such as 50MiB; 0 means unlimited.")] = None,
    hold_bytes: HoldBytes = None,
    rpo: Rpo = None,
    keep_last: Last = None,
    keep_daily: Periods = None,
    keep_weekly: Periods = None,
    keep_monthly: Periods = None,
    keep_yearly: Periods = None,
    keep_point_in_time: Days = None,
    archive_interval: Interval = None,
    run_now: Annotated[bool, typer.Option("--run", help="Then run a backup, and wait for it.")] = False,
) -> None:
    """Create or update a backup policy.

    Omitted options keep their values. Without any --keep option, all backups are kept.
    """
    settings = client.backups_pb.BackupSettings(
        repo=repo,
        bucket=bucket,
        prefix=prefix,
        schedule="" if schedule == "off" else schedule,
        zone=zone,
        window_seconds=_parse_bounded(window, parse_duration, bits=32),
        continuous=continuous,
        urgent=urgent,
        bytes_per_second=_parse_bounded(bandwidth, parse_rate, bits=63),
        hold_bytes=HOLD_BYTES_AUTO if hold_bytes == "auto" else _parse_bounded(hold_bytes, parse_bytes, bits=63),
        hold_bytes_fixed=False if hold_bytes == "auto" else None,
        rpo_objective_seconds=_parse_bounded(rpo, parse_duration, bits=32),
        archive_interval_seconds=_parse_bounded(archive_interval, _parse_interval, bits=32),
        keep_last=keep_last,
        keep_daily=keep_daily,
        keep_weekly=keep_weekly,
        keep_monthly=keep_monthly,
        keep_yearly=keep_yearly,
        keep_point_in_time_days=keep_point_in_time,
    )
    request = client.backups_pb.SetBackupPolicyRequest(name=name, settings=settings)
    policy = client.change(client.backups.SetBackupPolicy, request, seconds=ASK_SECONDS)
    if run_now:
        policy = _take_backup(client, sink, name)
    sink.print_result(as_document(policy), "\n".join(_describe_policy(policy)))


@app.command("list", epilog="Example: dwctl backup policy list --json")
def list_(client: Client, sink: Output) -> None:
    """List backup policies with their settings."""
    reply = _fetch_policies(client, "")
    rows = [
        (
            info.name,
            info.settings.repo,
            _format_scope(info.settings),
            _format_schedule(info.settings),
            _format_retention(info.settings),
        )
        for info in reply.policies
    ]
    columns = ("name", "repository", "scope", "when", Column(name="keeps", rank=1))
    sink.table(table("policies", columns, rows), as_document(reply))


@app.command(epilog="Example: dwctl backup policy show nightly")
def show(client: Client, sink: Output, name: PolicyArgument) -> None:
    """Show a policy's settings and status."""
    for policy in _fetch_policies(client, name, inspect=True).policies:
        sink.print_result(
            as_document(policy), "\n".join((*_describe_policy(policy), *(f"ALARM: {text}" for text in policy.alarms)))
        )


@app.command(epilog="Example: dwctl backup policy remove nightly --yes")
def remove(client: Client, sink: Output, name: PolicyArgument, yes: YesFlag = False) -> None:
    """Remove a backup policy. Its existing backups are kept."""
    confirm(f"Remove policy {name}? Its data will no longer be backed up.", yes=yes, name=name)
    client.change(client.backups.RemoveBackupPolicy, client.backups_pb.RemoveBackupPolicyRequest(name=name))
    sink.print_result({"removed": name}, f"removed policy {name}; its backups are kept")


def run(
    client: Client,
    sink: Output,
    policy: PolicyArgument,
    full: Annotated[bool, typer.Option("--full", help="Read every version again, not only the changes.")] = False,
    wait: WaitFlag = True,
) -> None:
    """Run a backup now. Only blocks that are missing from the repository are copied."""
    arguments = {"policy": policy, "full": "true"} if full else {"policy": policy}
    job = start_job(client, sink, "backup.run", arguments, wait=wait)
    print_job_result(follow_job(client, sink, job), sink)


def flush(client: Client, sink: Output, policy: PolicyArgument) -> None:
    """Archive a continuous policy's collected changes now, for example before a planned shutdown.

    It fails unless the target then holds the newest backup and its whole archive.
    """
    request = client.backups_pb.FlushBackupPolicyRequest(name=policy)
    info = client.change(client.backups.FlushBackupPolicy, request, seconds=ASK_SECONDS)
    sink.print_result(as_document(info), f"policy {policy} is recoverable until {_format_recovery_point(info)}")
    if info.inspected_unix_ms:
        sink.note(f"target inspected {format_utc(info.inspected_unix_ms)}")


def status(
    client: Client,
    sink: Output,
    policy: Annotated[str, typer.Argument(help="Only this policy.", show_default=False)] = "",
    check: Annotated[bool, typer.Option("--check", help="Exit 1 if there is an alarm or no policy.")] = False,
) -> None:
    """Show backup status and how much data a disaster would lose now.

    It inspects each policy's target. The RPO is the age of the oldest change that is not backed up yet.
    """
    reply = _fetch_policies(client, policy, inspect=True)
    rows = [
        (info.name, _format_last_backup(info), _format_next_run(info), _format_rpo(info), _format_recovery_point(info))
        for info in reply.policies
    ]
    columns = ("policy", "last backup", Column(name="next", rank=1), "rpo", "recoverable until")
    sink.table(table("policies", columns, rows), as_document(reply))
    for info in reply.policies:
        if info.inspected_unix_ms:
            sink.note(f"{info.name}: target inspected {format_utc(info.inspected_unix_ms)}")
    alarms = dict.fromkeys(text for info in reply.policies for text in info.alarms)
    for text in alarms if rows else ["nothing is backed up; create a policy with `dwctl backup policy set`"]:
        sink.note(f"ALARM: {text}")
    if check and (alarms or not rows):
        raise typer.Exit(Exit.FAILED)


def _take_backup(client: Client, sink: Output, name: str) -> BackupPolicyInfo:
    """Runs a backup, and returns its policy. Exits if the job fails."""
    job = follow_job(client, sink, start_job(client, sink, "backup.run", {"policy": name}, wait=True))
    if job.state != "done":
        print_job_result(job, sink)
    return _fetch_policies(client, name).policies[0]


def _fetch_policies(client: Client, name: str, *, inspect: bool = False) -> ListBackupPoliciesReply:
    request = client.backups_pb.ListBackupPoliciesRequest(name=name, inspect=inspect)
    reply: ListBackupPoliciesReply = client.ask(client.backups.ListBackupPolicies, request, seconds=ASK_SECONDS)
    return reply


def _parse_bounded(text: str | None, parse: Callable[[str], int], *, bits: int) -> int | None:
    if text is None:
        return None
    if (number := parse(text)) >> bits:
        raise InvalidArgument("dwctl.usage", f"{text[:40]} is too large", hint="specify a smaller value")
    return number


def _parse_interval(text: str) -> int:
    if text == "auto":
        return 0
    if not (seconds := parse_duration(text)):
        raise InvalidArgument("dwctl.usage", "the archive interval must be at least 1s", hint="use 1s or auto")
    return seconds


def _describe_hold_limit(settings: BackupSettings) -> str:
    is_adaptive = settings.HasField("hold_bytes_fixed") and not settings.hold_bytes_fixed
    if is_adaptive and settings.hold_bytes == HOLD_BYTES_AUTO:
        return "limited by the free space"
    return f"up to {format_bytes(settings.hold_bytes)} per shard"


def _describe_policy(info: BackupPolicyInfo) -> Iterator[str]:
    settings = info.settings
    speed = f"up to {format_bytes(settings.bytes_per_second)}/s" if settings.bytes_per_second else "no limit"
    yield f"policy {info.name}: {_format_scope(settings)} to repository {settings.repo}"
    yield f"  when        {_format_schedule(settings)}"
    yield f"  keeps       {_format_retention(settings)}"
    yield f"  speed       {speed}, {'urgent' if settings.urgent else 'yields to clients'}"
    yield f"  history     {format_bytes(info.held_bytes)} now, {_describe_hold_limit(settings)}"
    if settings.rpo_objective_seconds:
        yield f"  objective   rpo {format_duration(settings.rpo_objective_seconds)}"
    if info.archive_every_seconds:
        cost = f", up to {info.monthly_requests:,} uploads and listings a month" if info.monthly_requests else ""
        yield f"  archives    every {format_duration(info.archive_every_seconds)}{cost}"
    yield f"  next run    {_format_next_run(info)}"
    if info.last_backup:
        yield f"  last backup {_format_last_backup(info)}"
        yield f"  recoverable until {_format_recovery_point(info)}, rpo {_format_rpo(info)}"
        if info.inspected_unix_ms:
            yield f"  target inspected {format_utc(info.inspected_unix_ms)}"
    else:
        yield f"Data is not protected until the first backup: dwctl backup run {info.name}"


def _format_scope(settings: BackupSettings) -> str:
    return f"{settings.bucket}/{settings.prefix}" if settings.bucket else "the cluster"


def _format_schedule(settings: BackupSettings) -> str:
    window = f" within {format_duration(settings.window_seconds)}" if settings.window_seconds else ""
    runs = f"{settings.schedule} ({settings.zone}){window}" if settings.schedule else "manual"
    return f"{runs}, continuous" if settings.continuous else runs


def _format_retention(settings: BackupSettings) -> str:
    counts = ((what.replace("_", " "), getattr(settings, f"keep_{what}")) for what in _KEPT)
    return ", ".join(f"{count} {what}" for what, count in counts if count) or "everything"


def _format_last_backup(info: BackupPolicyInfo) -> str:
    return f"{info.last_backup} {format_instant(info.last_backup_unix_ms)}" if info.last_backup else "-"


def _format_next_run(info: BackupPolicyInfo) -> str:
    return f"{info.running_job} is running" if info.running_job else format_utc(info.next_unix_ms)


def _format_rpo(info: BackupPolicyInfo) -> str:
    return format_duration(info.rpo_seconds) if info.HasField("rpo_seconds") else "-"


def _format_recovery_point(info: BackupPolicyInfo) -> str:
    return format_instant(info.recoverable_until_unix_ms) if info.recoverable_until_unix_ms else "-"
