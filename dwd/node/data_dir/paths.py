"""Locks the data directory and checks which node it belongs to, so that no other daemon or node can use it."""

import fcntl
import json
import os
from collections.abc import Mapping

from dwd.base.errors import Conflict, DwError, StorageFailed, VersionRefused
from dwd.base.ids import ClusterId, NodeId, hex_id, parse_hex_id
from dwd.base.releases import SERIES, require_not_later
from dwd.base.system_entries import SYSTEM_ENTRIES
from dwd.node.config.settings import Settings
from dwd.node.data_dir.data_marker import read_marker, write_marker
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files


def paths_of(settings: Settings) -> Paths:
    return Paths(identity=settings.node.identity_dir, data=settings.node.data_dir)


class DataClaim:
    """The lock on the data directory. `fresh` means that the directory was unused until this lock was taken."""

    def __init__(self, descriptor: int, *, fresh: bool) -> None:
        self._descriptor = descriptor
        self.fresh = fresh

    def release(self) -> None:
        os.close(self._descriptor)


def lock_data_dir(files: Files, paths: Paths, *, cluster: ClusterId, node: NodeId) -> DataClaim:
    """Locks the data directory and checks which node it belongs to. An empty directory is marked as this node's.

    Raises Conflict if another daemon holds the lock. Raises VersionRefused for data of another node or a later release
    series. Raises StorageFailed if the directory cannot be created, is not writable, or holds unknown files.
    """
    files.make_directory(paths.data)
    try:
        descriptor = os.open(paths.lock, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        hint = "dwd must be able to write to node.data_dir; check its owner, how it is mounted, and `dmesg`"
        raise StorageFailed("node.data_unusable", f"cannot open {paths.lock}: {error.strerror}", hint=hint) from error
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        os.close(descriptor)
        raise Conflict(
            "node.already_running",
            f"another dwd process is using {paths.data}",
            hint="stop the other daemon, or use a different node.data_dir for this one",
        ) from error
    try:
        fresh = not check_owner(files, paths, cluster=cluster, node=node)
        if fresh:
            write_marker(files, paths.data_marker, cluster=cluster, node=hex_id(node), version=SERIES[0].version)
    except BaseException:
        os.close(descriptor)
        raise
    return DataClaim(descriptor, fresh=fresh)


def check_owner(files: Files, paths: Paths, *, cluster: ClusterId, node: NodeId) -> bool:
    """Returns True if the data directory is marked as this node's, and False if it is unused. Changes nothing.

    Raises VersionRefused for data of another node or a later series, StorageFailed for unknown files, and Corrupt.
    """
    if not files.exists(paths.data_marker):
        unknown = sorted(set(files.list(paths.data)) - {paths.lock.name, "devices"} - SYSTEM_ENTRIES)
        if unknown:
            raise StorageFailed(
                "node.data_unknown",
                f"{paths.data} contains {', '.join(unknown[:5])} but no {paths.data_marker.name}",
                hint="point node.data_dir at an empty directory, or at this node's data",
            )
        return False
    marker = read_marker(files, paths.data_marker)
    if marker.cluster != cluster or marker.node != hex_id(node):
        raise VersionRefused(
            "node.wrong_data",
            (
                f"{paths.data} belongs to node {marker.node} of cluster {marker.cluster}, but the identity is node "
                f"{hex_id(node)} of cluster {cluster}"
            ),
            hint="point node.data_dir and node.identity_dir at the same node",
        )
    require_not_later(marker.version, f"the data in {paths.data}", series=marker.series)
    return True


def load_peers(files: Files, paths: Paths) -> dict[NodeId, str]:
    """Reads the cached peer addresses from peers.json. A missing or damaged file counts as empty."""
    if not files.exists(paths.peers):
        return {}
    try:
        document = json.loads(files.read(paths.peers))
        return {NodeId(parse_hex_id(node)): str(address) for node, address in document.items()}
    except ValueError, AttributeError, DwError:
        return {}


def count_peers(files: Files, paths: Paths) -> int:
    """Returns how many other nodes this node knew when it last ran, or 0 if that cannot be read."""
    try:
        return max(0, len(load_peers(files, paths)) - 1)
    except DwError:
        return 0


def save_peers(files: Files, paths: Paths, addresses: Mapping[NodeId, str]) -> None:
    files.make_directory(paths.identity)
    content = {hex_id(node): address for node, address in sorted(addresses.items())}
    files.write_durably(paths.peers, json.dumps(content, indent=2).encode() + b"\n")
