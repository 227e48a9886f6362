"""The command `dwd restore-metadata`."""

import asyncio
import json
import os
from pathlib import Path
from typing import Annotated

import typer

from dwd.base.errors import InvalidArgument
from dwd.base.escaping import quote_for_shell
from dwd.node.commands.common import ConfigOption, JsonFlag, print_line
from dwd.runtime.importing import speed_up_imports


def restore_metadata(
    devices: Annotated[
        list[Path] | None,
        typer.Argument(help="The device directories, if --config is lost or lists none that is left."),
    ] = None,
    *,
    config: ConfigOption = None,
    key: Annotated[
        Path | None, typer.Option(help="A copy of identity_dir/sealing.key, if too few devices have shares of it.")
    ] = None,
    force: Annotated[bool, typer.Option("--force", help="Continue although a newer copy may exist.")] = False,
    require_mirror: Annotated[
        bool, typer.Option("--require-mirror", help="With two nodes, refuse to start until the other one answers.")
    ] = False,
    take_back: Annotated[
        Path | None,
        typer.Option(help="With two nodes, return to this directory of data_dir/set-aside. Undoes all changes since."),
    ] = None,
    as_json: JsonFlag = False,
) -> None:
    """Restore a lost data_dir or identity_dir from the copy on this node's devices.

    A start does this by itself once an empty disk is mounted. Use this command if the start refuses, or if the
    settings file is lost. Run it as root or as the daemon's user, with the daemon stopped. It is safe to repeat.
    """
    if take_back is None:
        _restore_copy(config, devices or [], key, force=force, require_mirror=require_mirror, as_json=as_json)
    elif devices or key or force or require_mirror:
        message = "--take-back cannot be combined with devices, --key, --force or --require-mirror"
        raise InvalidArgument("metadata_copy.options", message, hint="pass --take-back alone")
    else:
        _take_back(config, take_back, as_json=as_json)
    if not as_json:
        print_line(f"next: dwd run{f' --config {quote_for_shell(config)}' if config else ''} (or start the service)")


def _restore_copy(
    config: Path | None, devices: list[Path], key: Path | None, *, force: bool, require_mirror: bool, as_json: bool
) -> None:
    with speed_up_imports():
        from dwd.base.ids import hex_id
        from dwd.base.units import format_instant
        from dwd.net.pki.identity import SEALING_FILE
        from dwd.node.config.load import load
        from dwd.node.metadata_copy import restore
        from dwd.runtime.clock import SystemClock, SystemRng
        from dwd.runtime.observability import logs
        from dwd.runtime.os_files import OsFiles

    logs.configure(level=logs.Level.ERROR)
    if devices:
        if config is None:
            message, hint = "devices are named only to restore the settings file", "pass --config with its former path"
            raise InvalidArgument("metadata_copy.options", message, hint=hint)
        restore.restore_settings(config, devices, key, OsFiles())
    settings = restore.include_added_devices(load(config, os.environ), devices)
    result = restore.restore_metadata(
        settings, key, files=OsFiles(), clock=SystemClock(), rng=SystemRng(), force=force, require_mirror=require_mirror
    )
    manifest, key_file = result.manifest, settings.node.identity_dir / SEALING_FILE
    restored = result.directories
    has_mirror = result.data and len(manifest.nodes) > 1
    if as_json:
        facts = {
            "cluster_id": manifest.cluster,
            "node_id": hex_id(manifest.node),
            "device": str(result.device),
            "restored": restored,
            "complete_until_unix_ms": manifest.unix_ms if result.data else SystemClock().unix_ms(),
            "key_file": str(key_file),
            "warnings": result.warnings,
            "mirror_may_be_newer": has_mirror,
        }
        print_line(json.dumps(facts))
        return
    print_line(f"restored {' and '.join(restored)} of cluster {manifest.cluster} from {result.device}")
    if result.data:
        print_line(f"  kept      every change acknowledged before {format_instant(manifest.unix_ms)}")
        if result.warnings:
            print_line("  lost      all later changes, which may be more than the node's last 5 seconds")
        elif manifest.journal is not None:
            print_line("  lost      no acknowledged change, unless the copy was late")
        else:
            print_line("  lost      later changes: at most the node's last 5 seconds, unless the copy was late")
        print_line("            the history of metrics and repairs")
        print_line(
            "  check     if the copy was late, objects that were later deleted, overwritten or moved between disks"
        )
        print_line("            may be listed but unreadable; `dwctl cluster verify` finds them")
    else:
        print_line("  lost      nothing")
    for warning in (*result.warnings, restore.MIRROR_ADVICE) if has_mirror else result.warnings:
        print_line(f"warning: {warning}")


def _take_back(config: Path | None, directory: Path, *, as_json: bool) -> None:
    with speed_up_imports():
        from dwd.base.units import format_instant
        from dwd.node.config.load import load
        from dwd.node.context import load_context
        from dwd.node.data_dir.ownership import become_owner
        from dwd.node.data_dir.paths import paths_of
        from dwd.node.metadata_copy.late_mirror import take_replicas_back
        from dwd.node.ports import Ports
        from dwd.runtime.observability import logs
        from dwd.runtime.portable import exists

    settings = load(config, os.environ)
    logs.configure(level=logs.Level.WARNING)
    if exists(data := paths_of(settings).data):
        become_owner(data)
    context = load_context(settings, Ports(), lambda _: None)
    try:
        report, former = asyncio.run(take_replicas_back(context, directory))
    finally:
        context.claim.release()
    until_ms = max(entry.unix_ms for entry in report.last_entries)
    if as_json:
        print_line(json.dumps({"kept_until_unix_ms": until_ms, "set_aside": str(former)}))
        return
    print_line(f"took back the replicas in {directory}")
    print_line(f"  kept       the changes that this node had until {format_instant(until_ms)}")
    print_line(f"  set aside  all changes since, in {former}; the other node follows when this one starts")
    print_line("  check      objects that were deleted, overwritten or moved between disks since then may be listed")
    print_line("             but unreadable; `dwctl cluster verify` finds them")
