"""All of a node's metadata databases: opened for the host, found by readers, discarded when a replica is given up."""

from __future__ import annotations

import asyncio
import re
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Protocol

from dwd.base.errors import Unavailable
from dwd.base.ids import CONTROL_GROUP, ClusterId, GroupId, hex_id
from dwd.meta.core.control.shard_map import Resharding
from dwd.meta.core.control.state import Part
from dwd.meta.core.versions import KNOWN, OLDEST, Versions
from dwd.meta.store import children
from dwd.meta.store.generations import Generations
from dwd.meta.store.machine import SqliteMachine
from dwd.meta.store.meter import Meter
from dwd.meta.store.mirrors import Mirrors
from dwd.meta.store.reader import THREADS, Readers
from dwd.raft.core.types import SnapshotMeta
from dwd.raft.ports import StateMachine
from dwd.runtime.files import Files
from dwd.runtime.threads import started_pool

READERS_MAX = 64
"""The most groups with open read connections. Beyond it the oldest close, and reopen on their next read."""

_FOLDER = re.compile(r"group-([0-9a-f]{16})")

OnChanged = Callable[[frozenset[Part]], None]


class Readable(Protocol):
    """The part of `Databases` that readers need. Another process has it as `dwd.meta.store.guest`."""

    def version(self, group: GroupId) -> int: ...

    def known_to(self, group: GroupId) -> int: ...

    def readers(self, group: GroupId) -> Readers: ...

    def on_changed(self, callback: OnChanged) -> None: ...

    def stopped_unix_ms(self) -> int: ...


class Databases:
    """`open` and `discard` are called by the host on worker threads; the rest on the event loop."""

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
        self._lock = threading.Lock()
        self._machines: dict[GroupId, SqliteMachine] = {}
        self._readers: dict[GroupId, tuple[SqliteMachine, Readers]] = {}
        self._started_unix_ms = started_unix_ms
        self._just_made: set[GroupId] = set()
        self._threads = started_pool(THREADS, "meta-read")
        self._watchers: list[OnChanged] = []
        self._loop: asyncio.AbstractEventLoop | None = None

    def open(self, group: GroupId) -> StateMachine:
        """For `Host(machines=...)`. Raises Corrupt: the host has it discarded and seeds the group again."""
        machine = SqliteMachine(
            folder_of(self._root, group),
            cluster=self._cluster,
            group=group,
            files=self._files,
            vfs=self._vfs,
            on_changed=self._changed,
            on_rest=partial(self._rested, group),
            versions=self._versions,
            meter=self.meter,
            just_made=group in self._just_made,
            started_unix_ms=0 if group in self._just_made or group in self._machines else self._started_unix_ms,
        )
        with self._lock:
            self._just_made.discard(group)
            if (closed := self._machines.get(group)) is not None:
                machine.stopped_unix_ms = closed.stopped_unix_ms
            self._machines[group] = machine
        self._changed(frozenset(Part))
        return machine

    def stopped_unix_ms(self) -> int:
        """Returns the time of the newest applied entry from before this process, or 0."""
        with self._lock:
            return max((one.stopped_unix_ms for one in self._machines.values()), default=0)

    def discard(self, group: GroupId) -> None:
        """For `Host(discard_machine=...)`: remove all that is stored of it."""
        with self._lock:
            self._machines.pop(group, None)
        Generations(folder_of(self._root, group), self._files).discard()

    def stored(self) -> set[GroupId]:
        """Returns the groups that have files here, whether or not the host knows them. It blocks."""
        return stored_groups(self._files, self._root)

    def make_child(self, copies: Sequence[Path], resharding: Resharding, child: GroupId) -> SnapshotMeta:
        """For `Host.found`: makes the child's database of copies of its parents, durably. They are used up."""
        first = children.make_child(copies, resharding, child, vfs=self._vfs, versions=self._versions)
        generations = Generations(folder_of(self._root, child), self._files)
        path = generations.prepare()
        self._files.rename(copies[0], path)
        generations.make_live(path)
        for copy in copies[1:]:
            self._files.remove(copy)
        with self._lock:
            self._just_made.add(child)
        return first

    def copy(self, group: GroupId, target: Path) -> None:
        """Writes a copy of the group's database. It blocks. Raises Unavailable, NoSpace, StorageFailed, Corrupt."""
        self._machine(group).copy_snapshot(target)

    def mirrors(self, group: GroupId) -> Mirrors:
        """Call it on the group's work queue (`Host.examine`). Raises Unavailable if the group is not on this node."""
        return self._machine(group).mirrors

    def version(self, group: GroupId) -> int:
        """The active version as far as it is known here: no group is below the oldest."""
        machine = self._machines.get(group)
        return OLDEST if machine is None else machine.version()

    def live_number(self, group: GroupId) -> int:
        """Returns a number that rises whenever another file becomes the group's database, or 0. On any thread."""
        machine = self._machines.get(group)
        return 0 if machine is None else machine.live.number

    def known_to(self, group: GroupId) -> int:
        """Up to which version every member of the group knows its commands. The group itself may not be here, or its
        copy far behind: a version of the control group, which every node has, is known to all nodes just as well.
        """
        return max(self.version(group), self.version(CONTROL_GROUP))

    def readers(self, group: GroupId) -> Readers:
        """Raises Unavailable when the group is not on this node."""
        machine = self._machine(group)
        known = self._readers.get(group)
        if known is not None and known[0] is machine:
            return known[1]
        if known is not None:
            known[1].close()
        readers = Readers(group, lambda: machine.live, self._threads, vfs=self._vfs, meter=self.meter)
        self._readers[group] = (machine, readers)
        self._loop = asyncio.get_running_loop()
        while len(self._readers) > READERS_MAX:
            self._close_readers(next(iter(self._readers)))
        return readers

    def on_changed(self, callback: OnChanged) -> None:
        """Call `callback`, on whichever thread applied, after control changed."""
        self._watchers.append(callback)

    def close(self) -> None:
        """After the host has stopped."""
        self._threads.shutdown(wait=True)
        for _, readers in self._readers.values():
            readers.close()
        self._readers.clear()
        self._loop = None

    def _machine(self, group: GroupId) -> SqliteMachine:
        with self._lock:
            machine = self._machines.get(group)
        if machine is None:
            raise Unavailable("meta.not_here", f"group {group} is not on this node", group=group)
        return machine

    def _rested(self, group: GroupId) -> None:
        """On the group's thread: its machine closed its files, the readers should theirs."""
        loop = self._loop
        if loop is not None:
            with suppress(RuntimeError):  # the loop ended meanwhile: `close` was called
                loop.call_soon_threadsafe(self._close_readers, group)

    def _close_readers(self, group: GroupId) -> None:
        known = self._readers.pop(group, None)
        if known is not None:
            known[1].close()

    def _changed(self, parts: frozenset[Part]) -> None:
        for callback in self._watchers:
            callback(parts)


def stored_groups(files: Files, root: Path) -> set[GroupId]:
    """Returns the groups that have files below `root`."""
    names = files.list(root) if files.exists(root) else []
    found = [match for name in names if (match := _FOLDER.fullmatch(name))]
    return {GroupId(int(match[1], 16)) for match in found if files.list(root / match[0])}


def folder_of(root: Path, group: GroupId) -> Path:
    """Returns where the generations of a group lie."""
    return root / f"group-{hex_id(group)}"
