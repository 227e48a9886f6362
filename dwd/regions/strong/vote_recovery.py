"""Keeps a region from voting while it may have lost Paxos votes, and recovers them from the other voters.

Rolled-back disks look like current ones. So after a restart, a node cannot tell from its disks whether votes were lost.

Invariants:
* After it starts, a node trusts the region's votes only once it has recovered them from the other voters.
  Alternatively, another node of the region that already trusts them can confirm them.
* Before any vote is copied, every other region that stores the bucket restarts the Paxos rounds that it is running. So
  a lost vote can count toward a majority only if that majority was already complete. Another voter of that majority
  then has the same vote, and this region recovers it from that voter.
* A voter reports its votes even while it is recovering, so regions that start together do not wait for each other.

Source: Michael et al. 2017, "Recovering shared objects without stable storage".
Hazard: a vote is lost if all regions that cast it go back to old disks before any of them has recovered it.
"""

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
"""How long requests wait for this region's votes to be confirmed as intact, before they fail.

The time starts when this node asks the other nodes for that confirmation.
"""
AGAIN_SECONDS = 0.1
PACTS_AT_ONCE = 16

_log = structlog.get_logger("dwd.strong")


@dataclass(slots=True, kw_only=True)
class _RecoveryState:
    """The recovery progress for one strongly consistent bucket.

    It must never be persisted, because the votes must be checked again after every restart.
    """

    sure: bool = False
    doubted: int = 0
    """The Raft log index at which this node asked the region's other nodes to confirm that the votes are intact."""
    grace_until: float = 0.0
    recounting: set[RegionId] = field(default_factory=set)
    after: dict[RegionId, str] = field(default_factory=dict)
    done: set[RegionId] = field(default_factory=set)
    excused: set[RegionId] = field(default_factory=set)
    trouble: str = ""


