"""Decides when and how far to compact a Raft group's log, never past what the state machine holds durably.

The log is compacted only after a complete database checkpoint, and the newest entries are kept for lagging followers.
Those entries are discarded early if the log that all groups of a node share exceeds its byte budget.

A follower that gets a snapshot needs all later entries, or it would need another snapshot as soon as it finished one.
They are kept from the start of the copy until that follower has caught up, even beyond the budget. They are given up
only if the disk runs short of space, or the follower stays silent for ABSENCE_SECONDS.

Once they were given up for lack of space, the next attempt may use nearly all that the disk can spare. The group's
status reports this until the follower has caught up. Writes are not slowed to make them fit: the group still has a
quorum, and the shared log also grows by the writes of groups that other nodes lead.
"""

from collections.abc import Callable

import structlog

from dwd.base.errors import Busy, NoSpace, NotFound
from dwd.base.ids import LogIndex, NodeId, ReplicaId
from dwd.raft.core.status import ProgressState
from dwd.raft.core.types import SnapshotMeta
from dwd.raft.host.copies import Copies
from dwd.raft.host.recovery import position_at
from dwd.raft.host.replica import Replica
from dwd.raft.options import HostOptions
from dwd.raft.ports import LogStore, RetainingLog
from dwd.raft.status import CompactionReport

_log = structlog.get_logger("dwd.raft")

RETRY_SECONDS = 5.0
"""The delay before retrying a checkpoint that failed because of a long read or a full disk.

It is also the time between two compactions that are held back for a follower.
"""
ABSENCE_SECONDS = 600.0
"""How long the log is kept for a follower that received a snapshot and fell silent. This is enough for a restart."""


