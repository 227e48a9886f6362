"""dwctl backup: registers the subcommands, and implements those that manage a repository's backups."""

from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from dwctl.commands.features.backup import missing, policy, repo, restore, standalone
from dwctl.commands.features.backup.repo import TARGET_SECONDS, RepoArgument, exit_on_alarms
from dwctl.jobs import ForcibleJobFlags, JobOptions, WaitFlag, drop_empty, run_job
from dwctl.output import Output, confirm
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.units import counted, format_bytes, format_duration, format_instant
lazy from dwctl.commands.features.backup.offline import write_identity

app = typer.Typer(no_args_is_help=True)
app.add_typer(repo.app)
app.add_typer(policy.app)
app.command(epilog="Example: dwctl backup run nightly")(policy.run)
app.command(epilog="Example: dwctl backup flush nightly")(policy.flush)
app.command(epilog="Example: dwctl backup status --check")(policy.status)
app.command(epilog="Example: dwctl backup proof j142 --json")(restore.proof)
app.command(epilog=missing.EXAMPLE)(missing.missing)
app.command(epilog="Example: dwctl backup throttle j142 50MiB")(restore.throttle)
app.command("take-over", epilog="Example: dwctl backup take-over origin --dry-run")(restore.take_over)
BackupArgument = Annotated[str, typer.Argument(help="The backup, such as b17.")]


class Depth(StrEnum):
    CATALOGUE = "catalogue"
    CONTENT = "content"
    RESTORE = "restore"


@app.command(epilog="Example: dwctl backup keygen vault.key")
def keygen(sink: Output, file: Annotated[Path, typer.Argument(help="Output file for the identity.")]) -> None:
    """Generate an identity (private key) for backups, and print its recipient. No cluster is needed."""
    recipient = write_identity(file)
    sink.note(f"store {file} outside the cluster: if the cluster is lost, only an identity can decrypt its backups")
    sink.print_result({"identity": str(file), "recipient": recipient}, recipient)


@app.command("list", epilog="Example: dwctl backup list vault --policy nightly")
def list_(
    sink: Output,
    name: RepoArgument,
    policy: Annotated[str, typer.Option(help="Only backups of this policy.")] = "",
    context: ContextOption = None,
) -> None:
    """List backups, restorable time ranges and gaps. Exits 1 if a manifest is damaged."""
    with admin(context) as client:
        request = client.repositories_pb.ListBackupsRequest(name=name, policy=policy)
        reply = client.ask(client.repositories.ListBackups, request, seconds=TARGET_SECONDS)
    columns = ("backup", "policy", "as of", "versions", "size", Column(name="legal hold", rank=1))
    rows = (
        (
            b.backup,
            b.policy,
            format_instant(b.cut_unix_ms),
            str(b.versions),
            format_bytes(b.object_bytes),
            b.legal_hold or "-",
        )
        for b in reply.backups
    )
    sink.table(table("backups", columns, rows), as_document(reply))
    for backup in reply.backups:
        if backup.gap:
            sink.note(f"backup {backup.backup} may lack objects, because {backup.gap}")
    for span in reply.windows:
        first, last = format_instant(span.from_unix_ms), format_instant(span.to_unix_ms)
        sink.note(f"{span.policy}: any time from {first} to {last} can be restored")
    for span in reply.gaps:
        end = format_instant(span.to_unix_ms) if span.to_unix_ms else "the next backup"
        sink.note(f"{span.policy}: gap from {format_instant(span.from_unix_ms)} to {end}: {span.reason}")
    exit_on_alarms(sink, reply.damage)


