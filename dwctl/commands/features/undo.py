"""dwctl undo: takes back the changes to a bucket since a time."""

from dataclasses import replace
from typing import Annotated

import typer

from dwctl.invocation import current_invocation
from dwctl.jobs import ForcibleJobFlags, PaceOption, drop_empty, prepare_job_arguments, run_job
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwd.base.errors import InvalidArgument
from dwd.base.escaping import escape_invisible

KIND = "bucket.undo"
PAGE_SECONDS = 600.0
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
    no_backup: Annotated[bool, typer.Option("--no-backup", help="Use only versions and the trash.")] = False,
    check: Annotated[
        bool, typer.Option("--check", help="Examine every key, change nothing, and fail unless everything is back.")
    ] = False,
    list_keys: Annotated[bool, typer.Option("--list", help="List every key of the plan, and change nothing.")] = False,
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Without a trash, replace objects for good.")] = False,
    pace: PaceOption = 1,
    flags: ForcibleJobFlags,
) -> None:
    """Undo the changes to a bucket since a time, or only those of one access key or user. It uses the trash."""
    switches = {"unattributed": unattributed, "keep_settings": keep_settings, "no_backup": no_backup, "check": check}
    arguments = drop_empty(bucket=bucket, since=since, prefix=prefix, repo=repo, pace=str(pace))
    arguments |= {name: text for name, text in (("access_key", key), ("user", user)) if text is not None}
    arguments |= {name: "true" for name, is_set in (switches | {"overwrite": overwrite}).items() if is_set}
    if not list_keys:
        run_job(client, sink, KIND, arguments, replace(flags, yes=True) if check else flags)
    elif flags.force or not flags.wait or current_invocation().plan:
        hint = "omit --force, --plan and --no-wait"
        raise InvalidArgument("undo.arguments", "--list starts no job", hint=hint)
    else:
        _print_keys(client, sink, prepare_job_arguments(KIND, arguments, sink))


def _print_keys(client: Client, sink: Output, arguments: dict[str, str]) -> None:
    """Prints each key as its page arrives, as a line or document of its own."""
    bucket, prefix = arguments.pop("bucket", ""), arguments.pop("prefix", "")
    request = client.undo_pb.ListUndoKeysRequest(bucket=bucket, prefix=prefix, arguments=arguments)
    while True:
        page = client.ask(client.undo.ListUndoKeys, request, seconds=PAGE_SECONDS)
        for entry in page.keys:
            sink.print_result(as_document(entry), f"{entry.outcome:<14} {escape_invisible(entry.key)}")
        if page.next_after <= request.after:
            return
        request.after = page.next_after
