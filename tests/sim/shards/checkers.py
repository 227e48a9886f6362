"""What must hold across a shard and its children."""

from collections.abc import Hashable, Sequence
from typing import Any

from dwd.base.errors import DwError
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId
from dwd.meta.codec import decode_envelope
from dwd.meta.core.apply import Envelope, RegisterSession
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.proposer import EXPIRED
from dwd.raft.core.types import NO_REPLICA, Entry, EntryKind, SnapshotMeta
from dwd.raft.ports import LogWrite
from tests.sim.watching import Checker, Watch


class CommandChecker(Checker):
    """Sees each command once, when the first replica has applied it."""

    def __init__(self, watch: Watch) -> None:
        super().__init__(watch)
        self._reached: dict[GroupId, int] = {}

    def applied(self, node: NodeId, group: GroupId, entries: Sequence[Entry], results: Sequence[Any]) -> None:
        del node
        for entry, result in zip(entries, results, strict=True):
            if entry.index > self._reached.get(group, 0):
                self._reached[group] = entry.index
                if entry.kind is EntryKind.COMMAND:
                    self.command(group, entry.index, decode_envelope(entry.payload), result)

    def command(self, group: GroupId, index: LogIndex, envelope: Envelope, result: Any) -> None: ...


class OnceInAllShards(CommandChecker):
    """A command takes effect once, whichever shards it is sent to, and under whichever session.

    No run is long enough for a session to expire, so a shard that does not know one has lost it.
    """

    name = "exactly once"

    def __init__(self, watch: Watch) -> None:
        super().__init__(watch)
        self._effects: dict[Hashable, tuple[GroupId, LogIndex]] = {}
        self.inherited = 0
        """Commands that a child has answered from its parent's memory."""

    def command(self, group: GroupId, index: LogIndex, envelope: Envelope, result: Any) -> None:
        command = envelope.command
        if isinstance(result, DwError) and result.code == EXPIRED:
            self.report(f"group {group} does not know session {envelope.session:x} at {index}")
        if not isinstance(result, Receipt) or isinstance(command, RegisterSession):
            return
        name = command.etag if isinstance(command, PutObject) else (envelope.session, envelope.sequence)
        first = self._effects.setdefault(name, (group, result.index))
        if first[1] != result.index:
            self.report(f"{type(command).__name__} {name} took effect at {first} and at {group, result.index}")
        self.inherited += first[0] != group

    def group_of(self, value: str) -> GroupId:
        """Returns the shard in which the value was put, or 0."""
        return self._effects.get(value, (GroupId(0), 0))[0]


class Births(Checker):
    """All first voters of a child begin with the same rows, and each of them does so once."""

    name = "births"

    def __init__(self, watch: Watch) -> None:
        super().__init__(watch)
        self._made: dict[GroupId, tuple[SnapshotMeta, str]] = {}
        self._founders: dict[GroupId, set[ReplicaId]] = {}

    def made(self, node: NodeId, child: GroupId, first: SnapshotMeta, rows: str) -> None:
        if self._made.setdefault(child, (first, rows)) != (first, rows):
            self.report(f"node {node} makes another shard {child} than the others did")

    def recovered(self, group: GroupId, replica: ReplicaId, log: Any) -> None:
        del log
        self._founders.setdefault(group, set()).add(replica)

    def written(self, write: LogWrite) -> None:
        first, hard = write.reset, write.hard_state
        if write.group not in self._made or first != self._made[write.group][0] or hard is None:
            return
        founders = self._founders.setdefault(write.group, set())
        if (hard.term, hard.vote) == (first.term, NO_REPLICA) and write.replica in founders:
            self.report(f"replica {write.replica:x} of shard {write.group} is founded again, and forgets its votes")
        founders.add(write.replica)

    def published(self, child: GroupId) -> None:
        voters = {one.replica for one in self._made[child][0].configuration.members} if child in self._made else set()
        founders = voters & self._founders.get(child, set())
        if 2 * len(founders) <= len(voters):
            self.report(f"the map names shard {child}, which {len(founders)} of its {len(voters)} voters have")
