"""Builds a bucket's Merkle tree across this region's shards, and serves other regions' requests about it."""

from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Sequence
from dataclasses import replace
from typing import ClassVar

from dwd.base.clock import Clock
from dwd.base.crdt.merkle import FANOUT, LEAVES
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, RegionId
from dwd.base.regions import Region
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.replication import anti_entropy
from dwd.meta.core.shard.replication.anti_entropy import leaf_sort_key, sum_nodes
from dwd.meta.core.shard.replication.commands import STEP_ROWS, SettleDebts
from dwd.meta.core.shard.replication.queries import (
    Sighting,
    SightingsAnswer,
    SumTree,
    SurveyLeaves,
    TreeAnswer,
    TreeNode,
)
from dwd.meta.core.shard.replication.rows import Debt, Slot
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication.horizon_check import OUTLIVED_BUCKET
from dwd.regions.replication.messages import TAKEN, Acknowledgement
from dwd.regions.replication.object_replicator import LOCAL_SECONDS
from dwd.regions.replication.receiver import find_entries, unknown_bucket_error
from dwd.regions.replication.shard_config import require_holders


@frozen
class RootAnswer:
    """A region's Merkle root, with its branches if the roots differ."""

    root: TreeNode
    branches: tuple[TreeNode, ...]


@frozen
class CompareRoot(Ask[RootAnswer]):
    """Sends the caller's Merkle root of a bucket, and asks for the remote one."""

    bucket: str
    identity: int
    root: TreeNode


@frozen
class TellLeaves(Ask[TreeAnswer]):
    """Asks for the leaves of some branches."""

    bucket: str
    identity: int
    branches: tuple[int, ...]


@frozen
class TellSightings(Ask[SightingsAnswer]):
    """Asks for a page of the entries in some leaves, each with the status of its delivery to the caller."""

    bulk: ClassVar[bool] = True
    bucket: str
    identity: int
    leaves: tuple[int, ...]
    after: Slot | None


@frozen
class SendAgain(Ask[Acknowledgement]):
    """Asks a region to send these versions to the caller again."""

    bulk: ClassVar[bool] = True
    bucket: str
    identity: int
    slots: tuple[Slot, ...]


