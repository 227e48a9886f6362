"""dwctl backup repo: the places where backups lie."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.files import blaming
from dwctl.output import Output, confirm
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, table, when
from dwd.base.exits import Exit
from dwd.base.user_files import read_keys

if TYPE_CHECKING:
    from dwd.pb.admin.v1.repositories_pb2 import RepositoryInfo

TARGET_SECONDS = 120.0

app = typer.Typer(name="repo", help="Repositories: add, attach, list, show, schedule, remove.", no_args_is_help=True)
RepoArgument = Annotated[str, typer.Argument(help="The name of the repository.")]
LocationArgument = Annotated[str, typer.Argument(help="/a/directory that all nodes share, or REMOTE:bucket/prefix.")]
IdentityOption = Annotated[Path, typer.Option(help="A file that `dwctl backup keygen` wrote.")]
EscrowOption = Annotated[list[str] | None, typer.Option(help="Add a recipient whose identity is kept offline.")]


@app.command(epilog='Example: dwctl backup repo add vault /mnt/backups --recipient "$(dwctl backup keygen vault.key)"')
def add(
    client: Client,
    sink: Output,
    name: RepoArgument,
    location: LocationArgument,
    recipient: Annotated[list[str], typer.Option(help="Who can open it, as `dwctl backup keygen` printed it.")],
    escrow: EscrowOption = None,
    lock_days: Annotated[int, typer.Option(min=0, max=36500, help="Set the target's object lock for so long.")] = 0,
) -> None:
    """Make a repository in an empty place. It is pruned and its catalogue verified daily, and its content weekly."""
    request = client.repositories_pb.AddRepositoryRequest(
        name=name, location=location, recipients=recipient, escrows=escrow, lock_days=lock_days
    )
    made = client.change(client.repositories.AddRepository, request, seconds=TARGET_SECONDS)
    _print(sink, made, f"next: dwctl backup policy set nightly --repo {name} --schedule daily")


@app.command(epilog="Example: dwctl backup repo attach old /mnt/backups --identity vault.key")
def attach(
    client: Client,
    sink: Output,
    name: RepoArgument,
    location: LocationArgument,
    identity: IdentityOption,
    take_over: Annotated[bool, typer.Option("--take-over", help="Write it from now on, in its owner's place.")] = False,
    yes: YesFlag = False,
) -> None:
    """Use a repository that exists. It is read-only unless it is taken over. The cluster does not keep the identity."""
    if take_over:
        confirm(f"Take over {location}? The cluster that writes it now is refused from then on.", yes=yes)
    with blaming(identity, code="repository.bad_identity"):
        text = read_keys(identity, required=True).decode()
    request = client.repositories_pb.AddRepositoryRequest(
        name=name, location=location, identity=text, take_over=take_over
    )
    made = client.change(client.repositories.AddRepository, request, seconds=TARGET_SECONDS)
    _print(sink, made, f"next: dwctl backup list {name}")


@app.command("list", epilog="Example: dwctl backup repo list --json")
def list_(sink: Output, context: ContextOption = None) -> None:
    """List the repositories with their verdicts. Exits with 1 if a verification or a prune failed or is overdue."""
    with admin(context) as client:
        reply = client.ask(client.repositories.ListRepositories, client.repositories_pb.ListRepositoriesRequest())
    depths = ("catalogue", "content", "restore")
    rows = []
    for one in reply.repositories:
        verdicts = {work.work: "overdue" if work.overdue else work.verdict for work in one.upkeep}
        rows.append((one.name, one.location, _access(one), *(verdicts.get(depth) or "-" for depth in depths)))
    columns = ("name", "location", Column(name="access", rank=1), *depths)
    sink.table(table("repositories", columns, rows), as_document(reply))
    sound_alarms(sink, (alarm for one in reply.repositories for alarm in one.alarms))


@app.command(epilog="Example: dwctl backup repo show vault")
def show(sink: Output, name: RepoArgument, context: ContextOption = None) -> None:
    """Show who opens a repository, and what its verifications found. Exits with 1 on an alarm."""
    with admin(context) as client:
        request = client.repositories_pb.ShowRepositoryRequest(name=name)
        found = client.ask(client.repositories.ShowRepository, request, seconds=TARGET_SECONDS)
    _print(sink, found)
    sound_alarms(sink, found.alarms)


@app.command(epilog='Example: dwctl backup repo recipients vault --escrow "$(dwctl backup keygen safe.key)"')
def recipients(
    client: Client,
    sink: Output,
    name: RepoArgument,
    add: Annotated[list[str] | None, typer.Option(help="Let this recipient open all backups.")] = None,
    escrow: EscrowOption = None,
    remove: Annotated[list[str] | None, typer.Option(help="Take this recipient off the list.")] = None,
    yes: YesFlag = False,
) -> None:
    """Change who opens a repository. Its key stays the same, so an identity that leaked calls for a new repository."""
    confirm(f"Change who can open repository {name}?", yes=yes)
    request = client.repositories_pb.ChangeRecipientsRequest(name=name, add=add, add_escrows=escrow, remove=remove)
    _print(sink, client.change(client.repositories.ChangeRecipients, request, seconds=TARGET_SECONDS))


@app.command(epilog="Example: dwctl backup repo schedule vault restore monthly")
def schedule(
    client: Client,
    sink: Output,
    name: RepoArgument,
    work: Annotated[str, typer.Argument(help="A depth of verification (catalogue, content, restore), or prune.")],
    cron: Annotated[str, typer.Argument(help="Five fields of cron, hourly, daily, weekly, monthly, or off.")],
    zone: Annotated[str, typer.Option(help="The time zone, such as Europe/Berlin.")] = "UTC",
) -> None:
    """Say when a repository is verified or pruned."""
    request = client.repositories_pb.ScheduleUpkeepRequest(name=name, work=work, cron=cron, zone=zone)
    _print(sink, client.change(client.repositories.ScheduleUpkeep, request))


@app.command(epilog="Example: dwctl backup repo remove vault --yes")
def remove(client: Client, sink: Output, name: RepoArgument, yes: YesFlag = False) -> None:
    """Forget a repository. Its files stay. This is refused while a policy or a job uses it."""
    confirm(f"Forget repository {name} and its key? Only an identity opens it afterwards.", yes=yes, name=name)
    client.change(client.repositories.RemoveRepository, client.repositories_pb.RemoveRepositoryRequest(name=name))
    sink.value({"removed": name}, f"removed repository {name}; its files were left as they are")


def sound_alarms(sink: Output, alarms: Iterable[str]) -> None:
    """Prints the alarms, and ends the command with 1 if there are any."""
    if lines := [f"ALARM: {alarm}" for alarm in alarms]:
        sink.note("\n".join(lines))
        raise typer.Exit(Exit.FAILED)


def _print(sink: Output, info: RepositoryInfo, *more: str) -> None:
    sink.value(as_document(info), "\n".join((*_lines(info), *more)))


def _lines(info: RepositoryInfo) -> Iterator[str]:
    yield f"repository {info.name} at {info.location} ({_access(info)})"
    if info.fingerprint:
        yield f"  fingerprint {info.fingerprint}"
        yield f"  owner       cluster {info.owner}"
    if info.lock_days:
        yield f"  object lock {info.lock_days} days"
    yield from (f"  recipient   {one}" for one in info.recipients)
    yield from (f"  escrow      {one}" for one in info.escrows)
    for one in info.upkeep:
        yield f"  {one.work:<11} " + (f"{one.schedule}, next {when(one.next_unix_ms)}" if one.schedule else "off")
        if one.verdict:
            yield f"    {one.verdict} {when(one.ended_unix_ms)}: {one.summary}"
        yield from (f"    - {finding}" for finding in one.findings)


def _access(info: RepositoryInfo) -> str:
    return "read-only" if info.read_only else "read-write"
