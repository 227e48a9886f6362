"""Manages a changelog hold, which makes metadata shards retain their changes until they are backed up."""

import asyncio
from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from dataclasses import replace
from itertools import accumulate
from operator import attrgetter

from dwd.base.errors import Conflict, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, JobId, Stamp, stamp_ms
from dwd.features.backup.context import DrContext
from dwd.meta.core.fencing import Fence
from dwd.meta.core.shard.changelog.commands import (
    HISTORY_LOST,
    GetHolds,
    HistoryCommand,
    HistoryPage,
    HoldRow,
    ImagesAnswer,
    TrimHistory,
    VersionImage,
)
from dwd.runtime.concurrency import for_each_concurrent

SHARDS_AT_ONCE = 8
SKEW_SECONDS_MAX = 5.0
CHANGES_A_PAGE = 512
EXCESS_FACTOR = 1.25
"""How far the changes in memory may exceed their limit before the newest are dropped. Each drop sorts them all."""
_CHANGE_BYTES = 1024
_STAMP = attrgetter("stamp")


def hold_name(policy: str, job: JobId) -> str:
    """Returns the name of the hold that this job sets when it takes a base (full) backup."""
    return f"{policy}/{job}"


def parse_hold_name(hold: str) -> tuple[str, JobId]:
    """Returns the policy and the job in the name of a hold."""
    policy, _, job = hold.partition("/")
    return policy, JobId(int(job))


def history_lost_error(reason: str) -> Conflict:
    """Builds the error for a lost changelog, which only a new backup resolves."""
    return Conflict(
        HISTORY_LOST, reason, hint="run the backup again; if the error persists, increase the policy's --hold-bytes"
    )


@frozen(kw_only=False)
class Hold:
    """Controls one changelog hold on a set of shards.

    A job passes its fencing token as `fence`, which is sent with every command.

    Methods raise whatever metadata reads and proposals raise.
    """

    dr: DrContext
    name: str
    shards: tuple[GroupId, ...]
    fence: Fence | None = None

    async def send(self, command: HistoryCommand, shards: Iterable[GroupId] | None = None) -> dict[GroupId, Stamp]:
        """Repeats a command on each shard until it completes, and returns each shard's final commit timestamp."""
        stamps = {}

        async def send_to_shard(shard: GroupId) -> None:
            more = True
            while more:
                receipt = await self.dr.meta.shard(shard, command, deadline=self.dr.deadline(), fence=self.fence)
                stamps[shard], more = receipt.stamp, receipt.more

        await for_each_concurrent(self.shards if shards is None else shards, send_to_shard, at_once=SHARDS_AT_ONCE)
        return stamps

    async def take_watermark(self) -> Stamp:
        """Returns a timestamp that separates all acknowledged writes from all future writes.

        Each shard has its own clock, so no-op commands are sent until every shard has reached the highest timestamp.
        """
        mark, deadline = TrimHistory(hold=self.name, through=Stamp(0)), self.dr.deadline()
        stamps = await self.send(mark)
        cut = max(stamps.values())
        while behind := [shard for shard, stamp in stamps.items() if stamp < cut]:
            stamps = await self.send(mark, behind)
            if (least := min(stamps.values())) < cut:
                skew = (stamp_ms(cut) - stamp_ms(least) + 1) / 1000
                if skew > SKEW_SECONDS_MAX or self.dr.clock.monotonic() > deadline:
                    message = f"shard clocks differ by {skew:.1f} s"
                    raise Unavailable("backup.clocks", message, hint="synchronize the node clocks")
                await asyncio.sleep(skew)
        return cut

    async def rows(self) -> dict[GroupId, HoldRow]:
        """Returns the hold's state from each shard on which the hold is set."""
        by_shard: dict[GroupId, HoldRow] = {}

        async def read_shard(shard: GroupId) -> None:
            answer = await self.dr.meta.read_group(shard, GetHolds(), deadline=self.dr.deadline())
            by_shard.update((shard, row) for row in answer.holds if row.hold == self.name)

        await for_each_concurrent(self.shards, read_shard, at_once=SHARDS_AT_ONCE)
        return by_shard

    def is_intact(self, rows: dict[GroupId, HoldRow]) -> bool:
        """Returns whether every shard still retains the hold's changes, given the result of `rows()`."""
        return len(rows) == len(self.shards) and not any(row.broken for row in rows.values())

    def measure_fill(self, rows: dict[GroupId, HoldRow]) -> float:
        """Returns the share of its size limit that the hold uses on its fullest shard, given the result of `rows()`."""
        return max((row.bytes_held / row.bytes_max for row in rows.values()), default=0.0)

    async def read_changes(
        self, shards: Iterable[GroupId], after: Stamp, cut: Stamp, bytes_max: int
    ) -> tuple[list[VersionImage], Stamp]:
        """Reads about `bytes_max` bytes of the changes between the timestamps `after` and `cut`, in order.

        Returns the changes and the timestamp up to which they are complete. That timestamp is later than `after`
        whenever `cut` is. Raises Conflict HISTORY_LOST.
        """
        images: list[VersionImage] = []
        size = 0
        for shard in shards:
            query, more = HistoryPage(hold=self.name, after=after, through=cut, limit=CHANGES_A_PAGE), True
            while more:
                page = await self._read_page(shard, query)
                images += page.images
                size += sum(map(_estimate_bytes, page.images))
                if size > EXCESS_FACTOR * bytes_max:
                    cut = _keep_oldest(images, cut, bytes_max)
                    size = sum(map(_estimate_bytes, images))
                if more := page.more and page.images[-1].stamp <= cut:
                    query = replace(query, after=page.images[-1].stamp, after_number=page.last_number, through=cut)
        return images, _keep_oldest(images, cut, bytes_max)

    async def _read_page(self, shard: GroupId, query: HistoryPage) -> ImagesAnswer:
        """Reads one page of a shard's changelog. Raises Conflict HISTORY_LOST if the changes are no longer complete.

        A change from before a shard split may reference a block that now belongs to another shard. If that shard has
        dropped its changelog, the block may be gone and the read fails. The hold is then checked on all shards, to tell
        this permanent loss from a temporary failure.
        """
        try:
            return await self.dr.meta.read_group(shard, query, deadline=self.dr.deadline())
        except Unavailable as error:
            if error.code == "meta.foreign_blocks":
                rows = await self.rows()
                if not self.is_intact(rows) or any(row.since > query.after for row in rows.values()):
                    raise history_lost_error(f"changelog hold {self.name} no longer retains all changes") from error
            raise


def _keep_oldest(images: list[VersionImage], cut: Stamp, bytes_max: int) -> Stamp:
    """Sorts the changes, and drops those after `cut` or beyond `bytes_max`. Returns up to when the rest is complete."""
    images.sort(key=_STAMP)
    if (full := bisect_left(list(accumulate(map(_estimate_bytes, images))), bytes_max)) < len(images):
        cut = min(cut, images[full].stamp)
    del images[bisect_right(images, cut, key=_STAMP) :]
    return cut


def _estimate_bytes(image: VersionImage) -> int:
    return _CHANGE_BYTES + len(image.inline or b"") + len(image.content.headers if image.content else b"")
