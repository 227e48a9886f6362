"""dwctl backup repo: manages backup repositories."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Annotated

import typer

from dwctl.files import convert_file_errors
from dwctl.output import Output, confirm
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.exits import Exit
from dwd.base.units import counted
from dwd.base.user_files import read_keys
lazy from dwd.pb.admin.v1.repositories_pb2 import RepositoryInfo

TARGET_SECONDS = 120.0

app = typer.Typer(
    name="repo", help="Manage backup repositories: add, attach, list, show, schedule, remove.", no_args_is_help=True
)
RepoArgument = Annotated[str, typer.Argument(help="The name of the repository.")]
LocationArgument = Annotated[str, typer.Argument(help="A /directory shared by all nodes, or REMOTE:bucket/prefix.")]
IdentityOption = Annotated[Path, typer.Option(help="An identity file from `dwctl backup keygen`.")]
EscrowOption = Annotated[list[str] | None, typer.Option(help="Add a recipient whose identity is kept offline.")]


@app.command(epilog='Example: dwctl backup repo add vault /mnt/backups --recipient "$(dwctl backup keygen vault.key)"')
def add(
    client: Client,
    sink: Output,
    name: RepoArgument,
    location: LocationArgument,
    recipient: Annotated[
        list[str],
        typer.Option(help="A recipient that can decrypt the repository, as printed by `dwctl backup keygen`."),
    ],
    escrow: EscrowOption = None,
    lock_days: Annotated[
        int, typer.Option(min=0, max=36500, help="Apply object lock on the target for this many days.")
    ] = 0,
    remote_class: Annotated[str, typer.Option(help="The remote's storage class for data, such as STANDARD_IA.")] = "",
) -> None:
    """Create a repository in an empty location.

    It is pruned daily. Its catalog is verified daily and its content weekly.
    """
    request = client.repositories_pb.AddRepositoryRequest(
        name=name,
        location=location,
        recipients=recipient,
        escrows=escrow,
        lock_days=lock_days,
        remote_class=remote_class,
    )
    repository = client.change(client.repositories.AddRepository, request, seconds=TARGET_SECONDS)
    _print_repository(sink, repository, f"next: dwctl backup policy set nightly --repo {name} --schedule daily")


@app.command(epilog="Example: dwctl backup repo attach old /mnt/backups --identity vault.key")
def attach(
    client: Client,
    sink: Output,
    name: RepoArgument,
    location: LocationArgument,
    identity: IdentityOption,
    take_over: Annotated[
        bool, typer.Option("--take-over", help="Take over write access from the cluster that owns the repository.")
    ] = False,
    yes: YesFlag = False,
) -> None:
    """Attach an existing repository.

    It is read-only unless you pass --take-over. The cluster does not store the identity.
    """
    if take_over:
        confirm(f"Take over {location}? The cluster that owns it will no longer be able to write to it.", yes=yes)
    with convert_file_errors(identity, code="repository.bad_identity"):
        text = read_keys(identity, required=True).decode()
    request = client.repositories_pb.AddRepositoryRequest(
        name=name, location=location, identity=text, take_over=take_over
    )
    repository = client.change(client.repositories.AddRepository, request, seconds=TARGET_SECONDS)
    _print_repository(sink, repository, f"next: dwctl backup list {name}")


@app.command("list", epilog="Example: dwctl backup repo list --json")
def list_(sink: Output, context: ContextOption = None) -> None:
    """List repositories with their verification results. Exits 1 if a verification or prune failed or is overdue."""
    with admin(context) as client:
        reply = client.ask(client.repositories.ListRepositories, client.repositories_pb.ListRepositoriesRequest())
    depths = ("catalogue", "content", "restore")
    rows = []
    for info in reply.repositories:
        verdicts = {work.work: "overdue" if work.overdue else work.verdict for work in info.upkeep}
        rows.append((info.name, info.location, _format_access(info), *(verdicts.get(depth) or "-" for depth in depths)))
    columns = ("name", "location", Column(name="access", rank=1), *depths)
    sink.table(table("repositories", columns, rows), as_document(reply))
    exit_on_alarms(sink, (alarm for info in reply.repositories for alarm in info.alarms))


@app.command(epilog="Example: dwctl backup repo show vault")
def show(sink: Output, name: RepoArgument, context: ContextOption = None) -> None:
    """Show a repository's recipients and verification results. Exits 1 if there is an alarm."""
    with admin(context) as client:
        request = client.repositories_pb.ShowRepositoryRequest(name=name)
        repository = client.ask(client.repositories.ShowRepository, request, seconds=TARGET_SECONDS)
    _print_repository(sink, repository)
    exit_on_alarms(sink, repository.alarms)


