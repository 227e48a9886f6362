"""Manages a node's metadata databases, one SQLite database for each Raft group.

It opens them for the Raft host (`Host`), provides read connections, and deletes the databases of removed replicas.

A group's active version is the version of the schema and commands that its replicas use. The control group is the Raft
group for cluster-wide state.
"""

import asyncio
import math
import re
import threading
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path
from typing import Protocol

import apsw

from dwd.base.errors import InvariantViolation, Unavailable
from dwd.base.ids import CONTROL_GROUP, ClusterId, GroupId, LogIndex, Stamp, Term, group_kind, hex_id
from dwd.base.units import MIB
from dwd.meta.core import versioning
from dwd.meta.core.control.shard_map import Resharding
from dwd.meta.core.control.state import Part
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.resharding import merge, split
from dwd.meta.core.shard.resharding.bounds import Bounds
from dwd.meta.core.tx import At
from dwd.meta.core.versions import KNOWN, OLDEST, Versions
from dwd.meta.store import database
from dwd.meta.store.database import SqliteTx, translate_db_errors
from dwd.meta.store.delegating_machine import ChooseProcess, DelegatingMachine
from dwd.meta.store.generations import Generations
from dwd.meta.store.machine import SqliteMachine
from dwd.meta.store.meter import Meter
from dwd.meta.store.mirrors import Mirrors
from dwd.meta.store.reader import THREADS, Readers
from dwd.meta.store.state_hash import StateHasher
from dwd.meta.store.vacuum import VacuumResult, vacuum
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.types import SnapshotMeta
from dwd.raft.ports import StateMachine
from dwd.runtime.files import Files
from dwd.runtime.threads import start_thread_pool

READERS_MAX = 64
"""The most groups with open read connections.

Above this limit, the group whose connections were opened first has them closed. They reopen on its next read.
"""

_FOLDER = re.compile(r"group-([0-9a-f]{16})")

OnChanged = Callable[[frozenset[Part]], None]
_FIRST_TERM = Term(1)


class Readable(Protocol):
    """The part of `Databases` that readers need. `dwd.meta.store.guest` implements it for other processes."""

    def version(self, group: GroupId) -> int: ...

    def known_to(self, group: GroupId) -> int:
        """Returns the highest version that every member of the group is known to support."""
        ...

    def readers(self, group: GroupId) -> Readers: ...

    def on_changed(self, callback: OnChanged) -> None:
        """Registers a callback for changes to the control group."""
        ...

    def stopped_unix_ms(self) -> int:
        """Estimates when the daemon last stopped: the time of the newest applied entry from before its start, or 0."""
        ...


