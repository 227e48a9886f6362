"""Cleans up the shards that this node leads.

It removes rows left by a split, abandoned uploads, old tombstones, expired trash, and deleted data too large for one
command.
"""

from collections.abc import Awaitable, Callable

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, stamp_from_unix_ms
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_MS
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.commands import Drain, ExpireAbandoned, TrimTombstones
from dwd.meta.core.shard.queries import GetCounts
from dwd.meta.core.shard.resharding.commands import GetShardStanding, TrimShard
from dwd.meta.idle_groups import IdleGroups
from dwd.meta.trash.expiry import TrashExpiry
from dwd.runtime.worker import Progress

DRAIN_ROWS = 500
"""The most rows that one cleanup command deletes. That takes a few milliseconds on the group's thread."""
TRIM_ROWS = 200
SWEEP_SECONDS = 30.0
QUIET_SWEEP_SECONDS = 3_600.0
"""How often an unchanged shard is checked for expired rows. Rows expire with time, even without writes."""


@frozen
class UpkeepOptions:
    list_hours: float = 6.0
    """How long a PUT may go without adding blocks before it counts as abandoned."""
    upload_days: float = 7.0
    """How long a multipart upload may be inactive before it is aborted."""
    tombstone_hours: float = 24.0
    """How long tombstones are kept. Readers of the change feed must not lag by more than this."""


class UpkeepWorker:
    name = "meta.upkeep"
    idle_seconds = 2.0

    def __init__(
        self,
        *,
        client: MetaClient,
        clock: Clock,
        options: UpkeepOptions | None = None,
        may_drain: Callable[[GroupId], Awaitable[bool]] | None = None,
    ) -> None:
        """Creates the worker.

        `may_drain` returns whether a shard may discard the block lists of deleted objects. It returns False while a
        running read needs them.
        """
        self._may_drain = may_drain
        self._client = client
        self._clock = clock
        self._options = options or UpkeepOptions()
        self._trimmed: set[GroupId] = set()
        self._trash = TrashExpiry(client, clock)
        self._drained = IdleGroups()
        self._swept = IdleGroups()
        self._swept_at: dict[GroupId, float] = {}

    @property
    def quiet_seconds(self) -> float:
        """How long the worker may sleep in an idle cluster before a shard needs cleanup again."""
        client, now = self._client, self._clock.monotonic()
        led = set(filter(client.leads, client.shards()))
        if client.view.topology().shard_map.last_group and led - self._trimmed:
            return 0.0
        waits = (idle.seconds_until_recheck(led, client.position, now) for idle in (self._drained, self._swept))
        return min(self._trash.seconds_until_due(led), *waits)

    async def work(self) -> Progress:
        """Cleans up a batch of split leftovers, deleted data and expired rows in each shard that this node leads."""
        more = False
        led = [group for group in self._client.shards() if self._client.leads(group)]
        self._trimmed.intersection_update(led)
        self._drained.retain_only(led)
        self._swept.retain_only(led)
        for group in led:
            more = await self._trim_split_rows(group) or more
            more = await self._drain_deleted_data(group) or more
            more = await self._expire_old_rows(group) or more
        more = await self._trash.expire(led) or more
        return Progress.BUSY if more else Progress.IDLE

    async def _trim_split_rows(self, group: GroupId) -> bool:
        """Deletes a batch of rows that a split left in a new child shard. Returns whether it did."""
        if group in self._trimmed or not self._client.view.topology().shard_map.last_group:
            return False
        deadline = self._clock.monotonic() + CALL_SECONDS
        if (await self._client.read_group(group, GetShardStanding(), deadline=deadline)).trimming:
            if await self._is_blocked_by_reads(group):  # a trim also drains
                return False
            deadline = self._clock.monotonic() + CALL_SECONDS
            await self._client.shard(group, TrimShard(limit=TRIM_ROWS), deadline=deadline)
            return True
        self._trimmed.add(group)
        return False

    async def _drain_deleted_data(self, group: GroupId) -> bool:
        now, position = self._clock.monotonic(), self._client.position(group)
        if self._drained.is_idle(group, position, now):
            return False
        deadline = now + CALL_SECONDS
        counts = await self._client.read_group(group, GetCounts(), deadline=deadline)
        if not counts.drains_waiting:
            self._drained.mark_idle(group, position)
            return False
        if await self._is_blocked_by_reads(group):
            return False
        deadline = self._clock.monotonic() + CALL_SECONDS
        receipt = await self._client.shard(group, Drain(limit=DRAIN_ROWS), deadline=deadline)
        return receipt.more

    async def _is_blocked_by_reads(self, group: GroupId) -> bool:
        return self._may_drain is not None and not await self._may_drain(group)

    async def _expire_old_rows(self, group: GroupId) -> bool:
        now = self._clock.monotonic()
        if now < self._swept_at.get(group, 0.0) or self._swept.is_idle(group, self._client.position(group), now):
            return False
        options, unix_ms = self._options, self._clock.unix_ms()
        expire = ExpireAbandoned(
            lists_before=stamp_from_unix_ms(max(0, unix_ms - int(options.list_hours * 3_600_000))),
            uploads_before=stamp_from_unix_ms(max(0, unix_ms - int(options.upload_days * DAY_MS))),
            limit=DRAIN_ROWS,
        )
        trim = TrimTombstones(
            before=stamp_from_unix_ms(max(0, unix_ms - int(options.tombstone_hours * 3_600_000))), limit=DRAIN_ROWS
        )
        deadline = now + CALL_SECONDS
        expired = await self._client.shard(group, expire, deadline=deadline)
        trimmed = await self._client.shard(group, trim, deadline=deadline)
        if expired.more or trimmed.more:
            return True
        self._swept_at[group] = now + SWEEP_SECONDS
        self._swept.mark_idle(group, trimmed.index, until=now + QUIET_SWEEP_SECONDS)
        return False
