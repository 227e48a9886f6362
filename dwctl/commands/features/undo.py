"""dwctl undo: takes back the changes to a bucket since a time."""

from __future__ import annotations

from dataclasses import replace
from typing import Annotated

import typer

from dwctl.jobs import ForcibleJobFlags, PaceOption, drop_empty, run_job
from dwctl.output import Output
from dwctl.session import Client

EXAMPLE = "Example: dwctl undo photos --since 2h --key DWAKEXAMPLE --dry-run"


def undo(
    client: Client,
    sink: Output,
    bucket: Annotated[str, typer.Argument(help="The bucket.")],
    *,
    since: Annotated[str, typer.Option(help="Undo changes from this time on, such as 2h or 2026-11-30T21:40Z.")],
    prefix: Annotated[str, typer.Option(help="Only keys with this prefix, and no settings.")] = "",
    key: Annotated[str | None, typer.Option(help="Only what this access key, API token or job did.")] = None,
    user: Annotated[str | None, typer.Option(help="Only what this user did, or role/NAME or operator/NAME.")] = None,
    unattributed: Annotated[
        bool, typer.Option("--unattributed", help="Also undo objects' changes whose writer is unknown.")
    ] = False,
    keep_settings: Annotated[bool, typer.Option("--keep-settings", help="Do not revert bucket settings.")] = False,
    repo: Annotated[str, typer.Option(help="The backup repository; default: those of the bucket's policies.")] = "",
    no_backup: Annotated[bool, typer.Option("--no-backup", help="Use only the bucket's versions.")] = False,
    check: Annotated[
        bool, typer.Option("--check", help="Examine every key, change nothing, and fail if anything is left to undo.")
    ] = False,
    pace: PaceOption = 1,
    flags: ForcibleJobFlags,
) -> None:
    """Undo the changes to a bucket since a time, or only those of one access key or user. No version is removed."""
    switches = {"unattributed": unattributed, "keep_settings": keep_settings, "no_backup": no_backup, "check": check}
    arguments = drop_empty(bucket=bucket, since=since, prefix=prefix, repo=repo, pace=str(pace))
    arguments |= {name: text for name, text in (("access_key", key), ("user", user)) if text is not None}
    arguments |= {name: "true" for name, is_set in switches.items() if is_set}
    run_job(client, sink, "bucket.undo", arguments, replace(flags, yes=True) if check else flags)