class Databases:
    """A node's databases. The host calls `open` and `discard` on worker threads; other calls run on the event loop."""

    def __init__(
        self,
        root: Path,
        *,
        cluster: ClusterId,
        files: Files,
        vfs: str = "",
        versions: Versions = KNOWN,
        started_unix_ms: int = 0,
    ) -> None:
        self._root = root
        self._cluster = cluster
        self._files = files
        self._vfs = vfs
        self._versions = versions
        self.meter = Meter()
        self.choose_process: ChooseProcess | None = None
        """Picks the helper process that applies a shard's log. None means no helpers. Set it before any group opens."""
        self._wal_bytes_max = math.inf
        self._lock = threading.Lock()
        self._machines: dict[GroupId, SqliteMachine] = {}
        self._readers: dict[GroupId, tuple[SqliteMachine, Readers]] = {}
        self._started_unix_ms = started_unix_ms
        self._just_made: set[GroupId] = set()
        self._threads = start_thread_pool(THREADS, "meta-read")
        self._watchers: list[OnChanged] = []
        self._loop: asyncio.AbstractEventLoop | None = None

    def open(self, group: GroupId) -> StateMachine:
        """Opens the group's state machine for `Host`.

        If this raises Corrupt, the host discards the replica and rebuilds it from the other replicas.
        """
        choose_process = self.choose_process if group_kind(group) == "shard" else None
        machine = (DelegatingMachine if choose_process else SqliteMachine)(
            get_group_directory(self._root, group),
            cluster=self._cluster,
            group=group,
            files=self._files,
            vfs=self._vfs,
            on_changed=self._notify_watchers,
            on_rest=partial(self._schedule_reader_close, group),
            versions=self._versions,
            wal_bytes_max=lambda: self._wal_bytes_max,
            meter=self.meter,
            just_made=group in self._just_made,
            started_unix_ms=0 if group in self._just_made or group in self._machines else self._started_unix_ms,
        )
        if choose_process and isinstance(machine, DelegatingMachine):
            machine.choose_process = choose_process
        with self._lock:
            self._just_made.discard(group)
            if (closed := self._machines.get(group)) is not None:
                machine.stopped_unix_ms = closed.stopped_unix_ms
            self._machines[group] = machine
        self._notify_watchers(frozenset(Part))
        return machine

    def stopped_unix_ms(self) -> int:
        """Estimates when the daemon last stopped: the time of the newest applied entry from before its start, or 0."""
        with self._lock:
            return max((machine.stopped_unix_ms for machine in self._machines.values()), default=0)

    def discard(self, group: GroupId) -> None:
        """Deletes all files of the group. `Host` calls this as `discard_machine`."""
        with self._lock:
            self._machines.pop(group, None)
        Generations(get_group_directory(self._root, group), self._files).discard()

    def stored(self) -> set[GroupId]:
        """Lists the groups that have files on this node, even if the Raft host does not know them. Blocks on I/O."""
        return list_stored_groups(self._files, self._root)

    def make_child(self, copies: Sequence[Path], resharding: Resharding, child: GroupId) -> SnapshotMeta:
        """Durably creates the database of a shard that results from a split or merge, and returns its log position.

        `copies` are copies of the parent shards' databases, and are moved or deleted. `Host.found` then starts the
        group.
        """
        position = make_child(copies, resharding, child, vfs=self._vfs, versions=self._versions)
        generations = Generations(get_group_directory(self._root, child), self._files)
        path = generations.create_next()
        self._files.rename(copies[0], path)
        generations.make_live(path)
        for copy in copies[1:]:
            self._files.remove(copy)
        with self._lock:
            self._just_made.add(child)
        return position

    def copy(self, group: GroupId, target: Path) -> None:
        """Writes a copy of the group's database. It blocks. Raises Unavailable, NoSpace, StorageFailed, Corrupt."""
        self._machine(group).copy_snapshot(target)

    def limit_wal_size(self, free_bytes: int) -> None:
        """Limits the WALs of the open databases to a quarter of the disk's free space."""
        self._wal_bytes_max = max(MIB, free_bytes // 4 // min(len(self._machines) or 1, READERS_MAX))

    def vacuum(self, group: GroupId, *, urgent: bool, spare_bytes: int) -> VacuumResult:
        """Runs one vacuum step. Call it on the group's work queue (`Host.examine`)."""
        if isinstance(machine := self._machine(group), DelegatingMachine):
            return machine.vacuum(urgent=urgent, spare_bytes=spare_bytes)
        return vacuum(machine, urgent=urgent, spare_bytes=spare_bytes, vfs=self._vfs)

    def mirrors(self, group: GroupId) -> Mirrors:
        """Returns the object that copies the group's database for a split or merge.

        Call this on the group's work queue (`Host.examine`). Raises Unavailable if the group is not on this node.
        """
        return self._machine(group).mirrors

    def version(self, group: GroupId) -> int:
        """Returns the local replica's active version, or OLDEST if there is no replica here."""
        machine = self._machines.get(group)
        return OLDEST if machine is None else machine.version()

    def generation_number(self, group: GroupId) -> int:
        """Returns a number that rises whenever the group's database file is replaced.

        Returns 0 if the group is not on this node. Thread-safe.
        """
        machine = self._machines.get(group)
        return 0 if machine is None else machine.live.number

    def known_to(self, group: GroupId) -> int:
        """Returns the highest version that every member of the group is known to support.

        The local replica may be absent or far behind. The control group's version also counts, because every node
        supports it.
        """
        return max(self.version(group), self.version(CONTROL_GROUP))

    def readers(self, group: GroupId) -> Readers:
        """Returns the group's read connections. Raises Unavailable if the group is not on this node."""
        machine = self._machine(group)
        cached = self._readers.get(group)
        if cached is not None and cached[0] is machine:
            return cached[1]
        if cached is not None:
            cached[1].close()
        readers = Readers(group, lambda: machine.live, self._threads, vfs=self._vfs, meter=self.meter)
        self._readers[group] = (machine, readers)
        self._loop = asyncio.get_running_loop()
        while len(self._readers) > READERS_MAX:
            self._close_readers(next(iter(self._readers)))
        return readers

    def on_changed(self, callback: OnChanged) -> None:
        """Registers a callback for control group changes. It runs on the thread that applied them."""
        self._watchers.append(callback)

    def close(self) -> None:
        """Closes the readers. Call it after the host has stopped."""
        self._threads.shutdown(wait=True)
        for _, readers in self._readers.values():
            readers.close()
        self._readers.clear()
        self._loop = None

    def _machine(self, group: GroupId) -> SqliteMachine:
        machine = self._machines.get(group)
        if machine is None:
            raise Unavailable("meta.not_here", f"group {group} is not on this node", group=group)
        return machine

    def _schedule_reader_close(self, group: GroupId) -> None:
        """Schedules closing the readers, after the state machine has closed its files. Runs on the group's thread."""
        loop = self._loop
        if loop is not None:
            with suppress(RuntimeError):  # the loop ended meanwhile: `close` was called
                loop.call_soon_threadsafe(self._close_readers, group)

    def _close_readers(self, group: GroupId) -> None:
        cached = self._readers.pop(group, None)
        if cached is not None:
            cached[1].close()

    def _notify_watchers(self, parts: frozenset[Part]) -> None:
        for callback in self._watchers:
            callback(parts)


def list_stored_groups(files: Files, root: Path) -> set[GroupId]:
    """Returns the groups that have files below `root`."""
    names = files.list(root) if files.exists(root) else []
    matches = [match for name in names if (match := _FOLDER.fullmatch(name))]
    return {GroupId(int(match[1], 16)) for match in matches if files.list(root / match[0])}


def get_group_directory(root: Path, group: GroupId) -> Path:
    """Returns the directory that holds the group's database files."""
    return root / f"group-{hex_id(group)}"


def make_child(
    copies: Sequence[Path], resharding: Resharding, child: GroupId, *, vfs: str, versions: Versions
) -> SnapshotMeta:
    """Builds the database of a child shard after a split or merge, and returns its log position.

    `copies` are copies of the closed parent shards' databases. The first is converted in place. The child starts after
    the last entry that changed a parent, so each key's log indexes and timestamps keep increasing. Raises NoSpace,
    Corrupt or StorageFailed.

    Invariant: the child depends only on the parents' rows, not on how far a replica's log has advanced since. Every
    replica therefore builds the same database.
    """
    with translate_db_errors("creating a new shard"), ExitStack() as stack:
        parents = [stack.enter_context(closing(database.connect(path, vfs=vfs))) for path in copies]
        ends = [_read_closing_position(parent, resharding) for parent in parents]
        first = SnapshotMeta(
            index=LogIndex(max(end.index for end in ends) + 1),
            term=_FIRST_TERM,
            stamp=Stamp(max(end.stamp for end in ends) + 1),
            configuration=ends[0].configuration,
        )
        if len(parents) == 1:
            _split(parents[0], resharding, child, first)
        else:
            _align_versions(parents, versions, At(index=first.index, stamp=first.stamp))
            first = _merge(parents[0], parents[1], copies[1], resharding, first)
        parents[0].wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_TRUNCATE)
    return first


