"""The commands `dwd set-aside list`, `export` and `dismiss`."""

import asyncio
import json
import os
import sys
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from dwd.base.errors import DwError, InvalidArgument, NotFound, SafetyRefused, Unavailable
from dwd.base.escaping import escape_invisible, quote_for_shell
from dwd.base.units import counted, format_bytes, format_time
from dwd.node.commands.common import ConfigOption, JsonFlag, print_line

if TYPE_CHECKING:
    from dwd.node.config.settings import Settings
    from dwd.node.later_changes.export import ExportCounts
    from dwd.node.later_changes.files import LaterChange, Summary

CONNECT_SECONDS = 5.0
CUSTOMER_KEY_BYTES = 32
NOTHING = "this node has set aside no later changes"

app = typer.Typer(
    name="set-aside",
    help="List, export and dismiss the changes that only this node had when the cluster was recovered.",
    no_args_is_help=True,
)


@app.command("list", epilog="Example: dwd set-aside list")
def list_changes(config: ConfigOption = None, as_json: JsonFlag = False) -> None:
    """List the later changes. The daemon need not run. Exits 1 if the list is incomplete."""
    from dwd.node.later_changes.export import describe_change
    from dwd.node.later_changes.files import read_changes

    _, summaries = _load(config)
    changes = (change for directory in summaries for change in read_changes(directory))
    if as_json:
        sys.stdout.write('{"changes": [')
        for number, change in enumerate(changes):
            sys.stdout.write((", " if number else "") + json.dumps(describe_change(change)))
        described = [{"directory": str(directory), **asdict(summary)} for directory, summary in summaries.items()]
        print_line(f'], "summaries": {json.dumps(described)}}}')
    elif not summaries:
        print_line(NOTHING)
    else:
        for change in changes:
            print_line(f"{format_time(change.unix_ms)}  {change.kind.value:13}  {_name_change(change)}")
        for directory, summary in summaries.items():
            print_summary(directory, summary)
        print_line(f"next: dwd set-aside export DIR{format_config_option(config)}")
    if any(summary.error for summary in summaries.values()):
        raise typer.Exit(1)


