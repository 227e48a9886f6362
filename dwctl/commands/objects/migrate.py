"""dwctl migrate: moves the users, policies, buckets and objects of a MinIO server into this cluster."""

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated

import typer

from dwctl.commands.objects.transfer import RateOption, RemoteOption
from dwctl.invocation import current_invocation
from dwctl.jobs import DryRunFlag
from dwctl.migration.buckets import BucketPlanner
from dwctl.migration.identities import IdentityPlanner
from dwctl.migration.minio_export import read_buckets, read_iam
from dwctl.migration.plan import Plan
from dwctl.migration.source import find_source
from dwctl.migration.transfers import MIRRORS_MAX, Transfers
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag
from dwd.base.errors import Conflict, DwError, InvalidArgument, NotFound, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.units import counted, join_first_few

app = typer.Typer(no_args_is_help=True)
MIRROR_SECONDS = 10
OPTIONS = (
    "finish",
    "bucket",
    "root",
    "accept_omissions",
    "keep_user",
    "force",
    "again",
    "moved_from",
    "rate",
    "dry_run",
    "yes",
)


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
    keep_user: Annotated[list[str] | None, typer.Option(help="Leave this user as it is in dwd; repeatable.")] = None
    force: Annotated[
        bool, typer.Option("--force", help="Continue although some versions cannot be copied or deleted.")
    ] = False
    again: Annotated[
        bool,
        typer.Option("--again", help="Copy late writes to finished buckets. Versions deleted here return."),
    ] = False
    moved_from: Annotated[list[str] | None, typer.Option(help="An earlier address of this MinIO; repeatable.")] = None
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
    options: Annotated[MigrationOptions, *OPTIONS],
) -> None:
    """Move a MinIO server here, and mirror it until --finish. Run the command again to resume it."""
    if options.again and not options.finish:
        raise InvalidArgument("migrate.again", "`--again` requires `--finish`")
    export, chosen = read_iam(iam), _select_buckets(read_buckets(buckets), options.bucket)
    source = find_source(client, remote, options.moved_from or ())
    plan, transfers = Plan(client), Transfers(client, sink, source, rate=options.rate, force=options.force)
    at_source = transfers.list_source_buckets()
    IdentityPlanner(plan, export, options.root, options.keep_user or ()).plan()
    planner = BucketPlanner(plan, source)
    finished = set(filter(planner.is_finished, at_source | chosen.keys()))
    earlier = set[str]() if options.again else finished & chosen.keys()
    for name in (due := sorted((chosen.keys() & at_source) - earlier)):
        planner.plan(name, chosen[name])
    transfers.results |= dict.fromkeys(sorted(earlier), "finished earlier, and not compared again")
    gone = transfers.list_mirrored_buckets() - chosen.keys() - at_source - finished
    plan.notes += [f"--finish has run for bucket {name}; pass --again to compare it again" for name in sorted(earlier)]
    plan.notes += [f"bucket {name} is no longer in MinIO; any copy of it stays here" for name in sorted(gone)]
    if unlisted := sorted(chosen.keys() - at_source - earlier):
        next_step = "check its address and key, or export again"
        plan.omissions.append(f"the buckets {join_first_few(unlisted)}, which {remote} does not list; {next_step}")
    if not options.bucket and (missing := sorted(at_source - chosen.keys())):
        plan.omissions.append(f"the buckets {join_first_few(missing)}, which are not in the export; export again")
    next_step = "verify them, and end the bucket mirrors" if options.finish else "and mirror them"
    lines = [*plan.lines(), f"copy all versions in {counted(len(due), 'bucket')} from {remote}, {next_step}"]
    summary = {
        "additions": plan.count_additions(),
        "notes": plan.notes,
        "omissions": plan.omissions,
        "conflicts": plan.conflicts,
    }
    if options.dry_run or current_invocation().dry_run:
        sink.print_result({**summary, "buckets": {}, "incomplete": {}}, "\n".join(lines))
        sink.note("dry run: nothing was changed")
        return
    for line in lines:
        sink.for_prompt().note(line)
    _require_acceptable_plan(plan, accepts_omissions=options.accept_omissions)
    confirm(f"{_describe_lost_access(plan)}migrate minio: continue?", yes=options.yes)
    transfers.recall_incomplete(finished - set(due))
    for _, step in plan.steps:
        step()
    advice = (
        _finish_migration(plan, transfers, due, at_source, finished)
        if options.finish
        else _copy_and_mirror(transfers, due)
    )
    results = [f"{bucket}: {result}" for bucket, result in transfers.results.items()]
    outcome = {"buckets": transfers.results, "incomplete": transfers.incomplete}
    sink.print_result({**summary, **outcome}, "\n".join([*results, advice]))
    if transfers.incomplete.keys() & chosen.keys():
        raise typer.Exit(1)


