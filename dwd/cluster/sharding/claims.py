"""Releases claims on blocks that no shard uses any more (`dwd.meta.core.shard.resharding.foreign`).

After a split, objects in one shard can refer to a block that another shard owns. A *claim* is a record that keeps the
owner from deleting such a block. When a shard drops its references to the block, it asks all shards of the bucket
whether they use the block. If none does, it tells the owner to end the claim. Otherwise, a shard that still uses the
block makes the same check when it drops its own references. Every step is safe to repeat.

Invariant: the queried shards and the owner are taken from the same shard map. A shard that has since been split or
merged rejects the request, so an outdated map cannot hide a user of the block.
"""

from collections import defaultdict
from collections.abc import Sequence

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.base.ids import BlockId, GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import FROM_THE_START
from dwd.meta.core.shard.resharding import commands
from dwd.meta.core.shard.resharding.bounds import TRIMMING
from dwd.meta.idle_groups import IdleGroups
from dwd.runtime.worker import UNTIL_CHANGE, Progress


class ClaimsWorker:
    """The worker that releases unused block claims of the shards that this node leads."""

    name = "shards.claims"
    idle_seconds = 5.0

    def __init__(self, *, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._after: dict[GroupId, BlockId] = {}
        self._idle_groups = IdleGroups()

    @property
    def quiet_seconds(self) -> float:
        """How long this worker may sleep while the cluster is idle."""
        if not self._meta.view.topology().shard_map.last_group:
            return UNTIL_CHANGE
        led = filter(self._meta.leads, self._meta.shards())
        return self._idle_groups.seconds_until_recheck(led, self._meta.position, self._clock.monotonic())

    async def work(self) -> Progress:
        """Releases one page of unused claims in each shard that this node leads."""
        if not self._meta.view.topology().shard_map.last_group:  # no shard was ever split
            return Progress.IDLE
        led = [group for group in self._meta.shards() if self._meta.leads(group)]
        self._idle_groups.retain_only(led)
        self._after = {group: after for group, after in self._after.items() if group in led}
        for group in led:
            if not self._idle_groups.is_idle(group, self._meta.position(group), self._clock.monotonic()):
                await self._process_page(group)
        return Progress.BUSY if self._after else Progress.IDLE

    async def _process_page(self, group: GroupId) -> None:
        position, after = self._meta.position(group), self._after.pop(group, FROM_THE_START)
        unused = (
            await self._meta.read_group(group, commands.ListUnusedNames(after=after), deadline=self._make_deadline())
        ).names
        if not unused and after == FROM_THE_START:
            self._idle_groups.mark_idle(group, position)
        by_bucket: defaultdict[str, list[commands.ForeignName]] = defaultdict(list)
        for foreign in unused:
            by_bucket[foreign.bucket].append(foreign)
        for bucket, names in by_bucket.items():
            try:
                await self._release_claims(bucket, names)
            except Busy as error:
                if error.code != TRIMMING:
                    raise
                return
            forget = commands.ForgetNames(names=tuple(foreign.name for foreign in names))
            await self._meta.shard(group, forget, deadline=self._make_deadline())
        if len(unused) == commands.NAMES_MAX:
            self._after[group] = unused[-1].name

    async def _release_claims(self, bucket: str, unused: Sequence[commands.ForeignName]) -> None:
        holders = self._meta.holders(bucket)
        owners = {foreign.name: self._meta.view.group_of(bucket, foreign.key) for foreign in unused}
        query = commands.FindUsedNames(names=tuple(owners))
        for holder in holders:
            for used in (await self._meta.read_group(holder, query, deadline=self._make_deadline())).names:
                owners.pop(used.name, None)
        for owner in sorted(set(owners.values())):
            names = tuple(name for name, group in owners.items() if group == owner)
            await self._meta.shard(owner, commands.EndClaims(names=names), deadline=self._make_deadline())

    def _make_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
