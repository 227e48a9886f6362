"""Compares one bucket's Merkle tree with another region's: the roots and branches, then leaves, then entries.

Writes go on meanwhile. A version counts as missing only if its sender had recorded the acknowledgement before the
receiver was read. So this region is read first, and read again for what it seems to lack itself.
"""

from __future__ import annotations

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
from dwd.meta.core.shard.replication.anti_entropy import place_of
from dwd.meta.core.shard.replication.filters import rank_of
from dwd.meta.core.shard.replication.queries import Delivery, Sighting, TreeNode
from dwd.meta.core.shard.replication.rows import Slot
from dwd.regions.membership.ports import A, Ask, Links
from dwd.regions.replication.object_replicator import ASK_SECONDS
from dwd.regions.replication.tree import CompareRoot, SendAgain, TellLeaves, TellSightings, Trees, root_of
from dwd.runtime.observability.metrics import Audience, counter

BRANCHES_AT_ONCE = 16
EXAMPLES_MAX = 25
"""Differences of each cause that are named. All are counted."""

_MENDED = counter(
    "dwd.geo.mended",
    "Versions that a comparison found missing and queued for resending",
    "{change}",
    labels=("region",),
    needed_by=Audience.ON_CALL,
)


class Cause(StrEnum):
    """Why two regions differ in a slot."""

    DAMAGED = "damaged"
    """Both hold the same write, with different ETags. Only writing it again helps."""
    MISSING = "missing"
    """One lacks what it had acknowledged, and nothing is sending it."""
    REFUSED = "refused"
    UNDER_WAY = "under way"


_CAUSES = {Delivery.ACKNOWLEDGED: Cause.MISSING, Delivery.UNDER_WAY: Cause.UNDER_WAY, Delivery.PARKED: Cause.REFUSED}


@frozen
class Difference:
    """`newer` is what one side lacks: this region if `lacked_here`."""

    newer: Sighting
    lacked_here: bool
    cause: Cause
    relayed: bool = False
    """It closes a conflict record, and a partial region leaves its delivery to the decider. No proof waits for it."""


@dataclass(slots=True, kw_only=True)
class BucketDiff:
    """What a comparison has found so far. `oldest` is the stamp of the first change that is missing or under way."""

    bucket: str
    region: Region
    here: TreeNode | None = None
    there: TreeNode | None = None
    counts: Counter[Cause] = field(default_factory=Counter)
    examples: list[Difference] = field(default_factory=list)
    oldest: int = 0
    trouble: DwError | None = None
    by_rules: bool = False
    """One side holds a part of the bucket. Then roots may differ, and the entries alone tell."""

    def note(self, difference: Difference) -> None:
        """Counts a difference, and keeps it if it is among the first of its cause."""
        self.counts[difference.cause] += 1
        if self.counts[difference.cause] <= EXAMPLES_MAX:
            self.examples.append(difference)
        if difference.cause in {Cause.MISSING, Cause.UNDER_WAY} and not difference.relayed:
            self.oldest = min(self.oldest or difference.newer.since, difference.newer.since)