class VoteRecovery:
    """A `Worker` that recovers Paxos votes that this region may have lost in a restart.

    The leader of the bucket's first shard copies the votes from the other regions. Any node that has already recovered
    can confirm to other local nodes that the votes are intact.
    """

    name = "strong.relearn"
    idle_seconds = 1.0

    def __init__(self, *, meta: MetaClient, quorums: QuorumClient, clock: Clock) -> None:
        self._meta, self._quorums, self._clock = meta, quorums, clock
        self._recalls: defaultdict[int, _RecoveryState] = defaultdict(_RecoveryState)

    async def require(self, pact: Pact) -> None:
        """Waits briefly until this region may vote. Raises Unavailable geo.relearning otherwise."""
        while obstacle := await self.find_blocker(pact):
            if self._clock.monotonic() >= self._recalls[pact.era].grace_until:
                raise Unavailable(
                    "geo.relearning",
                    f"{obstacle}; see `dwctl geo bucket {pact.bucket}`",
                    hint="bring every voter back online, or specify a lost one with --relearn-without",
                )
            await asyncio.sleep(AGAIN_SECONDS)

    async def find_blocker(self, pact: Pact) -> str:
        """Returns why this region may not vote, or an empty string if it may."""
        state = self._recalls[pact.era]
        if not state.sure and not state.doubted:
            state.doubted = await self._quorums.set_marker(pact, PactMark.DOUBTED)
            state.grace_until = self._clock.monotonic() + GRACE_SECONDS
        if state.sure or (await self._quorums.read_markers(pact)).vouched > state.doubted:
            state.sure = True
            return ""
        detail = f" ({state.trouble})" if state.trouble else ""
        return f"the region has restarted and must relearn its votes from all other voters{detail}"

    def allow_skipping(self, pact: Pact, regions: tuple[RegionId, ...]) -> None:
        """Allows this process to recover its votes without the given regions, if they do not answer."""
        self._recalls[pact.era].excused.update(set(regions).intersection(pact.voters))

    async def work(self) -> Progress:
        """Advances vote recovery for each strongly consistent bucket in which this region votes."""
        federation, more = self._quorums.federation(), []
        configs = {config.era: config for config in federation.charter.pacts if federation.own.number in config.voters}
        for era in self._recalls.keys() - configs.keys():
            del self._recalls[era]

        async def advance(pact: Pact) -> None:
            try:
                more.append(await self._advance_recovery(pact))
            except InvariantViolation:
                raise
            except DwError as error:  # a worker that fails backs off, while other nodes wait for it
                self._recalls[pact.era].trouble = error.message

        await for_each_concurrent(configs.values(), advance, at_once=min(len(configs), PACTS_AT_ONCE))
        return Progress.BUSY if any(more) else Progress.IDLE

    async def recover_votes(self, pact: Pact) -> None:
        """Copies a page of votes from each other voter. Recovery ends after the last page. Raises Unavailable."""
        state = self._recalls[pact.era]
        if not state.sure:
            await self._for_remaining_voters(pact, state, self._request_round_restart)
            await self._for_remaining_voters(pact, state, self._copy_votes)
            state.trouble = ""
            if not self._list_remaining_voters(pact, state):
                await self._quorums.set_marker(pact, PactMark.VOUCHED)
                state.sure = True

    async def _advance_recovery(self, pact: Pact) -> bool:
        group = self._quorums.first_shard(pact)
        if not await self.find_blocker(pact):
            query = GetPactMarks(bucket=pact.bucket, era=pact.era)
            marks = await self._meta.read_nearby(group, query, deadline=self._quorums.new_deadline())
            if marks.doubted > marks.vouched:
                await self._quorums.set_marker(pact, PactMark.VOUCHED)
        elif self._meta.leads(group) or self._recalls[pact.era].excused:
            await self.recover_votes(pact)
            return True
        return False

    def _list_remaining_voters(self, pact: Pact, recall: _RecoveryState) -> list[Region]:
        federation = self._quorums.federation()
        done = {federation.own.number, *recall.done}
        return [region for region in bucket_config.voters(federation.charter, pact) if region.number not in done]

    async def _for_remaining_voters(
        self, pact: Pact, state: _RecoveryState, step: Callable[[Pact, _RecoveryState, Region], Awaitable[None]]
    ) -> None:
        remaining = self._list_remaining_voters(pact, state)

        async def run_step(region: Region) -> None:
            try:
                await step(pact, state, region)
            except InvariantViolation:
                raise
            except DwError as error:
                if region.number not in state.excused:
                    raise Unavailable("geo.relearning", f"waiting for {region.name}: {error.message}") from error
                _log.warning(
                    "relearning votes without one voter",
                    bucket=pact.bucket,
                    region=region.name,
                    hint="see `dwctl region health`",
                )
                state.done.add(region.number)

        await for_each_concurrent(remaining, run_step, at_once=len(remaining))

    async def _request_round_restart(self, pact: Pact, state: _RecoveryState, region: Region) -> None:
        if region.number in pact.holders and region.number not in state.recounting:
            # A region whose answers get lost must not be interrupted again and again.
            await self._quorums.ask(AskMemory(bucket=pact.bucket, era=pact.era), region)
            await self._quorums.ask(AskToRecount(bucket=pact.bucket, era=pact.era), region)
            state.recounting.add(region.number)

    async def _copy_votes(self, pact: Pact, state: _RecoveryState, region: Region) -> None:
        query = ListVotes(bucket=pact.bucket, era=pact.era, after=state.after.get(region.number, ""))
        votes = (await self._quorums.ask(AskVotes(query=query), region)).votes
        by_shard: defaultdict[GroupId, list[NamedVote]] = defaultdict(list)
        for vote in votes:
            by_shard[self._meta.view.group_of(pact.bucket, vote.key)].append(vote)
        own = self._quorums.federation().own.number
        for group, batch in by_shard.items():
            command = AdoptVotes(bucket=pact.bucket, era=pact.era, region=own, votes=tuple(batch))
            await self._meta.shard(group, command, deadline=self._quorums.new_deadline())
        if votes:
            state.after[region.number] = votes[-1].key
        else:
            state.done.add(region.number)
