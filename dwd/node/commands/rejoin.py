"""The command `dwd rejoin`."""

import asyncio
import json
import os
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING

from dwd.base.errors import Conflict
from dwd.node.commands.common import ConfigOption, JsonFlag, print_line
from dwd.node.commands.set_aside import format_config_option, print_summary
from dwd.runtime.importing import speed_up_imports

if TYPE_CHECKING:
    from dwd.node.context import NodeContext
    from dwd.node.later_changes.files import Summary


def rejoin(*, config: ConfigOption = None, as_json: JsonFlag = False) -> None:
    """Let a fenced node start again, after the cluster was recovered without it.

    Moves its Raft replicas to data_dir/set-aside, deletes nothing, and says how many later changes they have. Run it
    as root or as the daemon's user, with the daemon stopped. If it is interrupted, run it again.
    """
    with speed_up_imports():
        from dwd.node.config.load import load
        from dwd.node.context import load_context
        from dwd.node.data_dir.ownership import become_owner
        from dwd.node.data_dir.paths import paths_of
        from dwd.node.later_changes.files import MARK, Summary, read_summary
        from dwd.node.metadata_copy.fencing import discard_copies_if_fenced
        from dwd.node.ports import Ports
        from dwd.node.set_aside import set_replicas_aside
        from dwd.raft.quorum_loss.epochs import Epochs
        from dwd.runtime.observability import logs
        from dwd.runtime.portable import exists

    settings, ports = load(config, os.environ), Ports()
    logs.configure(level=logs.Level.WARNING)
    paths = paths_of(settings)
    if exists(paths.data):
        become_owner(paths.data)
    if not Epochs(ports.disk.files, paths.recovery, ports.clock).fenced_by:
        hint = "start it; if the cluster was recovered without it, it stops with the error node.fenced"
        raise Conflict("node.not_fenced", "this node is not fenced, so its replicas stay in use", hint=hint)
    context = load_context(settings, ports, lambda _: None, although_fenced=True)
    try:
        directory = asyncio.run(set_replicas_aside(context))
        context.files.write_durably(directory / MARK, b"")
        discard_copies_if_fenced(context)
        asyncio.run(context.epochs.lift_fence())
        asyncio.run(_count_later_changes(context))
    finally:
        context.claim.release()
    summary = read_summary(context.files, directory) if context.files.exists(directory / MARK) else Summary()
    _print_outcome(directory, summary, config, as_json=as_json)


async def _count_later_changes(context: NodeContext) -> None:
    from dwd.node.data_dir.paths import load_peers
    from dwd.node.later_changes.peers import open_channels
    from dwd.node.later_changes.survey import survey_marked

    async with open_channels(context.identity.credential, load_peers(context.files, context.paths)) as channels:
        await survey_marked(context, channels)


def _print_outcome(directory: Path, summary: Summary | None, config: Path | None, *, as_json: bool) -> None:
    """`summary` is None if the later changes could not be counted."""
    if as_json:
        print_line(json.dumps({"set_aside": str(directory), "later_changes": asdict(summary) if summary else None}))
        return
    option = format_config_option(config)
    has_changes = summary is not None and bool(summary.total or summary.error or summary.warnings)
    print_line(f"moved this node's replicas to {directory}; its devices keep their fragments")
    if summary is None:
        print_line("warning: they may have later changes that the cluster lacks, which could not be counted yet")
        print_line("once this node and the others run, `dwctl status` and the alert MetadataSetAside report any")
    elif has_changes:
        have = "have" if summary.total else "may have"
        print_line(f"warning: they {have} later changes that the cluster lacks; do not delete them yet")
        print_summary(directory, summary)
    else:
        print_line("found nothing newer in their objects, buckets, users, keys, policies and settings")
    print_line("if a shard was not recovered, `dwctl cluster recover plan` takes it from there once this node runs")
    print_line(f"next: dwd run{option} (or start the service)")
    if has_changes:
        print_line(f"then: dwd set-aside list{option}")
