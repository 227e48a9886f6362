"""dwctl restore, dwctl backup take-over, and dwctl backup proof."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from dwctl.jobs import DryRunFlag, ForceFirstJobFlags, JobOptions, WaitFlag, run_job
from dwctl.output import Output
from dwctl.session import Client, YesFlag, as_document

KIND = "backup.restore"
EXAMPLE = "Example: dwctl restore vault --bucket photos --to-bucket photos-before --at 2026-11-30T21:40:05Z"
AtOption = Annotated[str, typer.Option(help="The instant to restore, like 2026-11-30T21:40:05Z; default: latest.")]
BackupOption = Annotated[str, typer.Option(help="A backup to restore, like b17, instead of an instant.")]


def restore(
    client: Client,
    sink: Output,
    repo: Annotated[str, typer.Argument(help="The repository.")],
    *,
    backup: BackupOption = "",
    at: AtOption = "",
    policy: Annotated[str, typer.Option(help="Look only at the backups of this policy.")] = "",
    bucket: Annotated[str, typer.Option(help="The saved bucket; default: all.")] = "",
    prefix: Annotated[str, typer.Option(help="Only keys that begin so.")] = "",
    to_bucket: Annotated[str, typer.Option(help="Restore into this bucket; it is made if it is missing.")] = "",
    prefix_map: Annotated[str, typer.Option(help="OLD=NEW: restore the keys under OLD, and put them under NEW.")] = "",
    versions: Annotated[str, typer.Option(help="all, latest, conflicts (writes that lost), or none.")] = "all",
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Put saved objects over present ones.")] = False,
    instant: Annotated[bool, typer.Option("--instant", help="Existing buckets read through to the backup.")] = False,
    accounts: Annotated[bool, typer.Option("--accounts", help="Also users, keys, tokens, cluster settings.")] = False,
    connect: Annotated[bool, typer.Option("--connect", help="Also remotes, lifecycle, notifications, logs.")] = False,
    fresh: Annotated[bool, typer.Option("--fresh", help="Also what was deleted since an unfinished try.")] = False,
    drill: Annotated[bool, typer.Option("--drill", help="Restore no keys, rules on access or frameworks.")] = False,
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
    wait: WaitFlag = True,
) -> None:
    """Bring objects back from a backup, and prove it by reading them back. What clients write meanwhile stays."""
    texts = {"repo": repo, "backup": backup, "at": at, "policy": policy, "versions": versions}
    texts |= {"bucket": bucket, "prefix": prefix, "to_bucket": to_bucket, "prefix_map": prefix_map}
    flags = {"overwrite": overwrite, "instant": instant, "accounts": accounts, "connect": connect, "fresh": fresh}
    flags |= {"drill": drill}
    arguments = {name: text for name, text in texts.items() if text} | {name: "true" for name in flags if flags[name]}
    run_job(
        client,
        sink,
        KIND,
        arguments,
        JobOptions(dry_run=dry_run, yes=yes, wait=wait),
        more=lambda job: {"restore": restore_document(client, job)},
    )


def take_over(
    client: Client,
    sink: Output,
    flags: ForceFirstJobFlags,
    repo: Annotated[str, typer.Argument(help="The repository that this cluster was restored from.")] = "origin",
    *,
    discard: Annotated[bool, typer.Option("--discard", help="Remove what is paused, and take nothing over.")] = False,
) -> None:
    """Take the place of a lost cluster: write to its repositories, and resume its backups, channels and sinks."""
    arguments = {"discard": "true"} if discard else {"repo": repo}
    run_job(client, sink, "backup.take_over", arguments, flags)


def proof(
    client: Client, sink: Output, job: Annotated[str, typer.Argument(help="The job of a restore, like j142.")]
) -> None:
    """Show which instant a restore brought back, and its content proof."""
    found = restore_document(client, job)
    facts = {name: found[name] for name in ("repo", "backup", "recovered")} | (found.get("proof") or {"proof": "none"})
    facts |= {name: ", ".join(value) for name, value in facts.items() if isinstance(value, list)}
    lines = [f"{name.replace('_', ' '):<14} {value}" for name, value in facts.items() if value != ""]
    sink.value(found, "\n".join([*lines, *found["notes"], *(f"to do: {one}" for one in found["remaining"])]))


def restore_document(client: Client, job: str) -> dict[str, Any]:
    """Returns the record of a restore. Raises NotFound."""
    return as_document(client.ask(client.restores.GetRestore, client.restores_pb.GetRestoreRequest(job=job)))
