"""Gives another process (a guest) read access to a node's metadata databases while the daemon writes to them.

Each Raft group has one database. When the daemon replaces a group's database file, the new file gets a higher
generation number.

Invariants:
* a guest opens databases read-only, so it never makes a checkpoint or removes a write-ahead log;
* once the daemon has reported a group's generation number, no older generation is opened or kept open.
"""

from collections.abc import Mapping
from pathlib import Path

from dwd.base.errors import Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.meta.core.control.state import Part
from dwd.meta.core.versions import OLDEST
from dwd.meta.store.databases import READERS_MAX, OnChanged, get_group_directory
from dwd.meta.store.generations import Generations
from dwd.meta.store.machine import Live
from dwd.meta.store.meter import Meter
from dwd.meta.store.reader import THREADS, Readers
from dwd.runtime.files import Files
from dwd.runtime.threads import start_thread_pool


class GuestDatabases:
    """Opens the daemon's databases read-only, as a `dwd.meta.store.databases.Readable`. Use it on one event loop."""

    def __init__(self, root: Path, files: Files) -> None:
        self._root, self._files = root, files
        self._threads = start_thread_pool(THREADS, "meta-read")
        self.meter = Meter()
        self._numbers: dict[GroupId, int] = {}
        self._readers: dict[GroupId, Readers] = {}
        self._watchers: list[OnChanged] = []
        self.sound: dict[GroupId, int] = {}
        """The active version of each group that has a working replica here."""

    def update_generation(self, group: GroupId, number: int) -> None:
        """Records the number of the group's current database file, and closes the readers of an older file.

        The numbers come from `Databases.generation_number`, and may arrive out of order.
        """
        if number > self._numbers.get(group, 0):
            self._numbers[group] = number
            self._close_readers(group)

    def update_replicas(self, groups: Mapping[GroupId, tuple[int, int]]) -> None:
        """Replaces the set of working replicas.

        `groups` maps each group to its generation number and its current schema version.
        """
        self.sound = {group: version for group, (_, version) in groups.items()}
        for group in self._numbers.keys() - groups.keys():
            del self._numbers[group]
            self._close_readers(group)
        for group, (number, _) in groups.items():
            self.update_generation(group, number)

    def notify_watchers(self, parts: frozenset[Part]) -> None:
        """Tells the watchers that the daemon has changed these parts of the control Raft group's state."""
        for callback in self._watchers:
            callback(parts)

    def on_changed(self, callback: OnChanged) -> None:
        """Registers a callback for changes to the control group."""
        self._watchers.append(callback)

    def version(self, group: GroupId) -> int:
        return self.sound.get(group, OLDEST)

    def known_to(self, group: GroupId) -> int:
        """Returns the highest version that every member of the group is known to support."""
        return max(self.version(group), self.version(CONTROL_GROUP))

    def stopped_unix_ms(self) -> int:
        """Returns 0, because a guest does not know when the daemon last stopped."""
        return 0

    def readers(self, group: GroupId) -> Readers:
        if (cached := self._readers.get(group)) is not None:
            return cached
        path = (
            Generations(get_group_directory(self._root, group), self._files).live() if group in self._numbers else None
        )
        if path is None:
            raise Unavailable("meta.not_here", f"group {group} is not on this node", group=group)
        if len(self._readers) >= READERS_MAX:
            self._close_readers(next(iter(self._readers)))
        live = Live(path=path, number=self._numbers[group], guest=True)
        readers = self._readers[group] = Readers(group, lambda: live, self._threads, vfs="", meter=self.meter)
        return readers

    def _close_readers(self, group: GroupId) -> None:
        if (readers := self._readers.pop(group, None)) is not None:
            readers.close()
