"""Sets aside the metadata copies on a node's devices if the cluster was recovered from quorum loss without this node.

Such a node is called fenced, and rejoins without its replicas. But a node without replicas refuses to start while one
of its devices has a metadata copy that could be restored. The copy is renamed, because it may be the last of a group.
"""

from functools import partial
from pathlib import Path

import structlog

from dwd.node.context import NodeContext
from dwd.node.metadata_copy.disk_calls import CALL_SECONDS
from dwd.node.metadata_copy.manifest import DIRECTORY, read_manifest
from dwd.node.metadata_copy.search import ask_devices

_log = structlog.get_logger("dwd.node")


def discard_copies_if_fenced(context: NodeContext) -> None:
    """Takes this node's metadata copies out of use if the cluster was recovered without this node. Deletes nothing.

    This call blocks. Call it only after the copy worker has stopped.
    """
    if context.epochs.fenced_by:
        set_copies_aside(context)


def set_copies_aside(context: NodeContext) -> None:
    """Renames this node's metadata copies, with blocking I/O. The copy worker must not be running."""
    _, faults = ask_devices(context.device_paths, partial(_set_copy_aside, context), CALL_SECONDS)
    for fault in faults:
        _log.warning("cannot set the metadata copy aside", error=fault, hint="check the device")


def _set_copy_aside(context: NodeContext, device: Path) -> None:
    manifest = read_manifest(context.files, device)
    if manifest is not None and manifest.node == context.identity.node_id and not manifest.superseded:
        target = device / f"{DIRECTORY}-set-aside-{context.clock.unix_ms()}"
        context.files.rename(device / DIRECTORY, target)
        context.files.sync_directory(device)
        _log.info("metadata copy set aside", path=str(target))
