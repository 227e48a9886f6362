"""Reads the log positions and database pages of unreplicated Raft groups, so that they can be copied to devices.

A snapshot is read directly from the database file, so it needs no space in data_dir. The database is first
checkpointed, and a read transaction is opened. While that transaction lasts, SQLite writes only to the WAL and leaves
the file unchanged.

Hazard: closing any descriptor of a file drops the locks that SQLite holds on it. A descriptor therefore stays open
until its database is removed or the node stops.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path

import apsw

from dwd.base.errors import Busy, Corrupt, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, DeviceId, GroupId, NodeId, ReplicaId
from dwd.base.limits import ballast_bytes
from dwd.meta.core.control.shard_map import Resharding
from dwd.meta.core.versions import KNOWN
from dwd.meta.store import database
from dwd.meta.store.databases import get_group_directory
from dwd.meta.store.generations import Generations
from dwd.node.metadata_copy.node_files import NodeFiles
from dwd.raft.core.types import MemberRole, SnapshotMeta
from dwd.raft.host.host import Host
from dwd.raft.log.store import RaftLog
from dwd.raft.ports import StateMachine
from dwd.raft.status import GroupStatus
from dwd.runtime.files import File, Files

REPLICATING_NODES_MIN = 3
Positions = dict[tuple[GroupId, ReplicaId], int]
"""A log index for each replica."""


@frozen
class Cut:
    """The node's metadata state at one instant. Each device's copy is updated until it matches this state.

    `Manifest` documents the fields that the two classes share.
    """

    monotonic: float
    unix_ms: int
    control_position: tuple[int, int]
    nodes: tuple[NodeId, ...]
    devices: tuple[DeviceId, ...]
    superseded: bool
    node_files: NodeFiles
    groups: Mapping[GroupId, GroupStatus]
    reshardings: tuple[Resharding, ...]

    @property
    def needs_journal(self) -> bool:
        """Whether no other machine has the changes, so that they must be in the copy before they are acknowledged."""
        return bool(self.groups) and len(self.nodes) == 1

    @property
    def change_key(self) -> object:
        """A value for detecting changes. If two captured states have the same value, there is nothing new to write."""
        positions = [(group, status.replica, status.applied) for group, status in self.groups.items()]
        return () if self.superseded else (positions, self.nodes, self.devices, self.node_files)


@frozen
class PinnedDatabase:
    """A database file that does not change while it is pinned."""

    file: File
    size: int
    position: SnapshotMeta

    def read(self, offset: int, length: int) -> bytes:
        """Reads a range of the file with blocking I/O. Raises Corrupt or StorageFailed."""
        length = min(length, self.size - offset)
        pages = self.file.read_at(offset, length)
        if len(pages) != length:
            raise Corrupt("meta.database_damaged", "the database file is truncated")
        return pages


class CopySource:
    """Gives read access to this node's Raft groups for copying. Their databases are below `root`."""

    def __init__(self, *, host: Host, log: RaftLog, files: Files, root: Path, vfs: str, cluster: ClusterId) -> None:
        self.host, self.log = host, log
        self._files, self._root, self._vfs, self._cluster = files, root, vfs, cluster
        self.copied: set[GroupId] = set()
        """The groups that are being copied: those in the last `Cut`, and those in any manifest loaded since."""
        self._uncopied: set[GroupId] = set()
        self._replay_ends = {group: host.status(group).last for group in host.groups()}
        self._descriptors: dict[Path, File] = {}
        self._pinning = asyncio.Lock()  # one snapshot's read transaction would block the checkpoint of the next

    def find_unreplicated(self, nodes: int) -> dict[GroupId, GroupStatus]:
        """Returns the groups that need a copy, because their only voter with data is on this node.

        A failed group is included if it was already being copied, or if the cluster has too few `nodes` to replicate
        it.
        """
        groups = {}
        for status in map(self.host.status, self.host.groups()):
            was_copied = status.group in self.copied
            if (nodes < REPLICATING_NODES_MIN or was_copied) if status.failed else _is_only_voter(status):
                groups[status.group] = status
        self.copied = set(groups)
        self._uncopied = set(self.host.groups()) - self.copied
        return groups

    def list_log_ends(self) -> Positions:
        """Returns the last submitted entry of each group, except those that were found to need no copy."""
        ends = ((group, self.log.find_end(group)) for group in self.host.groups() if group not in self._uncopied)
        return {(group, end[0]): end[1] for group, end in ends if end is not None}

    def existed_at_start(self, group: GroupId) -> bool:
        return group in self._replay_ends

    def has_replayed(self, groups: Mapping[GroupId, GroupStatus]) -> bool:
        """Returns whether the groups have finished replaying their logs after startup.

        Until then, the metadata copy on the devices may be newer than their databases.
        """
        return all(
            status.failed or status.applied >= min(status.last, self._replay_ends.get(group, 0))
            for group, status in groups.items()
        )

    @asynccontextmanager
    async def pin(self, group: GroupId) -> AsyncIterator[PinnedDatabase]:
        """Keeps the group's database file from changing. Raises Busy, NotFound, Unavailable, Corrupt, StorageFailed."""
        async with self._pinning:
            connection, pinned = await self.host.examine(group, partial(self._begin_read, group))
            try:
                await asyncio.to_thread(self._check_integrity, connection, group)
                yield pinned
            finally:
                with suppress(apsw.Error):
                    await asyncio.to_thread(connection.close)

    async def has_wal_space(self) -> bool:
        """Returns whether the metadata disk has enough space to pin a database for long. Raises StorageFailed.

        The WAL of a pinned database cannot be emptied. It would take the last space, and then block deletes.
        """
        free, total = await asyncio.to_thread(self._files.free_bytes, self._root)
        return free >= ballast_bytes(total) // 2

    def measure(self, group: GroupId) -> int:
        """Returns the total file size of the group's database and WAL, with blocking I/O. Raises DwError or OSError."""
        return sum(path.stat().st_size for path in self._find_database(group).parent.iterdir())

    def release_removed(self) -> None:
        """Closes the descriptors of deleted databases, so that the file system can reclaim their space.

        Uses blocking I/O. Raises StorageFailed.
        """
        for path in list(self._descriptors):
            if not self._files.exists(path):
                self._descriptors.pop(path).close()

    def close(self) -> None:
        while self._descriptors:
            self._descriptors.popitem()[1].close()

    def _begin_read(self, group: GroupId, machine: StateMachine) -> tuple[apsw.Connection, PinnedDatabase]:
        """Checkpoints the group's database and opens a read transaction, which keeps the file from changing.

        Runs on the group's work queue, so nothing is written between the checkpoint and the read.
        """
        path = self._find_database(group)
        if path not in self._descriptors:
            self._descriptors[path] = self._files.open(path, writable=False)
        machine.checkpoint()
        with database.translate_db_errors("starting a snapshot"):
            connection = database.connect_reader(path, vfs=self._vfs)
            database.read_position(connection)  # opens the WAL
            frames, moved = connection.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_PASSIVE)
            if frames != moved:
                connection.close()
                raise Busy("raft.checkpoint_held_up", "a long-running read is blocking the checkpoint", group=group)
            connection.execute("BEGIN")
            position, size = database.read_position(connection), database.size(connection)
        return connection, PinnedDatabase(file=self._descriptors[path], size=size, position=position)

    def _check_integrity(self, connection: apsw.Connection, group: GroupId) -> None:
        """Checks the database, so that a file corrupted by a failing disk does not replace a good snapshot."""
        with database.translate_db_errors("checking the database"):
            database.validate_database(connection, cluster=self._cluster, group=group, versions=KNOWN)

    def _find_database(self, group: GroupId) -> Path:
        path = Generations(get_group_directory(self._root, group), self._files).live()
        if path is None:
            raise Unavailable("meta.not_here", f"group {group} is not on this node", group=group)
        return path


def _is_only_voter(status: GroupStatus) -> bool:
    """Returns whether this replica is the group's only voter.

    Learners do not count as replication, because the group goes on without a learner that is slow or down.
    """
    return [peer.replica for peer in status.configuration.members if peer.role is MemberRole.VOTER] == [status.replica]
