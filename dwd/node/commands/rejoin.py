"""The command `dwd rejoin`."""

from __future__ import annotations

import asyncio
import json
import os

from dwd.base.errors import Conflict
from dwd.base.escaping import quote_for_shell
from dwd.node.commands.common import ConfigOption, JsonFlag, print_line
from dwd.runtime.importing import speed_up_imports


def rejoin(*, config: ConfigOption = None, as_json: JsonFlag = False) -> None:
    """Let a fenced node start again, after the cluster was recovered without it.

    Moves its Raft replicas to data_dir/set-aside, and deletes nothing. Run it as root or as the daemon's user, with the
    daemon stopped. If it is interrupted, run it again.
    """
    with speed_up_imports():
        from dwd.node.config.load import load
        from dwd.node.context import load_context
        from dwd.node.data_dir.ownership import become_owner
        from dwd.node.data_dir.paths import paths_of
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
        discard_copies_if_fenced(context)
        asyncio.run(context.epochs.lift_fence())
    finally:
        context.claim.release()
    if as_json:
        print_line(json.dumps({"set_aside": str(directory)}))
        return
    print_line(f"moved this node's replicas to {directory}; its devices keep their fragments")
    print_line("if a shard was not recovered, `dwctl cluster recover plan` takes it from there once this node runs")
    print_line(f"next: dwd run{f' --config {quote_for_shell(config)}' if config else ''} (or start the service)")
