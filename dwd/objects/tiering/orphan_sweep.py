"""Deletes orphaned blocks from remote tiers, which are the locations on other S3 servers where dwd stores blocks.

A block is orphaned if a node died after uploading it but before recording it in the metadata.

Once a day, the leader of the control Raft group lists each tier, and asks the metadata shards which blocks they
reference. An unreferenced block is checked again after ORPHAN_GRACE_SECONDS, and deleted if it is still unreferenced.
No write can start to use it later, because shards refuse to record a new block that is so old
(dwd.meta.core.shard.blocks).

Each node keeps its own scan position. A node that loses the leadership continues from there when it leads again.
"""

import hashlib
import re
from collections.abc import Sequence

import structlog

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, BlockId
from dwd.base.limits import CALL_SECONDS, ORPHAN_GRACE_SECONDS
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, FindBlocks
from dwd.meta.shard_time import PROVEN_SHARE, read_shard_times
from dwd.objects.tiering.remote_tiers import RemoteTiers
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.passes import Passes
from dwd.runtime.worker import Progress

AGAIN_SECONDS = 3600.0
"""The delay before a tier is scanned again after a failure."""
BLOCKS_PER_DAY = 5_000_000
"""The number of blocks checked per day. Scanning a larger tier takes several days."""
_NAME = re.compile(r"[0-9a-f]{32}")
_REMOVED = metrics.counter(
    "dwd.depots.orphans",
    "Unreferenced blocks deleted from remote tiers",
    "{block}",
    needed_by=Audience.DEVELOPERS,
)
_log = structlog.get_logger("dwd.transfer")


@frozen
class _Suspects:
    """Blocks that no shard referenced at the first check. `shard_ms` is the highest shard clock reading then."""

    names: tuple[str, ...]
    shard_ms: int


class TierSweep:
    """A worker that finds and deletes orphaned blocks in remote tiers."""

    name = "blocks.depots"
    idle_seconds = 60.0

    def __init__(self, *, meta: MetaClient, depots: RemoteTiers, clock: Clock, passes: Passes | None = None) -> None:
        self._meta, self._tiers, self._clock = meta, depots, clock
        self._passes = passes or Passes(clock)
        self._retry_at: dict[str, float] = {}

    async def work(self) -> Progress:
        """Sweeps one page of one tier."""
        if not self._meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        await self._meta.freshness.ensure()  # the shard list must be current
        now = self._clock.monotonic()
        for row in self._meta.view.topology().settings:
            if is_remote_tier(row.name) and self._retry_at.get(row.name, now) <= now:
                self._retry_at[row.name] = now + AGAIN_SECONDS
                has_worked = await self._sweep_tier(row.name)
                del self._retry_at[row.name]
                if has_worked:
                    return Progress.BUSY
        return Progress.IDLE

    async def _sweep_tier(self, scheme: str) -> bool:
        name = f"tier-{hashlib.sha256(scheme.encode()).hexdigest()[:16]}"
        if due := await self._passes.read_due_finding(name, _Suspects, ORPHAN_GRACE_SECONDS):
            finding_id, suspects = due
            await self._delete_confirmed_orphans(scheme, suspects)
            await self._passes.remove_finding(name, finding_id)
        elif current := await self._passes.resume(name, per_day=BLOCKS_PER_DAY):
            await self._sweep_page(scheme, name, current.cursor.decode())
        else:
            return False
        return True

    async def _sweep_page(self, scheme: str, pass_name: str, after: str) -> None:
        names = await self._tiers.list_names(scheme, after)
        if not names or names[-1] <= after:
            if names:
                _log.warning(
                    "remote listing does not continue: only the first page is swept",
                    depot=scheme,
                    hint="check that the remote supports paged listings",
                )
            await self._passes.finish(pass_name)
            return
        for start in range(0, len(names), QUERY_PAGE_MAX):  # a server may list more in a page than it deletes at once
            if unowned := await self._find_unreferenced_blocks(
                list(filter(_NAME.fullmatch, names[start : start + QUERY_PAGE_MAX]))
            ):
                await self._passes.add_finding(
                    pass_name, _Suspects(names=unowned, shard_ms=max(await self._read_shard_times()))
                )
        await self._passes.advance(pass_name, names[-1].encode(), len(names))

    async def _delete_confirmed_orphans(self, scheme: str, suspects: _Suspects) -> None:
        if min(await self._read_shard_times()) - suspects.shard_ms < ORPHAN_GRACE_SECONDS * 1000 * PROVEN_SHARE:
            return
        if orphans := await self._find_unreferenced_blocks(suspects.names):
            undeleted = await self._tiers.remove(scheme, orphans)
            _REMOVED.add(len(orphans) - len(undeleted))
            _log.info("orphaned blocks found in a remote tier", depot=scheme, count=len(orphans) - len(undeleted))

    async def _read_shard_times(self) -> list[int]:
        return await read_shard_times(self._meta, self._meta.shards(), deadline=self._clock.monotonic() + CALL_SECONDS)

    async def _find_unreferenced_blocks(self, names: Sequence[str]) -> tuple[str, ...]:
        unowned = {BlockId(bytes.fromhex(name)): name for name in names}
        for group in self._meta.shards():
            if not unowned:
                break
            query = FindBlocks(blocks=tuple(unowned))
            answer = await self._meta.read_group(group, query, deadline=self._clock.monotonic() + CALL_SECONDS)
            for owned in answer.blocks:
                del unowned[owned.stored.block]
        return tuple(unowned.values())