class Trees:
    """Reads this region's Merkle trees, for comparisons started here or by another region (the `other` parameter).

    Methods raise Unavailable if the bucket is not replicated here, InvalidArgument, or whatever `MetaClient` raises.
    """

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta = meta
        self._clock = clock

    def serve(self, links: Links) -> None:
        """Registers the handlers for requests from other regions."""
        links.serve(CompareRoot, self._report_root)
        links.serve(TellLeaves, self._report_leaves)
        links.serve(TellSightings, self.list_entries)
        links.serve(SendAgain, self.queue_resend)

    async def nodes(self, bucket: str, identity: int, branches: tuple[int, ...] = ()) -> tuple[TreeNode, ...]:
        """Reads nodes of the bucket's Merkle tree, summed over its shards.

        Returns the leaves under the given `branches`, or all branch nodes if `branches` is empty.
        """
        self._validate_request(bucket, identity, fits=len(branches) <= FANOUT)
        query, deadline = SumTree(bucket=bucket, identity=identity, branches=branches), self._new_deadline()
        total: tuple[TreeNode, ...] = ()
        for group in self._meta.holders(bucket):
            answer = await self._meta.read_group(group, query, deadline=deadline)
            total = sum_nodes((node.number, node.digest, node.versions) for node in (*total, *answer.nodes))
        return total

    async def list_entries(self, other: Region, ask: TellSightings) -> SightingsAnswer:
        """Returns the next page of entries in the requested leaves, merged from all shards."""
        self._validate_request(ask.bucket, ask.identity, fits=len(ask.leaves) <= LEAVES)
        require_holders(self._meta.view, ask.bucket, other)
        query = SurveyLeaves(bucket=ask.bucket, region=other.number, leaves=ask.leaves, after=ask.after)
        page, deadline = SightingsAnswer(sightings=(), more=False), self._new_deadline()
        for group in self._meta.holders(ask.bucket):
            answer = await self._meta.read_group(group, query, deadline=deadline)
            merged = sorted((*page.sightings, *answer.sightings), key=lambda entry: leaf_sort_key(entry.slot))
            more = page.more or answer.more or len(merged) > anti_entropy.PAGE_ROWS
            page = SightingsAnswer(sightings=tuple(merged[: anti_entropy.PAGE_ROWS]), more=more)
        return page

    async def iter_entry_pages(
        self, other: Region, bucket: str, identity: int, after: Slot | None = None
    ) -> AsyncIterator[tuple[Sighting, ...]]:
        """Yields a bucket's entries in leaf order, each with the status of its delivery to `other`."""
        ask, more = TellSightings(bucket=bucket, identity=identity, leaves=tuple(range(LEAVES)), after=after), True
        while more and (page := await self.list_entries(other, ask)).sightings:
            yield page.sightings
            ask, more = replace(ask, after=page.sightings[-1].slot), page.more

    async def queue_resend(self, other: Region, ask: SendAgain) -> Acknowledgement:
        """Queues the requested object versions to be sent to `other` again.

        They are queued without the `forced` flag, so the receiver can still reject versions that it deleted long ago.
        """
        self._validate_request(ask.bucket, ask.identity, fits=len(ask.slots) <= STEP_ROWS)
        require_holders(self._meta.view, ask.bucket, other)
        entries = await find_entries(self._meta, ask.bucket, ask.slots, deadline=self._new_deadline())
        now, revived = self._clock.unix_ms(), self._meta.view.find_undelete_write_id(ask.bucket, ask.identity)
        retries = []
        for slot, entry in entries.items():
            reason = OUTLIVED_BUCKET.reason if entry.changed < revived and not entry.register.deleted else ""
            retries.append(Debt(slot=slot, changed=entry.changed, due_unix_ms=now, reason=reason))
        await queue_retries(self._meta, ask.bucket, other.number, retries, deadline=self._new_deadline())
        return TAKEN

    async def _report_root(self, other: Region, ask: CompareRoot) -> RootAnswer:
        require_holders(self._meta.view, ask.bucket, other)
        branches = await self.nodes(ask.bucket, ask.identity)
        root = root_of(branches)
        return RootAnswer(root=root, branches=() if root == ask.root else branches)

    async def _report_leaves(self, other: Region, ask: TellLeaves) -> TreeAnswer:
        require_holders(self._meta.view, ask.bucket, other)
        return TreeAnswer(nodes=await self.nodes(ask.bucket, ask.identity, ask.branches))

    def _validate_request(self, bucket: str, identity: int, *, fits: bool) -> None:
        if not fits:
            raise InvalidArgument("geo.malformed", "the comparison request is too large")
        if not identity or self._meta.view.shared_bucket_id(bucket) != identity:
            raise unknown_bucket_error(bucket)

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + LOCAL_SECONDS


def root_of(branches: Sequence[TreeNode]) -> TreeNode:
    """Returns the Merkle root, which is the sum of the branches. It is all zeros for an empty bucket."""
    return sum_nodes([(0, b"", 0), *((0, node.digest, node.versions) for node in branches)])[0]


async def queue_retries(
    meta: MetaClient, bucket: str, region: RegionId, debts: Iterable[Debt], *, deadline: float
) -> None:
    """Queues up to STEP_ROWS changes for sending to `region`, in the retry queues of the shards that own their keys."""
    by_group: defaultdict[GroupId, list[Debt]] = defaultdict(list)
    for entry in debts:
        by_group[meta.view.group_of(bucket, entry.slot.key)].append(entry)
    for group, batch in by_group.items():
        await meta.shard(group, SettleDebts(bucket=bucket, region=region, owed=tuple(batch)), deadline=deadline)
