"""Keeps a copy of a node out, also while the machine that serves as that node is briefly down.

A supervisor keeps restarting a daemon that was refused as a twin. It would take the node over, with outdated data, as
soon as the serving daemon restarts. A daemon that finds its node running at another address therefore writes
this file, and refuses to start while the file exists:

    identity_dir/superseded   the node id and the other daemon's address, separated by a space
"""

from dwd.base.errors import Conflict
from dwd.base.ids import NodeId, hex_id
from dwd.net.discovery.duplicate_check import RUNS_ELSEWHERE
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files


def record_superseded(files: Files, paths: Paths, node: NodeId, address: str) -> None:
    """Durably records that the node runs at `address`. Raises StorageFailed."""
    files.write_durably(paths.superseded_marker, f"{hex_id(node)} {address}\n".encode())


def require_not_superseded(files: Files, paths: Paths, node: NodeId) -> None:
    """Raises Conflict if this node was found running on another machine. Ignores another node's record."""
    if not files.exists(paths.superseded_marker):
        return
    recorded, _, address = files.read(paths.superseded_marker).decode(errors="replace").strip().partition(" ")
    if recorded == hex_id(node):
        raise Conflict(
            RUNS_ELSEWHERE,
            f"node {recorded} is already running at {address}, or last ran there; this machine has an outdated copy",
            hint=(
                "switch this machine off, or run `dwd join` with empty directories to add it as a new node. "
                f"If the other machine is gone for good, delete {paths.superseded_marker} and start again"
            ),
        )