def _read_closing_position(parent: apsw.Connection, resharding: Resharding) -> SnapshotMeta:
    row = SqliteTx(parent).row(
        "SELECT log_index, stamp, configuration FROM closing WHERE resharding = ?", (resharding.id,)
    )
    if row is None:
        raise InvariantViolation(
            "a child shard is being created from a parent that is not closed for it", resharding=resharding.id
        )
    return SnapshotMeta(index=row[0], term=_FIRST_TERM, stamp=row[1], configuration=decode_configuration(row[2]))


def _split(copy: apsw.Connection, resharding: Resharding, child: GroupId, first: SnapshotMeta) -> None:
    """Turns a copy of the parent shard's database into one child of a split.

    The child inherits the parent's per-table sums of row hashes, which replicas compare. So no rows are hashed again.
    """
    is_left = child == resharding.id
    bounds = Bounds(resharding.start, resharding.cut) if is_left else Bounds(resharding.cut, resharding.end)
    hasher = StateHasher(copy, group=resharding.parents[0])
    hasher.load(database.read_position(copy), version=database.read_version(copy))
    with copy:
        split.become_child(SqliteTx(copy), bounds, resharding.cut)
        _assign_to_child(copy, child, first)
        hasher.set_group(child)
        hasher.store(first)


def _align_versions(parents: Sequence[apsw.Connection], versions: Versions, at: At) -> None:
    """Upgrades the parent shard with the lower active version to the version of the other parent.

    A version change may have reached only one parent before both were closed for the merge.
    """
    lower, higher = sorted(parents, key=database.read_version)
    with lower:
        for version in range(database.read_version(lower), database.read_version(higher)):
            versioning.apply(SqliteTx(lower), versions, version, SetVersion(version=version + 1), at)


def _merge(
    left: apsw.Connection, right: apsw.Connection, right_path: Path, resharding: Resharding, after: SnapshotMeta
) -> SnapshotMeta:
    at = At(index=after.index, stamp=after.stamp)
    with left, right:
        merge.prepare_parents(SqliteTx(left), SqliteTx(right), at)
    right.close()
    left.execute("ATTACH ? AS other", (str(right_path),))
    with left:
        index = merge.merge_right_parent(SqliteTx(left), Bounds(resharding.start, resharding.end), resharding.cut, at)
        first = SnapshotMeta(index=index, term=after.term, stamp=after.stamp, configuration=after.configuration)
        _assign_to_child(left, GroupId(resharding.id), first)
        left.execute("DELETE FROM main.state_hash")  # recomputed from the rows on the next open
    left.execute("DETACH other")
    return first


def _assign_to_child(copy: apsw.Connection, child: GroupId, first: SnapshotMeta) -> None:
    copy.execute("UPDATE main.position SET group_id = ?; DELETE FROM main.checkpoints", (child,))
    database.write_position(copy, first)
