"""dwctl migrate: moves a whole server into this cluster."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated

import typer

from dwctl.commands.objects.transfer import RateOption, RemoteOption
from dwctl.invocation import current
from dwctl.jobs import DryRunFlag
from dwctl.migration.buckets import BucketPlanner
from dwctl.migration.identities import IdentityPlanner
from dwctl.migration.minio_export import read_buckets, read_iam
from dwctl.migration.plan import Plan
from dwctl.migration.transfers import MIRRORS_MAX, Transfers
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag
from dwd.base.errors import Conflict, DwError, NotFound, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.units import counted, first_few

app = typer.Typer(no_args_is_help=True)
MIRROR_SECONDS = 10


@frozen
class MigrationOptions:
    finish: Annotated[
        bool, typer.Option("--finish", help="After applications have stopped writing: copy the rest, and verify all.")
    ] = False
    bucket: Annotated[list[str] | None, typer.Option(help="Move only this bucket; repeatable.")] = None
    root: Annotated[str, typer.Option(help="MinIO's root user, whose service accounts are then carried too.")] = ""
    accept_omissions: Annotated[
        bool, typer.Option("--accept-omissions", help="Continue although the plan names what cannot be carried.")
    ] = False
    rate: RateOption = ""
    dry_run: DryRunFlag = False
    yes: YesFlag = False


@app.callback()
def migrate() -> None:
    """Move users, policies, buckets and objects from MinIO."""


@app.command(epilog="Example: dwctl migrate minio iam-info.zip bucket-metadata.zip --remote minio --dry-run")
def minio(
    client: Client,
    sink: Output,
    iam: Annotated[Path, typer.Argument(help="The archive from `mc admin cluster iam export`.")],
    buckets: Annotated[Path, typer.Argument(help="The archive from `mc admin cluster bucket export`.")],
    remote: RemoteOption,
    options: Annotated[MigrationOptions, "finish", "bucket", "root", "accept_omissions", "rate", "dry_run", "yes"],
) -> None:
    """Move a MinIO server here, and mirror it until --finish. Run the command again to resume it."""
    export, chosen = read_iam(iam), _chosen(read_buckets(buckets), options.bucket)
    if all(
        one.name != remote
        for one in client.ask(client.remotes.ListRemotes, client.remotes_pb.ListRemotesRequest()).remotes
    ):
        raise NotFound("meta.no_such_remote", f"remote {remote[:64]!r} not found", hint="run `dwctl remote add`")
    plan, transfers = Plan(client), Transfers(client, sink, remote, rate=options.rate)
    IdentityPlanner(plan, export, options.root).plan()
    planner = BucketPlanner(plan, transfers.begun())
    for name, files in chosen.items():
        planner.plan(name, files)
    then = "verify them, and end the mirrors" if options.finish else "and mirror them"
    lines = [*plan.lines(), f"copy all versions in {counted(len(chosen), 'bucket')} from {remote}, {then}"]
    told = {
        "additions": plan.additions(),
        "notes": plan.notes,
        "omissions": plan.omissions,
        "conflicts": plan.conflicts,
    }
    if options.dry_run or current().dry_run:
        sink.value({**told, "buckets": {}}, "\n".join(lines))
        sink.note("dry run: nothing was changed")
        return
    for line in lines:
        sink.for_question().note(line)
    _require_acceptable(plan, accepts_omissions=options.accept_omissions)
    confirm("migrate minio: continue?", yes=options.yes)
    for _, step in plan.steps:
        step()
    advice = _finish(plan, transfers, list(chosen)) if options.finish else _copy(transfers, list(chosen))
    results = [f"{bucket}: {result}" for bucket, result in transfers.results.items()]
    sink.value({**told, "buckets": transfers.results}, "\n".join([*results, advice]))


def _chosen(found: Mapping[str, Mapping[str, str]], wanted: list[str] | None) -> dict[str, Mapping[str, str]]:
    if missing := sorted(set(wanted or ()) - found.keys()):
        raise NotFound("migrate.bucket", f"the export has no bucket {first_few(missing)}", hint="check --bucket")
    return {name: files for name, files in found.items() if not wanted or name in wanted}


def _require_acceptable(plan: Plan, *, accepts_omissions: bool) -> None:
    if plan.conflicts:
        raise Conflict("migrate.conflict", first_few(plan.conflicts), hint="resolve the conflicts, and run it again")
    if plan.omissions and not accepts_omissions:
        message = f"not everything can be carried: {first_few(plan.omissions)}"
        raise SafetyRefused("migrate.omissions", message, hint="change that in MinIO, or pass --accept-omissions")


def _copy(transfers: Transfers, buckets: list[str]) -> str:
    unmirrored = transfers.copy(buckets, MIRROR_SECONDS)
    _require_whole(transfers)
    room = f"only {MIRRORS_MAX} buckets are mirrored; repeat the command to update {first_few(unmirrored)}\n"
    return f"{room if unmirrored else ''}next: stop writing to MinIO, and repeat the command with --finish"


def _finish(plan: Plan, transfers: Transfers, buckets: list[str]) -> str:
    transfers.finish(buckets)
    _require_whole(transfers)
    for _, step in plan.final_steps:
        step()
    return "the migration is complete\nnext: give the applications the address of this cluster"


def _require_whole(transfers: Transfers) -> None:
    if failures := [f"{bucket}: {why}" for bucket, why in transfers.failures.items()]:
        message = f"{counted(len(failures), 'bucket is', 'buckets are')} incomplete: {first_few(failures)}"
        raise DwError("migrate.incomplete", message, hint="fix the cause, and run the command again")