@app.command(epilog='Example: dwctl backup repo recipients vault --escrow "$(dwctl backup keygen safe.key)"')
def recipients(
    client: Client,
    sink: Output,
    name: RepoArgument,
    add: Annotated[list[str] | None, typer.Option(help="Add a recipient that can decrypt all backups.")] = None,
    escrow: EscrowOption = None,
    remove: Annotated[list[str] | None, typer.Option(help="Remove this recipient.")] = None,
    yes: YesFlag = False,
) -> None:
    """Change who can decrypt a repository.

    The repository key does not change, so create a new repository if an identity has leaked.
    """
    confirm(f"Change who can decrypt repository {name}?", yes=yes)
    request = client.repositories_pb.ChangeRecipientsRequest(name=name, add=add, add_escrows=escrow, remove=remove)
    _print_repository(sink, client.change(client.repositories.ChangeRecipients, request, seconds=TARGET_SECONDS))


@app.command(epilog="Example: dwctl backup repo schedule vault restore monthly")
def schedule(
    client: Client,
    sink: Output,
    name: RepoArgument,
    work: Annotated[
        str, typer.Argument(help="A verification depth (`catalogue`, `content` or `restore`), or `prune`.")
    ],
    cron: Annotated[str, typer.Argument(help="A five-field cron expression, hourly, daily, weekly, monthly, or off.")],
    zone: Annotated[
        str, typer.Option(help="The time zone, such as Europe/Berlin; default: the saved one, or UTC.")
    ] = "",
) -> None:
    """Schedule verification or pruning of a repository."""
    request = client.repositories_pb.ScheduleUpkeepRequest(name=name, work=work, cron=cron, zone=zone)
    _print_repository(sink, client.change(client.repositories.ScheduleUpkeep, request))


@app.command(epilog="Example: dwctl backup repo unlock vault --yes")
def unlock(client: Client, sink: Output, name: RepoArgument, yes: YesFlag = False) -> None:
    """Delete stale lock files of release 1.3 or earlier. Exits 1 if one is younger than 15 minutes.

    Only S3 servers without conditional writes have lock files. Those of later releases never block a writer.
    """
    confirm(f"Unlock repository {name}? No node of release 1.3 or earlier may be paused while writing to it.", yes=yes)
    request = client.repositories_pb.UnlockRepositoryRequest(name=name)
    reply = client.change(client.repositories.UnlockRepository, request, seconds=TARGET_SECONDS)
    sink.print_result(as_document(reply), f"deleted {counted(reply.removed, 'stale lock file')}")
    if reply.kept:
        exit_on_alarms(sink, [f"kept {counted(reply.kept, 'lock file')} that may be in use; try again in 15 minutes"])


@app.command(epilog="Example: dwctl backup repo remove vault --yes")
def remove(client: Client, sink: Output, name: RepoArgument, yes: YesFlag = False) -> None:
    """Remove a repository from the cluster, but keep its files. Fails while a policy or job uses it."""
    confirm(f"Remove repository {name} and its key? You will need an identity to open it again.", yes=yes, name=name)
    client.change(client.repositories.RemoveRepository, client.repositories_pb.RemoveRepositoryRequest(name=name))
    sink.print_result({"removed": name}, f"removed repository {name}; its files were not deleted")


def exit_on_alarms(sink: Output, alarms: Iterable[str]) -> None:
    """If there are any alarms, prints them and ends the command with exit code 1."""
    if lines := [f"ALARM: {alarm}" for alarm in alarms]:
        sink.note("\n".join(lines))
        raise typer.Exit(Exit.FAILED)


def _print_repository(sink: Output, info: RepositoryInfo, *more: str) -> None:
    sink.print_result(as_document(info), "\n".join((*_describe_repository(info), *more)))
    for warning in info.warnings:
        sink.note(f"warning: {warning}")


def _describe_repository(info: RepositoryInfo) -> Iterator[str]:
    yield f"repository {info.name} at {info.location} ({_format_access(info)})"
    if info.fingerprint:
        yield f"  fingerprint {info.fingerprint}"
        yield f"  owner       cluster {info.owner}"
    if info.lock_days:
        yield f"  object lock {counted(info.lock_days, 'day')}"
    yield from (f"  recipient   {recipient}" for recipient in info.recipients)
    yield from (f"  escrow      {escrow}" for escrow in info.escrows)
    for task in info.upkeep:
        yield f"  {task.work:<11} " + (
            f"{task.schedule}, next {format_utc(task.next_unix_ms)}" if task.schedule else "off"
        )
        if task.verdict:
            yield f"    {task.verdict} {format_utc(task.ended_unix_ms)}: {task.summary}"
        yield from (f"    - {finding}" for finding in task.findings)


def _format_access(info: RepositoryInfo) -> str:
    return "read-only" if info.read_only else "read-write"
