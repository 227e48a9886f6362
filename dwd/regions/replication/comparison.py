"""Compares one bucket's Merkle tree with another region's: the roots and branches, then leaves, then entries.

Writes continue meanwhile, so a version that is still in transit must not be reported as lost. A version counts as
missing only if its sender had recorded the receiver's acknowledgment before the receiver was read. Each page is
therefore read three times: locally, in the other region, and locally again. The first two reads show what the other
region lacks, and the last two show what this region lacks.
"""

import math
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

from dwd.base.clock import Clock
from dwd.base.crdt.clock import covers, region_of
from dwd.base.crdt.merkle import FANOUT, LEAVES
from dwd.base.errors import Corrupt, DwError
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId
from dwd.base.regions import Region
from dwd.meta.core.shard.replication import anti_entropy
from dwd.meta.core.shard.replication.anti_entropy import leaf_sort_key
from dwd.meta.core.shard.replication.filters import version_sort_key
from dwd.meta.core.shard.replication.queries import Delivery, Sighting, TreeNode
from dwd.meta.core.shard.replication.rows import Slot
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication.messages import UNREADABLE
from dwd.regions.replication.object_replicator import ASK_SECONDS
from dwd.regions.replication.tree import CompareRoot, SendAgain, TellLeaves, TellSightings, Trees, root_of
from dwd.runtime.observability.metrics import Audience, counter

BRANCHES_AT_ONCE = 16
EXAMPLES_MAX = 25
"""The maximum number of differences listed per cause. All differences are counted."""

_RESENT_VERSIONS = counter(
    "dwd.geo.mended",
    "Versions that a comparison found missing and queued for resending",
    "{change}",
    labels=("region",),
    needed_by=Audience.ON_CALL,
)


class Cause(StrEnum):
    """Why two regions differ about one version of a key."""

    DAMAGED = "damaged"
    """Both regions hold the same write, with different ETags. Only rewriting the object repairs that."""
    MISSING = "missing"
    """One region lacks a write that it had acknowledged, and nothing is resending it."""
    REFUSED = "refused"
    UNDER_WAY = "under way"


_CAUSES = {Delivery.ACKNOWLEDGED: Cause.MISSING, Delivery.UNDER_WAY: Cause.UNDER_WAY, Delivery.PARKED: Cause.REFUSED}


@frozen
class Difference:
    """An entry (`newer`) that one of two regions lacks. `lacked_here` says whether the local region lacks it."""

    newer: Sighting
    lacked_here: bool
    cause: Cause
    relayed: bool = False
    """Whether the entry is a conflict resolution that will arrive from a third region, the one that wrote it.

    The compared region that has the entry does not forward it, because it stores only part of the bucket. A check that
    the two regions are in sync does not wait for such an entry.
    """


@dataclass(slots=True, kw_only=True)
class BucketDiff:
    """The results of a comparison so far. `oldest` is the timestamp of the oldest missing or in-flight change."""

    bucket: str
    region: Region
    here: TreeNode | None = None
    there: TreeNode | None = None
    counts: Counter[Cause] = field(default_factory=Counter)
    examples: list[Difference] = field(default_factory=list)
    oldest: int = 0
    unreadable: int = 0
    """How many of the refused versions the other region has, but cannot read."""
    trouble: DwError | None = None
    by_rules: bool = False
    """Whether one region stores only part of the bucket.

    The Merkle roots may then differ even if nothing is missing, so only differences between entries matter.
    """

    def add_difference(self, difference: Difference) -> None:
        """Counts a difference. The first EXAMPLES_MAX differences of each cause are also kept as examples."""
        self.counts[difference.cause] += 1
        if self.counts[difference.cause] <= EXAMPLES_MAX:
            self.examples.append(difference)
        if (
            difference.cause is Cause.REFUSED
            and difference.lacked_here
            and difference.newer.reason.startswith(UNREADABLE)
        ):
            self.unreadable += 1
        if difference.cause in {Cause.MISSING, Cause.UNDER_WAY} and not difference.relayed:
            self.oldest = min(self.oldest or difference.newer.since, difference.newer.since)