class Compaction:
    """Compacts the logs of a host's groups, with at most one run per group at a time.

    `copies` holds the outgoing snapshots. `last_contact` returns the seconds since a node was last heard from.
    """

    def __init__(
        self,
        log: LogStore,
        options: HostOptions,
        *,
        copies: Copies,
        last_contact: Callable[[NodeId], float],
    ) -> None:
        self._log = log
        self._retaining_log = log if isinstance(log, RetainingLog) else None
        self._options = options
        self._copies = copies
        self._silence = last_contact
        self._running: set[int] = set()
        self._not_before: dict[int, float] = {}

    def is_due(self, replica: Replica, now: float, *, pinned: bool) -> bool:
        """Returns whether to compact the replica's log now.

        `pinned` means that the shared log exceeds its byte budget, and this group's entries keep old segments from
        being deleted.
        """
        group = replica.group
        self._release_receivers(replica)
        self._update_dropped_followers(replica)
        if replica.quarantined is not None or group in self._running or now < self._not_before.get(group, now):
            return False
        applied = replica.applier.applied
        first = replica.get_compacted_index()
        if pinned:
            return applied > first
        return (
            applied - first >= self._options.compaction_entries
            or self._log.bytes_held(group) >= self._options.compaction_bytes
        ) and self._choose_index(replica, applied, pinned=False) > first

    async def compact(self, replica: Replica, now: float, *, pinned: bool) -> None:
        group = replica.group
        self._running.add(group)
        try:
            try:
                durable = await replica.applier.run(replica.applier.machine.checkpoint)
                if durable is not None:
                    await self._compact_if_unneeded(replica, _cap_for_witness(replica, durable), now, pinned=pinned)
            except (NoSpace, Busy) as error:
                self._not_before[group] = now + RETRY_SECONDS
                _log.warning("log compaction deferred", **replica.names(), error=error.message, hint="check the disk")
                return
            if durable is None:
                self._not_before[group] = now + RETRY_SECONDS
                _log.warning(
                    "checkpoint blocked by a long-running read",
                    **replica.names(),
                    hint="close any program that has this database open",
                )
        finally:
            self._running.discard(group)

    async def compact_now(self, replica: Replica) -> CompactionReport:
        """Compacts up to the durable state, keeping what responsive followers and outgoing snapshots need.

        A follower does not know its peers' progress, so it keeps nothing for them. Raises Busy or NoSpace.
        """
        group = replica.group
        if group in self._running:
            raise Busy("raft.compaction_running", "log compaction is already running", group=group)
        self._running.add(group)
        try:
            durable = await replica.applier.run(replica.applier.machine.checkpoint)
            if durable is None:
                raise Busy("raft.checkpoint_held_up", "a long-running read is blocking the checkpoint", group=group)
            first, bytes_before = replica.get_compacted_index(), self._log.bytes_held(group)
            await self._compact_to(replica, self._cap_for_followers(replica, _cap_for_witness(replica, durable)))
        finally:
            self._running.discard(group)
        new_first = replica.get_compacted_index()
        return CompactionReport(
            group=group,
            first=LogIndex(new_first + 1),
            applied=replica.applier.applied,
            entries_removed=new_first - first,
            bytes_removed=max(0, bytes_before - self._log.bytes_held(group)),
        )

    async def _compact_if_unneeded(self, replica: Replica, durable: LogIndex, now: float, *, pinned: bool) -> None:
        """Compacts as usual, except for the entries that the receivers of snapshots need."""
        index, needed = self._choose_index(replica, durable, pinned=pinned), self._find_needed_index(replica)
        log = self._retaining_log
        if needed is None or needed >= index:
            await self._compact_to(replica, index)
        elif pinned and not (log and log.can_exceed_budget(is_retry=bool(replica.dropped_followers))):
            _log.warning(
                "not enough free space to keep the log for a follower that catches up",
                **replica.names(),
                hint="free space on the metadata disk",
            )
            replica.dropped_followers |= self._list_waiting_followers(replica, index)
            await self._compact_to(replica, index)
        else:
            self._not_before[replica.group] = now + RETRY_SECONDS
            await self._compact_to(replica, needed)
            if log and (position := await self._read_position(replica, index)):
                await log.compact_at_restart(replica.group, position)

    def _find_needed_index(self, replica: Replica) -> LogIndex | None:
        """Returns the index after which the receivers of snapshots need the log, or None if there are none."""
        matches = {peer.replica: peer.match for peer in replica.core.status().peers}
        receivers = self._copies.list_receivers(replica.group)
        needed = [max(index, matches[target]) for target, index in receivers.items() if target in matches]
        copied = self._copies.find_oldest_index(replica.group, sending=True)
        return min(needed if copied is None else [copied, *needed], default=None)

    def _release_receivers(self, replica: Replica) -> None:
        """Stops keeping the log for the receivers that have caught up, have left, or need a new snapshot anyway."""
        if not (receivers := self._copies.list_receivers(replica.group)):
            return
        matches = {peer.replica: peer.match for peer in replica.core.status().peers}
        caught_up = self._choose_index(replica, replica.applier.applied, pinned=False)
        for target, index in receivers.items():
            is_gone = target not in matches or self._silence(replica.node_of(target)) > ABSENCE_SECONDS
            if (
                is_gone
                or matches[target] >= max(index, caught_up)
                or max(index, matches[target]) < replica.get_compacted_index()
            ):
                self._copies.forget_receiver(replica.group, target)

    def _list_waiting_followers(self, replica: Replica, index: LogIndex) -> set[ReplicaId]:
        """Returns the followers that are catching up from a snapshot, and still need entries up to `index`."""
        receivers = self._copies.list_receivers(replica.group)
        behind = (peer for peer in replica.core.status().peers if peer.match < index)
        return {peer.replica for peer in behind if peer.state is ProgressState.SNAPSHOT or peer.replica in receivers}

    def _update_dropped_followers(self, replica: Replica) -> None:
        """Forgets the followers that have caught up after all, have left, or have fallen silent."""
        if replica.dropped_followers:
            caught_up = self._choose_index(replica, replica.applier.applied, pinned=False)
            replica.dropped_followers &= {
                peer.replica
                for peer in replica.core.status().peers
                if peer.match < caught_up and self._silence(replica.node_of(peer.replica)) <= ABSENCE_SECONDS
            }

    async def _read_position(self, replica: Replica, index: LogIndex) -> SnapshotMeta | None:
        """Returns the log position at `index`, or None if there is nothing to compact up to there."""
        if index <= replica.get_compacted_index():
            return None
        try:
            (entry, *_) = await self._log.read(replica.group, index, index, 1)
        except NotFound:
            return None
        if replica.closed or index <= replica.get_compacted_index():
            return None
        return position_at(replica.configurations, entry)

    async def _compact_to(self, replica: Replica, index: LogIndex) -> None:
        if (position := await self._read_position(replica, index)) is None:
            return
        replica.record_compaction(position)
        await self._log.compact(replica.group, position)
        _log.info("log compacted", **replica.names(), index=index)

    def _cap_for_followers(self, replica: Replica, durable: LogIndex) -> LogIndex:
        peers = replica.core.status().peers
        timeout = 2 * self._options.election_ticks * self._options.tick_ms / 1000
        needed = [
            peer.match
            for peer in peers
            if peer.state is not ProgressState.SNAPSHOT and self._silence(replica.node_of(peer.replica)) < timeout
        ]
        copied = self._find_needed_index(replica)
        return min([durable, *needed] if copied is None else [durable, copied, *needed])

    def _choose_index(self, replica: Replica, durable: LogIndex, *, pinned: bool) -> LogIndex:
        """Returns the index to compact up to, leaving some entries before `durable` for lagging followers.

        Both the number and the estimated size of those entries are limited.
        """
        first = replica.get_compacted_index()
        entry_count = max(1, replica.core.status().last - first)
        mean_bytes = max(1, self._log.bytes_held(replica.group) // entry_count)
        trailing = min(self._options.trailing_entries, self._options.trailing_bytes // mean_bytes)
        index = durable - trailing
        if pinned:
            index = max(index, min(durable, self._log.last_pinned(replica.group)))
        return LogIndex(max(first, index))


def _cap_for_witness(replica: Replica, durable: LogIndex) -> LogIndex:
    """On a witness, lowers `durable` to the index that enough other voters have stored.

    A witness is a voter without a state machine. It must keep all later entries, however large its log grows, because
    it may hold their only surviving copy.
    """
    return LogIndex(min(durable, replica.core.status().held)) if replica.witness else durable
