"""dwctl restore, backup take-over and backup proof: recover data from a backup repository.

`restore` restores objects. `take-over` makes this cluster continue the backups of a lost cluster. `proof` shows what a
restore recovered and how the content was verified.
"""

from typing import Annotated, Any

import typer

from dwctl import version_files
from dwctl.jobs import DryRunFlag, ForceFirstJobFlags, JobOptions, WaitFlag, run_job
from dwctl.output import Output
from dwctl.session import Client, YesFlag, as_document
from dwd.base.errors import InvalidArgument
from dwd.base.units import format_bytes

KIND = "backup.restore"
EXAMPLE = "Example: dwctl restore vault --bucket photos --to-bucket photos-before --at 2026-11-30T21:40:05Z"
AtOption = Annotated[
    str, typer.Option(help="The point in time to restore, such as 2026-11-30T21:40:05Z; default: latest.")
]
BackupOption = Annotated[str, typer.Option(help="Restore this backup, such as b17, instead of a point in time.")]
SampleOption = Annotated[str, typer.Option(help="With --drill: restore only a sample, such as 50GiB or 1%.")]
FirstOption = Annotated[
    list[str] | None, typer.Option(metavar="BUCKET", help="Restore this bucket before the others; repeat for more.")
]
BandwidthOption = Annotated[str, typer.Option(help="Bytes per second of all nodes together, such as 50MiB.")]
OnlyOption = Annotated[
    str | None,
    typer.Option(metavar="FILE", help="Only the versions that `heal damaged` or `backup missing` listed; - for stdin."),
]
AccountsFlag = Annotated[
    bool, typer.Option("--accounts", help="Also restore users, keys, tokens and cluster settings.")
]
FreshFlag = Annotated[
    bool, typer.Option("--fresh", help="Ignore an unfinished restore, so objects deleted since then are restored too.")
]
DamagedFlag = Annotated[bool, typer.Option("--damaged", help="Only the versions that the cluster cannot read.")]
PagesFlag = Annotated[bool, typer.Option("--pages", help="With --damaged: read all data, to find corruption too.")]
SeedOption = Annotated[str, typer.Option(help="Determines the keys of the sample.")]


def restore(
    client: Client,
    sink: Output,
    repo: Annotated[str, typer.Argument(help="The repository.")],
    *,
    backup: BackupOption = "",
    at: AtOption = "",
    policy: Annotated[str, typer.Option(help="Use only backups of this policy.")] = "",
    bucket: Annotated[str, typer.Option(help="The bucket to restore; default: all.")] = "",
    prefix: Annotated[str, typer.Option(help="Only keys with this prefix.")] = "",
    to_bucket: Annotated[str, typer.Option(help="Restore into this bucket, creating it if needed.")] = "",
    prefix_map: Annotated[str, typer.Option(help="OLD=NEW: restore keys with prefix OLD to prefix NEW.")] = "",
    versions: Annotated[
        str, typer.Option(help="Versions to restore: all, latest, conflicts (writes that lost a conflict), or none.")
    ] = "all",
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Overwrite existing objects.")] = False,
    instant: Annotated[
        bool, typer.Option("--instant", help="Serve reads of existing buckets from the backup during the restore.")
    ] = False,
    accounts: AccountsFlag = False,
    connect: Annotated[
        bool, typer.Option("--connect", help="Also restore remotes, lifecycle rules, notifications and access logging.")
    ] = False,
    fresh: FreshFlag = False,
    drill: Annotated[
        bool, typer.Option("--drill", help="Do not restore access keys, access rules or compliance frameworks.")
    ] = False,
    only: OnlyOption = None,
    damaged: DamagedFlag = False,
    pages: PagesFlag = False,
    sample: SampleOption = "",
    seed: SeedOption = "",
    first: FirstOption = None,
    bandwidth: BandwidthOption = "",
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
    wait: WaitFlag = True,
) -> None:
    """Restore objects from a backup and verify them. Objects that clients write during the restore are kept."""
    texts = {"repo": repo, "backup": backup, "at": at, "policy": policy, "versions": versions}
    texts |= {"bucket": bucket, "prefix": prefix, "to_bucket": to_bucket, "prefix_map": prefix_map}
    texts |= {"sample": sample, "seed": seed, "first": ",".join(first or ()), "bandwidth": bandwidth}
    flags = {"overwrite": overwrite, "instant": instant, "accounts": accounts, "connect": connect, "fresh": fresh}
    flags |= {"drill": drill, "damaged": damaged, "pages": pages}
    texts["only"] = "" if only is None else _upload_list(client, only)
    arguments = {name: text for name, text in texts.items() if text} | {name: "true" for name in flags if flags[name]}
    run_job(
        client,
        sink,
        KIND,
        arguments,
        JobOptions(dry_run=dry_run, yes=yes, wait=wait),
        more=lambda job: {"restore": fetch_restore_record(client, job)},
    )