@frozen
class Comparison:
    """Compares one bucket with its copy in another region, and records the results in `found`.

    With `mend`, a version that one region lacks is queued for resending in the region that has it.
    """

    trees: Trees
    links: Links
    clock: Clock
    identity: int
    mend: bool
    found: BucketDiff
    on_unmatched: Callable[[Sequence[Sighting]], Awaitable[None]] | None = None
    """Called with each page of local entries for which the other region has a different write, or none."""
    partial: frozenset[RegionId] = frozenset()
    """The compared regions that store only part of the bucket."""
    _oldest_here: dict[str, int] = field(default_factory=dict)
    _oldest_there: dict[str, int] = field(default_factory=dict)

    async def run(self, first_leaf: int, *, pause_at: float) -> int:
        """Compares until the monotonic time `pause_at`, and returns the leaf to resume from, or LEAVES when done.

        Raises whatever `Trees` and `Links` raise.
        """
        diff, bucket = self.found, self.found.bucket
        local = await self.trees.nodes(bucket, self.identity)
        diff.here = root_of(local)
        answer = await self._send_request(CompareRoot(bucket=bucket, identity=self.identity, root=diff.here))
        diff.there = answer.root
        if diff.here == diff.there:
            return LEAVES
        branches = tuple(_find_differing_nodes(local, answer.branches, first_leaf // FANOUT))
        for first in range(0, len(branches), BRANCHES_AT_ONCE):
            batch = branches[first : first + BRANCHES_AT_ONCE]
            local = await self.trees.nodes(bucket, self.identity, batch)
            remote = await self._send_request(TellLeaves(bucket=bucket, identity=self.identity, branches=batch))
            for leaves in _batch_leaves(_find_differing_nodes(local, remote.nodes, first_leaf)):
                request = TellSightings(bucket=bucket, identity=self.identity, leaves=leaves, after=None)
                while (last_slot := await self._compare_page(request)) is not None:
                    request = replace(request, after=last_slot)
                if self.clock.monotonic() >= pause_at:
                    return leaves[-1] + 1
        return LEAVES

    async def _compare_page(self, ask: TellSightings) -> Slot | None:
        """Compares one page of entries from each region.

        Returns the last position that both pages cover, or None if no entries follow.
        """
        region = self.found.region
        pages = (
            await self.trees.list_entries(region, ask),
            await self._send_request(ask),
            await self.trees.list_entries(region, ask),
        )
        ends = [page.sightings[-1].slot if page.sightings else None for page in pages if page.more]
        last_slot = min(ends, key=leaf_sort_key, default=None)
        if ends and leaf_sort_key(last_slot) <= leaf_sort_key(ask.after):
            raise Corrupt("geo.malformed", f"region {region.name} sent a page that does not advance the cursor")
        before, remote, after = (
            {
                entry.slot: entry
                for entry in page.sightings
                if not ends or leaf_sort_key(entry.slot) <= leaf_sort_key(last_slot)
            }
            for page in pages
        )
        differences = [
            *_find_differences(_select_expected_entries(before, remote, self._oldest_there), remote, lacked_here=False),
            *_find_differences(_select_expected_entries(remote, after, self._oldest_here), after, lacked_here=True),
        ]
        for entry in differences:
            self.found.add_difference(
                replace(entry, cause=Cause.UNDER_WAY, relayed=True) if self._is_relayed(entry) else entry
            )
        if self.on_unmatched is not None:
            await self.on_unmatched(
                [entry for slot, entry in after.items() if slot not in remote or remote[slot].dot != entry.dot]
            )
        if self.mend:
            await self._repair([entry for entry in differences if entry.cause is Cause.MISSING])
        return last_slot

    def _is_relayed(self, difference: Difference) -> bool:
        """Returns whether the missing entry is a conflict resolution that its sender deliberately does not forward.

        The entry is then a tombstone that closes a conflict record. A region that stores only part of the bucket does
        not forward such tombstones, but records them as acknowledged. See `dwd.regions.replication.replacements`.
        """
        if difference.cause is not Cause.MISSING or not difference.newer.has_replacement:
            return False
        remote = {self.found.region.number}
        partial_sender = self.partial & remote if difference.lacked_here else self.partial - remote
        return bool(partial_sender - {region_of(difference.newer.dot)})

    async def _repair(self, missing: Sequence[Difference]) -> None:
        for lacked_here in (False, True):
            if slots := tuple(diff.newer.slot for diff in missing if diff.lacked_here == lacked_here):
                request = SendAgain(bucket=self.found.bucket, identity=self.identity, slots=slots)
                await (
                    self._send_request(request) if lacked_here else self.trees.queue_resend(self.found.region, request)
                )
                _RESENT_VERSIONS.add(len(slots), region=self.found.region.name)

    async def _send_request[A](self, request: Ask[A]) -> A:
        return await self.links.ask(self.found.region, request, deadline=self.clock.monotonic() + ASK_SECONDS)


def _select_expected_entries(
    sender: dict[Slot, Sighting], receiver: dict[Slot, Sighting], oldest: dict[str, int]
) -> dict[Slot, Sighting]:
    """Returns the sender's entries that the receiver should have.

    An entry that the bucket's rules leave out is expected only if the receiver has that version, or an older version of
    the object. `oldest` maps each object key to the `version_sort_key` of the receiver's oldest version. That map is
    updated in place for the next page.
    """
    for key in oldest.keys() - {slot.key for slot in (*sender, *receiver)}:
        del oldest[key]
    live_ranks = {slot: version_sort_key(slot, entry.dated) for slot, entry in receiver.items() if not entry.deleted}
    for slot, rank in live_ranks.items():
        if rank:
            oldest[slot.key] = min(rank, oldest.get(slot.key, rank))
    return {
        slot: entry
        for slot, entry in sender.items()
        if not entry.left_out
        or slot in live_ranks
        or oldest.get(slot.key, math.inf) < version_sort_key(slot, entry.dated)
    }


def _find_differences(
    sender: dict[Slot, Sighting], receiver: dict[Slot, Sighting], *, lacked_here: bool
) -> Iterator[Difference]:
    """Yields the entries that the receiver lacks.

    The sender's tombstone is skipped if the receiver has no live version for it to delete. The receiver may already
    have applied and garbage-collected that tombstone.
    """
    for slot, entry in sender.items():
        received = receiver.get(slot)
        if entry.deleted and (received is None or received.deleted):
            continue
        if received is not None and received.rank > entry.rank:
            continue
        if (
            received is None
            or received.rank < entry.rank
            or not all(covers(received.edits, dot) for dot in entry.edits)
        ):
            yield Difference(newer=entry, lacked_here=lacked_here, cause=_CAUSES[entry.delivery])
        elif received.etag != entry.etag and not lacked_here:
            yield Difference(newer=entry, lacked_here=False, cause=Cause.DAMAGED)


def _find_differing_nodes(mine: Sequence[TreeNode], theirs: Sequence[TreeNode], first: int) -> dict[int, int]:
    """Returns the Merkle nodes that differ between the regions, in order, starting at node number `first`.

    The result maps each node's number to the larger of the two regions' version counts for that node.
    """
    differing = sorted((node.number, node.versions) for node in set(mine) ^ set(theirs))
    return {number: versions for number, versions in differing if number >= first}


def _batch_leaves(versions_by_leaf: dict[int, int]) -> Iterator[tuple[int, ...]]:
    """Yields the Merkle leaves in batches whose versions fill about one page of entries."""
    batch: list[int] = []
    rows = 0
    for leaf, versions in versions_by_leaf.items():
        if batch and rows + versions > anti_entropy.PAGE_ROWS:
            yield tuple(batch)
            batch, rows = [], 0
        batch.append(leaf)
        rows += versions
    if batch:
        yield tuple(batch)