@app.command(epilog="Example: dwd set-aside export rescued")
def export(
    out: Annotated[Path, typer.Argument(help="A new directory. It gets the objects without encryption.")],
    customer_key_file: Annotated[
        Path | None, typer.Option(help="A file with the 32 bytes of the key of objects stored with SSE-C.")
    ] = None,
    config: ConfigOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Write the objects among the later changes to a directory, using the local daemon.

    Run it as root or as the daemon's user. Exits 1 if any object cannot be exported.
    """
    settings, summaries = _load(config)
    if not summaries:
        raise NotFound("set_aside.nothing", NOTHING, hint="run it on the node that `dwctl status` names")
    counts = asyncio.run(_export(settings, list(summaries), out, _read_customer_key(customer_key_file)))
    total, errors = sum(s.objects for s in summaries.values()), [s.error for s in summaries.values() if s.error]
    exported = counts.in_buckets + counts.in_other
    is_complete = exported == total and not errors
    if as_json:
        print_line(json.dumps({"directory": str(out), "objects": total, **asdict(counts), "errors": errors}))
    else:
        print_line(f"exported {exported} of {counted(total, 'object')} to {out}")
        print_line(f"  {counts.in_buckets} in buckets/BUCKET/KEY, ready to be uploaded again")
        if counts.in_other:
            print_line(f"  {counts.in_other} in other/: earlier versions, keys written since, or keys that are no path")
        if counts.failed:
            print_line(f"  {counts.failed} could not be read")
        for error in errors:
            print_line(f"  more may be missing: {error}")
        print_line("changes.jsonl lists every change, with each object's file and metadata")
        step = "once you have what you need" if is_complete else "export again, or to give up the rest"
        print_line(f"next, {step}: dwd set-aside dismiss --yes{format_config_option(config)}")
    if not is_complete:
        raise typer.Exit(1)


@app.command(epilog="Example: dwd set-aside dismiss --yes")
def dismiss(
    yes: Annotated[bool, typer.Option("--yes", help="Confirm that the changes are no longer needed.")] = False,
    config: ConfigOption = None,
    as_json: JsonFlag = False,
) -> None:
    """End the alert MetadataSetAside, and let the cluster delete the fragments of the later changes."""
    from dwd.node.config.load import load
    from dwd.node.data_dir.ownership import become_owner
    from dwd.node.data_dir.paths import paths_of
    from dwd.node.later_changes.files import MARK, count_changes, list_marked
    from dwd.runtime.os_files import OsFiles

    files, paths = OsFiles(), paths_of(load(config, os.environ))
    become_owner(paths.data)
    directories = list_marked(files, paths.set_aside)
    count = sum(count_changes(files, directory) for directory in directories)
    if directories and not yes:
        hint = "export them first with `dwd set-aside export DIR`, then add --yes"
        raise SafetyRefused("set_aside.unconfirmed", f"this gives up {counted(count, 'later change')}", hint=hint)
    for directory in directories:
        files.remove(directory / MARK)
        files.sync_directory(directory)
    if as_json:
        print_line(json.dumps({"dismissed": count, "directories": [str(directory) for directory in directories]}))
        return
    print_line(f"dismissed {counted(count, 'later change')}" if directories else "no later changes are waiting")
    for directory in directories:
        print_line(f"once `dwctl status` shows every shard as available, you can delete {quote_for_shell(directory)}")


def print_summary(directory: Path, summary: Summary) -> None:
    print_line(f"{directory.name} has {summary.describe()}")
    for warning in summary.warnings:
        print_line(f"  note: {warning}")
    if summary.error:
        print_line(f"  warning: there may be more: {summary.error}")


def format_config_option(config: Path | None) -> str:
    return f" --config {quote_for_shell(config)}" if config else ""


def _load(config: Path | None) -> tuple[Settings, dict[Path, Summary]]:
    """Returns the settings, and the summary of each directory. Raises Unavailable if one is not counted yet."""
    from dwd.node.config.load import load
    from dwd.node.data_dir.paths import paths_of
    from dwd.node.later_changes.files import list_offered, read_summary
    from dwd.runtime.os_files import OsFiles

    settings, files, summaries = load(config, os.environ), OsFiles(), {}
    paths = paths_of(settings)
    if not os.access(paths.data, os.R_OK | os.X_OK):
        hint = "run it on a node, as root or as the daemon's user"
        raise NotFound("set_aside.unreadable", f"cannot read {paths.data}", hint=hint)
    for directory in list_offered(files, paths.set_aside):
        if (summary := read_summary(files, directory)) is None:
            hint = "start this node and the others; if they run, this node's log says why; restart it to try again"
            raise Unavailable("set_aside.not_counted", f"the changes in {directory} are not counted yet", hint=hint)
        summaries[directory] = summary
    return settings, summaries


async def _export(settings: Settings, directories: list[Path], out: Path, customer_key: bytes) -> ExportCounts:
    from dwd.net.pki import identity as identities
    from dwd.node.data_dir.paths import paths_of
    from dwd.node.later_changes.export import Exporter
    from dwd.node.later_changes.peers import open_channels
    from dwd.runtime.clock import SystemClock

    def print_failure(change: LaterChange, error: DwError) -> None:
        sys.stderr.write(f"cannot export {_name_change(change)}: {escape_invisible(error.message)}\n")

    identity = identities.load(paths_of(settings).identity, clock=SystemClock())
    async with open_channels(identity.credential, {identity.node_id: str(settings.advertise)}) as channels:
        channel = channels.to(identity.node_id)
        try:
            await asyncio.wait_for(channel.channel_ready(), CONNECT_SECONDS)
        except TimeoutError:
            message = f"the daemon does not respond at {settings.advertise}"
            raise Unavailable("set_aside.no_daemon", message, hint="start this node's daemon first") from None
        return await Exporter(channel, out, customer_key, print_failure).run(directories)


def _read_customer_key(path: Path | None) -> bytes:
    from dwd.base.user_files import read_keys

    try:
        key = read_keys(path) if path else b""
    except OSError as error:
        raise InvalidArgument("set_aside.customer_key", f"cannot read {path}: {error.strerror}") from error
    if path and len(key) != CUSTOMER_KEY_BYTES:
        message = f"{path} has {len(key)} bytes, but an SSE-C key has {CUSTOMER_KEY_BYTES}"
        raise InvalidArgument("set_aside.customer_key", message, hint="if the key is in base64, decode it")
    return key


def _name_change(change: LaterChange) -> str:
    size = f" ({format_bytes(change.size)})" if change.etag else ""
    return escape_invisible(change.what or f"{change.bucket}/{change.key}{size}")
