"""Keeps a region from voting while it may have lost votes, and recovers them from the other voters.

Old disks look like good ones, so only a running process can know that nothing was lost.

Invariants:
* a node is sure of a bucket's votes once it has relearned, or a sure node of its region has vouched since it started;
* every other holder aborts its running vote counts before any vote is copied. So a majority that includes a lost
  vote was complete by then, and another of its voters reports it;
* a voter reports what it has even while it is unsure, so regions that start together do not wait for each other.
Source: Michael et al. 2017, "Recovering shared objects without stable storage".
Hazard: a vote is lost if all who cast it go back to old disks before one of them has relearned.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvariantViolation, Unavailable
from dwd.base.ids import GroupId, RegionId
from dwd.base.regions import Region
from dwd.base.strong_buckets import Pact
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.strong.commands import AdoptVotes, GetPactMarks, ListVotes
from dwd.meta.core.shard.strong.rows import NamedVote, PactMark
from dwd.regions.strong.core import bucket_config
from dwd.regions.strong.messages import AskMemory, AskToRecount, AskVotes
from dwd.regions.strong.quorum_client import QuorumClient
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.worker import Progress

GRACE_SECONDS = 3.0
"""For so long after a node has asked to be vouched for, requests wait instead of being refused."""
AGAIN_SECONDS = 0.1
PACTS_AT_ONCE = 16

_log = structlog.get_logger("dwd.strong")


@dataclass(slots=True, kw_only=True)
class _RecoveryState:
    """The recovery progress for one strong bucket. None of it may outlive the process."""

    sure: bool = False
    doubted: int = 0
    """The log index at which it asked to be vouched for."""
    grace_until: float = 0.0
    recounting: set[RegionId] = field(default_factory=set)
    after: dict[RegionId, str] = field(default_factory=dict)
    done: set[RegionId] = field(default_factory=set)
    excused: set[RegionId] = field(default_factory=set)
    trouble: str = ""


class VoteRecovery:
    """Implements `Worker`. Every node vouches; the one that leads the bucket's first shard relearns."""

    name = "strong.relearn"
    idle_seconds = 1.0

    def __init__(self, *, meta: MetaClient, quorums: QuorumClient, clock: Clock) -> None:
        self._meta, self._quorums, self._clock = meta, quorums, clock
        self._recalls: defaultdict[int, _RecoveryState] = defaultdict(_RecoveryState)

    async def require(self, pact: Pact) -> None:
        """Returns if this region may vote. Raises Unavailable geo.relearning."""
        while obstacle := await self.obstacle(pact):
            if self._clock.monotonic() >= self._recalls[pact.era].grace_until:
                raise Unavailable(
                    "geo.relearning",
                    f"{obstacle}; see `dwctl geo bucket {pact.bucket}`",
                    hint="bring every voter back online, or specify a lost one with --relearn-without",
                )
            await asyncio.sleep(AGAIN_SECONDS)

    async def obstacle(self, pact: Pact) -> str:
        """Returns why this region may not vote; nothing if it may."""
        recall = self._recalls[pact.era]
        if not recall.sure and not recall.doubted:
            recall.doubted = await self._quorums.mark(pact, PactMark.DOUBTED)
            recall.grace_until = self._clock.monotonic() + GRACE_SECONDS
        if recall.sure or (await self._quorums.marks(pact)).vouched > recall.doubted:
            recall.sure = True
            return ""
        trouble = f" ({recall.trouble})" if recall.trouble else ""
        return f"the region has restarted and must relearn its votes from all other voters{trouble}"

    def excuse(self, pact: Pact, regions: tuple[RegionId, ...]) -> None:
        """Lets this process relearn without those of the regions that fail to answer."""
        self._recalls[pact.era].excused.update(set(regions).intersection(pact.voters))

    async def work(self) -> Progress:
        federation, more = self._quorums.federation(), []
        pacts = {one.era: one for one in federation.charter.pacts if federation.own.number in one.voters}
        for era in self._recalls.keys() - pacts.keys():
            del self._recalls[era]

        async def tend(pact: Pact) -> None:
            try:
                more.append(await self._tend(pact))
            except InvariantViolation:
                raise
            except DwError as error:  # a worker that fails would rest, while other nodes wait for its word
                self._recalls[pact.era].trouble = error.message

        await for_each_concurrent(pacts.values(), tend, at_once=min(len(pacts), PACTS_AT_ONCE))
        return Progress.BUSY if any(more) else Progress.IDLE

    async def relearn(self, pact: Pact) -> None:
        """Copies a page of votes from each other voter, and becomes sure after the last. Raises Unavailable."""
        recall = self._recalls[pact.era]
        if not recall.sure:
            await self._with_others(pact, recall, self._interrupt)
            await self._with_others(pact, recall, self._copy)
            recall.trouble = ""
            if not self._left(pact, recall):
                await self._quorums.mark(pact, PactMark.VOUCHED)
                recall.sure = True

    async def _tend(self, pact: Pact) -> bool:
        group = self._quorums.first_shard(pact)
        if not await self.obstacle(pact):
            query = GetPactMarks(bucket=pact.bucket, era=pact.era)
            marks = await self._meta.read_nearby(group, query, deadline=self._quorums.soon())
            if marks.doubted > marks.vouched:
                await self._quorums.mark(pact, PactMark.VOUCHED)
        elif self._meta.leads(group) or self._recalls[pact.era].excused:
            await self.relearn(pact)
            return True
        return False

    def _left(self, pact: Pact, recall: _RecoveryState) -> list[Region]:
        federation = self._quorums.federation()
        done = {federation.own.number, *recall.done}
        return [region for region in bucket_config.voters(federation.charter, pact) if region.number not in done]

    async def _with_others(
        self, pact: Pact, recall: _RecoveryState, step: Callable[[Pact, _RecoveryState, Region], Awaitable[None]]
    ) -> None:
        left = self._left(pact, recall)

        async def take(region: Region) -> None:
            try:
                await step(pact, recall, region)
            except InvariantViolation:
                raise
            except DwError as error:
                if region.number not in recall.excused:
                    raise Unavailable("geo.relearning", f"waiting for {region.name}: {error.message}") from error
                _log.warning("relearning votes without one voter", bucket=pact.bucket, region=region.name)
                recall.done.add(region.number)

        await for_each_concurrent(left, take, at_once=len(left))

    async def _interrupt(self, pact: Pact, recall: _RecoveryState, region: Region) -> None:
        if region.number in pact.holders and region.number not in recall.recounting:
            # A region whose answers get lost must not be interrupted again and again.
            await self._quorums.ask(AskMemory(bucket=pact.bucket, era=pact.era), region)
            await self._quorums.ask(AskToRecount(bucket=pact.bucket, era=pact.era), region)
            recall.recounting.add(region.number)

    async def _copy(self, pact: Pact, recall: _RecoveryState, region: Region) -> None:
        query = ListVotes(bucket=pact.bucket, era=pact.era, after=recall.after.get(region.number, ""))
        votes = (await self._quorums.ask(AskVotes(query=query), region)).votes
        by_shard: defaultdict[GroupId, list[NamedVote]] = defaultdict(list)
        for one in votes:
            by_shard[self._meta.view.group_of(pact.bucket, one.key)].append(one)
        own = self._quorums.federation().own.number
        for group, some in by_shard.items():
            command = AdoptVotes(bucket=pact.bucket, era=pact.era, region=own, votes=tuple(some))
            await self._meta.shard(group, command, deadline=self._quorums.soon())
        if votes:
            recall.after[region.number] = votes[-1].key
        else:
            recall.done.add(region.number)
