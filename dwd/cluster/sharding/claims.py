"""Ends the claims on blocks that no other shard uses any more (`dwd.meta.core.shard.resharding.foreign`).

A shard that has stopped using a foreign name asks all shards of the bucket. If none uses it, the owner ends the claim.
If one does, that one will ask in its turn. Every step may be repeated.

Invariant: all shards that are asked, and the owner, are those of one map. One that was split or merged since refuses.
"""

from __future__ import annotations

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
    """Worker "shards.claims", for the shards led here."""

    name = "shards.claims"
    idle_seconds = 5.0

    def __init__(self, *, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._after: dict[GroupId, BlockId] = {}
        self._none = IdleGroups()

    @property
    def quiet_seconds(self) -> float:
        if not self._meta.view.topology().shard_map.last_group:
            return UNTIL_CHANGE
        led = filter(self._meta.leads, self._meta.shards())
        return self._none.seconds_left(led, self._meta.position, self._clock.monotonic())

    async def work(self) -> Progress:
        if not self._meta.view.topology().shard_map.last_group:  # no shard was ever split
            return Progress.IDLE
        led = [group for group in self._meta.shards() if self._meta.leads(group)]
        self._none.keep(led)
        self._after = {group: after for group, after in self._after.items() if group in led}
        for group in led:
            if not self._none.holds(group, self._meta.position(group), self._clock.monotonic()):
                await self._page(group)
        return Progress.BUSY if self._after else Progress.IDLE

    async def _page(self, group: GroupId) -> None:
        position, after = self._meta.position(group), self._after.pop(group, FROM_THE_START)
        unused = (
            await self._meta.read_group(group, commands.ListUnusedNames(after=after), deadline=self._soon())
        ).names
        if not unused and after == FROM_THE_START:
            self._none.note(group, position)
        by_bucket: defaultdict[str, list[commands.ForeignName]] = defaultdict(list)
        for one in unused:
            by_bucket[one.bucket].append(one)
        for bucket, names in by_bucket.items():
            try:
                await self._end_claims(bucket, names)
            except Busy as error:
                if error.code != TRIMMING:
                    raise
                return
            forget = commands.ForgetNames(names=tuple(one.name for one in names))
            await self._meta.shard(group, forget, deadline=self._soon())
        if len(unused) == commands.NAMES_MAX:
            self._after[group] = unused[-1].name

    async def _end_claims(self, bucket: str, unused: Sequence[commands.ForeignName]) -> None:
        holders = self._meta.holders(bucket)
        owners = {one.name: self._meta.view.group_of(bucket, one.key) for one in unused}
        query = commands.FindUsedNames(names=tuple(owners))
        for holder in holders:
            for used in (await self._meta.read_group(holder, query, deadline=self._soon())).names:
                owners.pop(used.name, None)
        for owner in sorted(set(owners.values())):
            names = tuple(name for name, group in owners.items() if group == owner)
            await self._meta.shard(owner, commands.EndClaims(names=names), deadline=self._soon())

    def _soon(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