@frozen
class Comparison:
    """Fills `found`. With `mend`, what is missing on either side enters the retry queue of the other."""

    trees: Trees
    links: Links
    clock: Clock
    identity: int
    mend: bool
    found: BucketDiff
    on_unmatched: Callable[[Sequence[Sighting]], Awaitable[None]] | None = None
    """It is given, page by page, the entries of this region in whose slots the other has another write or none."""
    partial: frozenset[RegionId] = frozenset()
    """Those of the two regions that hold a part of the bucket."""
    _oldest_here: dict[str, int] = field(default_factory=dict)
    _oldest_there: dict[str, int] = field(default_factory=dict)

    async def run(self, first_leaf: int, *, pause_at: float) -> int:
        """Returns the leaf to go on with, or LEAVES at the end. Raises as `Trees` and `Links` do."""
        found, bucket = self.found, self.found.bucket
        mine = await self.trees.nodes(bucket, self.identity)
        found.here = root_of(mine)
        answer = await self._ask(CompareRoot(bucket=bucket, identity=self.identity, root=found.here))
        found.there = answer.root
        if found.here == found.there:
            return LEAVES
        branches = tuple(_unequal(mine, answer.branches, first_leaf // FANOUT))
        for first in range(0, len(branches), BRANCHES_AT_ONCE):
            some = branches[first : first + BRANCHES_AT_ONCE]
            mine = await self.trees.nodes(bucket, self.identity, some)
            theirs = await self._ask(TellLeaves(bucket=bucket, identity=self.identity, branches=some))
            for leaves in _batches(_unequal(mine, theirs.nodes, first_leaf)):
                ask = TellSightings(bucket=bucket, identity=self.identity, leaves=leaves, after=None)
                while (reached := await self._page(ask)) is not None:
                    ask = replace(ask, after=reached)
                if self.clock.monotonic() >= pause_at:
                    return leaves[-1] + 1
        return LEAVES

    async def _page(self, ask: TellSightings) -> Slot | None:
        """Compares as far as the pages of both sides reach. Returns that slot, or None at the end of the leaves."""
        region = self.found.region
        pages = (await self.trees.sightings(region, ask), await self._ask(ask), await self.trees.sightings(region, ask))
        ends = [page.sightings[-1].slot if page.sightings else None for page in pages if page.more]
        reached = min(ends, key=place_of, default=None)
        if ends and place_of(reached) <= place_of(ask.after):
            raise Corrupt("geo.malformed", f"region {region.name} sent a page that does not advance the cursor")
        before, theirs, after = (
            {one.slot: one for one in page.sightings if not ends or place_of(one.slot) <= place_of(reached)}
            for page in pages
        )
        differences = [
            *_lacking(_meant(before, theirs, self._oldest_there), theirs, lacked_here=False),
            *_lacking(_meant(theirs, after, self._oldest_here), after, lacked_here=True),
        ]
        for one in differences:
            self.found.note(replace(one, cause=Cause.UNDER_WAY, relayed=True) if self._is_relayed(one) else one)
        if self.on_unmatched is not None:
            await self.on_unmatched([one for at, one in after.items() if at not in theirs or theirs[at].dot != one.dot])
        if self.mend:
            await self._repair([one for one in differences if one.cause is Cause.MISSING])
        return reached

    def _is_relayed(self, one: Difference) -> bool:
        """A partial region counts such a tombstone as acknowledged although it waits
        (`dwd.regions.replication.replacements`).
        """
        if one.cause is not Cause.MISSING or not one.newer.has_replacement:
            return False
        other = {self.found.region.number}
        partial_sender = self.partial & other if one.lacked_here else self.partial - other
        return bool(partial_sender - {region_of(one.newer.dot)})

    async def _repair(self, missing: Sequence[Difference]) -> None:
        for lacked_here in (False, True):
            if slots := tuple(one.newer.slot for one in missing if one.lacked_here == lacked_here):
                ask = SendAgain(bucket=self.found.bucket, identity=self.identity, slots=slots)
                await (self._ask(ask) if lacked_here else self.trees.send_again(self.found.region, ask))
                _MENDED.add(len(slots), region=self.found.region.name)

    async def _ask(self, request: Ask[A]) -> A:
        return await self.links.ask(self.found.region, request, deadline=self.clock.monotonic() + ASK_SECONDS)


def _meant(
    sender: dict[Slot, Sighting], receiver: dict[Slot, Sighting], oldest: dict[str, int]
) -> dict[Slot, Sighting]:
    """Returns what the receiver is to hold. `oldest` has the rank of its first version of each key, and carries that
    from page to page.
    """
    for key in oldest.keys() - {slot.key for slot in (*sender, *receiver)}:
        del oldest[key]
    living = {slot: rank_of(slot, one.dated) for slot, one in receiver.items() if not one.deleted}
    for slot, rank in living.items():
        if rank:
            oldest[slot.key] = min(rank, oldest.get(slot.key, rank))
    return {
        slot: one
        for slot, one in sender.items()
        if not one.left_out or slot in living or oldest.get(slot.key, math.inf) < rank_of(slot, one.dated)
    }


def _lacking(
    sender: dict[Slot, Sighting], receiver: dict[Slot, Sighting], *, lacked_here: bool
) -> Iterator[Difference]:
    """Yields what the receiver lacks. A tombstone with nothing to delete is no difference: it may be collected."""
    for slot, one in sender.items():
        held = receiver.get(slot)
        if one.deleted and (held is None or held.deleted):
            continue
        if held is not None and held.rank > one.rank:
            continue
        if held is None or held.rank < one.rank or not all(covers(held.edits, dot) for dot in one.edits):
            yield Difference(newer=one, lacked_here=lacked_here, cause=_CAUSES[one.delivery])
        elif held.etag != one.etag and not lacked_here:
            yield Difference(newer=one, lacked_here=False, cause=Cause.DAMAGED)


def _unequal(mine: Sequence[TreeNode], theirs: Sequence[TreeNode], first: int) -> dict[int, int]:
    """Returns the numbers from `first` on where the nodes differ, in order, each with the versions of the fuller."""
    differing = sorted((node.number, node.versions) for node in set(mine) ^ set(theirs))
    return {number: versions for number, versions in differing if number >= first}


def _batches(versions_by_leaf: dict[int, int]) -> Iterator[tuple[int, ...]]:
    """Yields the leaves in groups that fill about a page."""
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