def _select_buckets(
    exported: Mapping[str, Mapping[str, str]], wanted: list[str] | None
) -> dict[str, Mapping[str, str]]:
    if missing := sorted(set(wanted or ()) - exported.keys()):
        raise NotFound("migrate.bucket", f"the export has no bucket {join_first_few(missing)}", hint="check --bucket")
    return {name: files for name, files in exported.items() if not wanted or name in wanted}


def _require_acceptable_plan(plan: Plan, *, accepts_omissions: bool) -> None:
    if plan.conflicts:
        raise Conflict(
            "migrate.conflict", join_first_few(plan.conflicts), hint="resolve the conflicts, and run it again"
        )
    if plan.omissions and not accepts_omissions:
        message = f"not everything can be carried: {join_first_few(plan.omissions)}"
        raise SafetyRefused("migrate.omissions", message, hint="change that in MinIO, or pass --accept-omissions")


def _describe_lost_access(plan: Plan) -> str:
    kinds = (("would", plan.losses), ("may", plan.risks))
    return "".join(f"applications {verb} lose access: {join_first_few(notes)}\n" for verb, notes in kinds if notes)


def _copy_and_mirror(transfers: Transfers, buckets: list[str]) -> str:
    unmirrored = transfers.copy(buckets, MIRROR_SECONDS)
    _require_no_failed_transfers(transfers)
    limit_note = f"only {MIRRORS_MAX} buckets are mirrored; repeat the command to update {join_first_few(unmirrored)}\n"
    next_step = "next: stop writing to MinIO, and repeat the command with --finish"
    return (limit_note if unmirrored else "") + (_describe_incomplete(transfers) or next_step)


def _finish_migration(
    plan: Plan, transfers: Transfers, buckets: list[str], at_source: set[str], finished: set[str]
) -> str:
    for bucket in transfers.finish(buckets, transfers.list_mirrored_buckets() - at_source, finished):
        for step in (step for name, step in plan.final_steps if name == bucket):
            step()
    _require_no_failed_transfers(transfers)
    left = sorted(at_source - finished - transfers.results.keys())
    incomplete = at_source & transfers.incomplete.keys()
    done = f"{len(at_source) - len(left) - len(incomplete)} of {counted(len(at_source), 'bucket')} finished"
    done += f"; {len(incomplete)} accepted with differences" if incomplete else ""
    rest = f"; not yet: {join_first_few(left)}" if left else ""
    next_step = _describe_incomplete(transfers) or "next: give their applications the address of this cluster"
    return f"{done}{rest}\n{next_step}"


def _describe_incomplete(transfers: Transfers) -> str:
    """Describes the buckets that --force accepted with differences. Returns an empty string if there are none."""
    if not transfers.incomplete:
        return ""
    lines = [
        f"INCOMPLETE: bucket {name}; see `dwctl bucket compare {job}`" for name, job in transfers.incomplete.items()
    ]
    return "\n".join([*lines, "next: keep MinIO until you have copied these versions, or can do without them"])


def _require_no_failed_transfers(transfers: Transfers) -> None:
    if failures := [f"{bucket}: {why}" for bucket, why in transfers.failures.items()]:
        message = f"{counted(len(failures), 'bucket is', 'buckets are')} incomplete: {join_first_few(failures)}"
        commands = ", ".join(f"`dwctl bucket compare {job}` ({name})" for name, job in transfers.incomplete.items())
        hint = "fix the cause and run it again; --force accepts versions that differ"
        raise DwError("migrate.incomplete", message, hint=f"{hint}; list them with {commands}" if commands else hint)