def _upload_list(client: Client, source: str) -> str:
    """Returns the ID of the uploaded list. Raises InvalidArgument if it is empty, which must not mean everything."""
    name = ""
    for part in version_files.iter_parts(source):
        request = client.restores_pb.ExtendVersionListRequest(
            previous=name,
            versions=[dict(zip(version_files.FIELDS, entry, strict=True)) for entry in part.versions],
            ranges=[dict(zip(version_files.RANGE_FIELDS, entry, strict=True)) for entry in part.ranges],
        )
        name = client.ask(client.restores.ExtendVersionList, request).id
    if not name:
        message = "the list names no version, so there is nothing to restore"
        raise InvalidArgument("restore.list", message, hint="`dwctl heal damaged > FILE` makes a list")
    return name


def throttle(
    client: Client,
    sink: Output,
    job: Annotated[str, typer.Argument(help="The restore job, such as j142.")],
    bandwidth: Annotated[str, typer.Argument(help="Bytes per second, such as 50MiB; 0 means unlimited.")],
) -> None:
    """Change the bandwidth limit of a running restore. It applies to all nodes together."""
    request = client.restores_pb.ThrottleRestoreRequest(job=job, bandwidth=bandwidth)
    reply = client.change(client.restores.ThrottleRestore, request)
    limit = f"is limited to {format_bytes(reply.bytes_per_second)}/s" if reply.bytes_per_second else "has no limit"
    sink.print_result(as_document(reply), f"restore {reply.job} {limit}")


def take_over(
    client: Client,
    sink: Output,
    flags: ForceFirstJobFlags,
    repo: Annotated[str, typer.Argument(help="The repository that this cluster was restored from.")] = "origin",
    *,
    discard: Annotated[
        bool, typer.Option("--discard", help="Remove the paused configuration instead of taking over.")
    ] = False,
) -> None:
    """Take over from a lost cluster.

    Writes to its repositories, and resumes its backups, alert channels and SIEM sinks.
    """
    arguments = {"discard": "true"} if discard else {"repo": repo}
    run_job(client, sink, "backup.take_over", arguments, flags)


def proof(
    client: Client, sink: Output, job: Annotated[str, typer.Argument(help="The restore job, such as j142.")]
) -> None:
    """Show the point in time that a restore recovered, and its content proof."""
    document = fetch_restore_record(client, job)
    facts = {name: document[name] for name in ("repo", "backup", "recovered", "sample")} | (
        document.get("proof") or {"proof": "none"}
    )
    facts |= {name: ", ".join(value) for name, value in facts.items() if isinstance(value, list)}
    lines = [f"{name.replace('_', ' '):<14} {value}" for name, value in facts.items() if value != ""]
    sink.print_result(
        document, "\n".join([*lines, *document["notes"], *(f"to do: {task}" for task in document["remaining"])])
    )


def fetch_restore_record(client: Client, job: str) -> dict[str, Any]:
    """Returns the cluster's record of what the restore job `job` recovered, as a dict. Raises NotFound."""
    return as_document(client.ask(client.restores.GetRestore, client.restores_pb.GetRestoreRequest(job=job)))