@app.command(epilog="Example: dwctl backup show vault b17")
def show(client: Client, sink: Output, name: RepoArgument, backup: BackupArgument) -> None:
    """Show a backup's scope, size, roots and the job that created it."""
    request = client.repositories_pb.ListBackupsRequest(name=name, backup=backup or "-")
    info = client.ask(client.repositories.ListBackups, request, seconds=TARGET_SECONDS).backups[0]
    facts = {
        "backup": f"{info.backup} of policy {info.policy}, as of {format_instant(info.cut_unix_ms)}",
        "scope": f"{info.bucket}/{info.prefix}" if info.bucket else "the whole cluster",
        "contains": f"{counted(info.versions, 'version')}, {format_bytes(info.object_bytes)}",
        "incomplete": info.gap,
        "run": info.job
        and f"{info.job} wrote {format_bytes(info.added_bytes)} in {format_duration(info.took_ms / 1000)}",
        "Merkle root": info.merkle_root,
        "content root": info.content_root,
        "legal hold": info.legal_hold,
        "locked until": info.locked_until_unix_ms and format_utc(info.locked_until_unix_ms),
    }
    sink.print_result(as_document(info), "\n".join(f"{what:<13}{fact}" for what, fact in facts.items() if fact))


@app.command(epilog='Example: dwctl backup hold vault b17 --reason "case 2026-114"')
def hold(
    client: Client,
    sink: Output,
    name: RepoArgument,
    backup: BackupArgument,
    reason: Annotated[str, typer.Option(help="Reason for the legal hold.")] = "",
    release: Annotated[bool, typer.Option("--release", help="Release the legal hold.")] = False,
    yes: YesFlag = False,
) -> None:
    """Place a legal hold on a backup, so that it is not pruned."""
    if release:
        confirm(f"Release the legal hold on {backup}? The next prune may remove the backup.", yes=yes)
    request = client.repositories_pb.HoldBackupRequest(name=name, backup=backup, reason=reason, release=release)
    job = client.change(client.repositories.HoldBackup, request, seconds=TARGET_SECONDS).job
    text = f"{backup} is {'released from' if release else 'under'} legal hold"
    if job:
        text += f"; the target's object lock is being updated, see `dwctl job watch {job}`"
    elif not release:
        text += "; this only prevents pruning, because the target has no object lock"
    sink.print_result({"backup": backup, "held": not release, "job": job}, text)


@app.command(epilog="Example: dwctl backup verify vault --depth content")
def verify(
    client: Client,
    sink: Output,
    name: RepoArgument,
    depth: Annotated[
        Depth, typer.Option(help="content reads every byte; restore runs a restore drill.")
    ] = Depth.CATALOGUE,
    timeout: Annotated[str, typer.Option(help="Maximum run time; default: 12h, or 30d for --depth content.")] = "",
    wait: WaitFlag = True,
    sample: Annotated[str, typer.Option(help="--depth restore: restore only a sample, such as 50GiB or 1%.")] = "",
) -> None:
    """Verify a repository. Exits 1 unless the result is SUCCESSFUL."""
    if sample and depth is not Depth.RESTORE:
        raise InvalidArgument("backup.arguments", "only a restore takes a sample", hint="add --depth restore")
    kind, how = (
        ("drill.run", {"scenario": "full-restore"})
        if depth is Depth.RESTORE
        else ("backup.verify", {"depth": depth.value})
    )
    arguments = {"repo": name, **how, **drop_empty(timeout=timeout, sample=sample)}
    run_job(client, sink, kind, arguments, JobOptions(yes=True, wait=wait))


@app.command(epilog="Example: dwctl backup prune vault --dry-run")
def prune(
    client: Client,
    sink: Output,
    flags: ForcibleJobFlags,
    name: RepoArgument,
    forget: Annotated[list[str] | None, typer.Option(help="Also remove this backup, even if it is unreadable.")] = None,
) -> None:
    """Remove backups that are past their retention. Fails if a backup that would be kept is damaged."""
    arguments = {"repo": name, **({"forget": ",".join(forget)} if forget else {})}
    run_job(client, sink, "backup.prune", arguments, flags, destroys=name)


app.command("open", epilog="Example: dwctl backup open /mnt/backups --identity vault.key --extract out")(
    standalone.open_
)
app.command(epilog="Example: dwctl backup export /mnt/backups --identity vault.key --to tapes --volume-size 2TB")(
    standalone.export
)
app.command("import", epilog="Example: dwctl backup import tapes/volume-* --identity vault.key --to /mnt/copy")(
    standalone.import_
)
