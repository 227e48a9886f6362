"""Deletes orphans from remote tiers: blocks that were stored there, but never entered the metadata because a node died
in between.

Once a day the leader of the control group lists each tier. A block is deleted if no shard has it in two passes that are
the orphan grace period apart. A block that old can no longer get its first reference (dwd.meta.core.shard.blocks). A
new leader starts over.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

import structlog

from dwd.base.clock import Clock
from dwd.base.ids import CONTROL_GROUP, BlockId
from dwd.base.limits import CALL_SECONDS, ORPHAN_GRACE_SECONDS
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, FindBlocks
from dwd.objects.tiering.remote_tiers import RemoteTiers
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.worker import Progress

PASS_SECONDS = ORPHAN_GRACE_SECONDS + 60.0
AGAIN_SECONDS = 3600.0
"""The delay before a failed page is retried."""
NOTED_MAX = 100_000
"""The most suspected orphans that are remembered. The others wait for the next pass."""
_NAME = re.compile(r"[0-9a-f]{32}")
_REMOVED = metrics.counter(
    "dwd.depots.orphans",
    "Unreferenced blocks deleted from remote tiers",
    "{block}",
    needed_by=Audience.DEVELOPERS,
)
_log = structlog.get_logger("dwd.transfer")


class TierSweep:
    """Worker "blocks.depots"."""

    name = "blocks.depots"
    idle_seconds = 60.0

    def __init__(self, *, meta: MetaClient, depots: RemoteTiers, clock: Clock) -> None:
        self._meta, self._depots, self._clock = meta, depots, clock
        self._next_at: dict[str, float] = {}
        """When a remote tier is to be walked again."""
        self._after: dict[str, str] = {}
        self._disowned: dict[str, float] = {}
        """When (monotonic seconds) a block was found to belong to nothing first."""

    async def work(self) -> Progress:
        """Sweeps one page of one tier."""
        if not self._meta.leads(CONTROL_GROUP):
            self._next_at, self._after, self._disowned = {}, {}, {}
            return Progress.IDLE
        await self._meta.freshness.ensure()  # it says which shards there are
        now = self._clock.monotonic()
        for row in self._meta.view.topology().settings:
            if is_remote_tier(row.name) and self._next_at.get(row.name, now) <= now:
                self._next_at[row.name] = now + AGAIN_SECONDS
                more = await self._page(row.name)
                self._next_at[row.name] = now if more else now + PASS_SECONDS
                return Progress.BUSY
        return Progress.IDLE

    async def _page(self, scheme: str) -> bool:
        """Returns whether more pages may follow."""
        after = self._after.get(scheme, "")
        names = await self._depots.names(scheme, after)
        if not names or names[-1] <= after:
            if names:
                _log.warning("remote listing does not continue: only the first page is swept", depot=scheme)
            self._after.pop(scheme, None)
            return False
        for at in range(0, len(names), QUERY_PAGE_MAX):  # a server may list more in a page than it deletes at once
            await self._sweep(scheme, [name for name in names[at : at + QUERY_PAGE_MAX] if _NAME.fullmatch(name)])
        self._after[scheme] = names[-1]
        return True

    async def _sweep(self, scheme: str, names: Sequence[str]) -> None:
        """Checks at most QUERY_PAGE_MAX blocks, and deletes those that have been orphans for long enough."""
        orphans = await self._orphans(names)
        if orphans:
            left = await self._depots.remove(scheme, orphans)
            for name in orphans:
                self._disowned.pop(name, None)
            _REMOVED.add(len(orphans) - len(left))
            _log.info("orphaned blocks found in a remote tier", depot=scheme, count=len(orphans) - len(left))

    async def _orphans(self, names: Sequence[str]) -> list[str]:
        asked_at = self._clock.monotonic()
        nobodys = {BlockId(bytes.fromhex(name)): name for name in names}
        for group in self._meta.shards():
            if not nobodys:
                break
            query = FindBlocks(blocks=tuple(nobodys))
            answer = await self._meta.read_group(group, query, deadline=self._clock.monotonic() + CALL_SECONDS)
            for owned in answer.blocks:
                self._disowned.pop(nobodys.pop(owned.stored.block), None)
        if len(self._disowned) >= NOTED_MAX:  # what is long due and was not seen again went some other way
            seen, long_ago = set(nobodys.values()), asked_at - 2 * ORPHAN_GRACE_SECONDS
            self._disowned = {name: at for name, at in self._disowned.items() if name in seen or at > long_ago}
        due = []
        for name in nobodys.values():
            if name not in self._disowned and len(self._disowned) < NOTED_MAX:
                self._disowned[name] = self._clock.monotonic()
            elif asked_at - self._disowned.get(name, asked_at) >= ORPHAN_GRACE_SECONDS:
                due.append(name)
        return due
