"""Transfers object data between the regions of a strongly consistent bucket.

Before Paxos decides a write, its data is copied to a second region. After Paxos has chosen the write, a region that
lacks the data fetches it.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from dwd.base.errors import Unavailable
from dwd.base.ids import Stamp
from dwd.base.regions import Region
from dwd.base.strong_buckets import Pact
from dwd.base.versions import NULL_VERSION, draft_version_id
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.core.shard.strong.commands import EnactDecree
from dwd.regions.membership.ports import Links
from dwd.regions.replication.messages import Acknowledgement
from dwd.regions.replication.quorum import AskToCarry, require_replicating, retry_until_accepted
from dwd.regions.replication.sender import Sender
from dwd.regions.strong.core import bucket_config
from dwd.regions.strong.messages import AskMemory
from dwd.regions.strong.quorum_client import QuorumClient
from dwd.runtime.concurrency import first_error

HEAD_START_SECONDS = 2.0
WATCH_SECONDS = 1.0
"""How often a transfer checks that the other region still answers. A healthy transfer may take a long time."""
DEFERRED_PAUSES = (0.05, 0.2, 0.5, 1.0, 2.0, 4.0)
"""The delays in seconds between attempts of a transfer that was deferred.

A transfer is deferred while background replication or another request is sending the same bytes.
"""


class PayloadTransfer:
    """Copies pending writes to the bucket's other regions, and fetches the data of writes that Paxos has chosen."""

    def __init__(self, *, meta: MetaClient, quorums: QuorumClient, links: Links, sender: Sender) -> None:
        self._meta, self._quorums, self._links, self._sender = meta, quorums, links, sender

    async def replicate_draft(self, pact: Pact, row: BucketRow, key: str, draft: Stamp, *, deadline: float) -> None:
        """Replicates a pending write until it has enough copies or is decided. Raises Unavailable geo.no_quorum."""
        quorums, slot = self._quorums, Slot(key=key, name=draft_version_id(draft))

        async def send(region: Region) -> None:
            await self._transfer_while_region_responds(
                pact, region, partial(self._sender.make_replicator(region, row).send_version, slot)
            )

        federation = quorums.federation()
        needed, others = (
            bucket_config.copies(federation.charter, pact, federation.own) - 1,
            quorums.other_holders(pact),
        )
        done, why = await quorums.run_until_quorum(
            needed, others, send, head_start_seconds=HEAD_START_SECONDS, deadline=deadline
        )
        if len(done) < needed:
            raise Unavailable(
                "geo.no_quorum",
                f"bucket {pact.bucket} is strong, and no second region stored the data ({why})",
                hint=(
                    "see `dwctl region health`; if the bucket's other region is lost, see `dwctl failover region "
                    "--help`"
                ),
            )

    async def show(self, pact: Pact, chosen: EnactDecree, *, deadline: float) -> None:
        """Applies a chosen value locally, fetching its data if needed, so that clients see that value or a later one.

        Raises Unavailable geo.bytes_away. Its field `lost` means that none of the remaining regions has the data.
        """
        quorums, lacking = self._quorums, []

        async def fetch(region: Region) -> None:
            for name in (
                draft_version_id(chosen.decree.draft),
                NULL_VERSION,
            ):  # in the order in which the bytes move there
                request = AskToCarry(bucket=pact.bucket, identity=pact.identity, slot=Slot(key=chosen.key, name=name))
                await self._transfer_while_region_responds(
                    pact, region, partial(self._links.ask, region, request, deadline=deadline)
                )
                if await try_apply():
                    return
            lacking.append(region)
            raise Unavailable("geo.bytes_away", "it does not have the data either")

        async def try_apply() -> bool:
            return (await self._meta.keyed(chosen, deadline=deadline)).existed

        if await try_apply():
            return
        others = quorums.other_holders(pact)
        done, why = await quorums.run_until_quorum(
            1, others, fetch, head_start_seconds=HEAD_START_SECONDS, deadline=deadline
        )
        if not done and not await try_apply():
            raise Unavailable(
                "geo.bytes_away",
                f"the latest data of {chosen.key!r} has not reached this region ({why})",
                hint=(
                    "try again, or use the region that accepted the write; the key can still be overwritten or deleted"
                ),
                lost=len(lacking) == len(others) < len(pact.holders) - 1,
            )

    async def _transfer_while_region_responds(
        self, pact: Pact, region: Region, turn: Callable[[], Awaitable[Acknowledgement]]
    ) -> None:
        async def watch() -> None:
            while True:
                await asyncio.sleep(WATCH_SECONDS)
                await self._quorums.ask(AskMemory(bucket=pact.bucket, era=pact.era), region)

        require_replicating(self._quorums.federation().own, region)
        try:
            async with asyncio.TaskGroup() as group:
                watching = group.create_task(watch())
                await retry_until_accepted(turn, DEFERRED_PAUSES)
                watching.cancel()
        except BaseExceptionGroup as failures:
            raise first_error(failures) from failures
