"""Runs Paxos for one key at a time. Any node of any holder proposes: there is no leader, and no lease.

Invariant: every decree that is returned was chosen, and includes all that were chosen before the call began.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from weakref import WeakValueDictionary

from dwd.base.clock import Rng
from dwd.base.crdt.register import NO_DOT
from dwd.base.errors import Busy, Unavailable
from dwd.base.ids import Stamp
from dwd.base.strong_buckets import Pact
from dwd.meta.core.shard.strong.commands import CastVote, EnactDecree, Footing, GetFooting, GetVote
from dwd.meta.core.shard.strong.rows import Decree
from dwd.objects.context import Context
from dwd.regions.strong.core import decrees
from dwd.regions.strong.core.decrees import Motion
from dwd.regions.strong.messages import AskToEnact, AskToVote, AskVote
from dwd.regions.strong.quorum_client import QuorumClient
from dwd.runtime.observability.metrics import Audience, counter

RIVAL_PAUSE_SECONDS_MAX = 2.0
TELLING_MAX = 256
"""Decrees that other regions are being told of. They find out about further ones by themselves."""

_ROUNDS = counter(
    "dwd.geo.strong.rounds",
    "Voting rounds on keys of strong buckets, by outcome",
    "{ballot}",
    labels=("outcome",),
    needed_by=Audience.DEVELOPERS,
)


class Proposer:
    """One for each node. Its methods raise Unavailable geo.no_quorum, Busy geo.key_contended."""

    def __init__(self, *, context: Context, quorums: QuorumClient, rng: Rng) -> None:
        self._meta, self._clock, self._tasks = context.meta, context.clock, context.tasks
        self._quorums, self._rng = quorums, rng
        self._turns: WeakValueDictionary[tuple[int, str], asyncio.Lock] = WeakValueDictionary()
        self._telling: set[asyncio.Task[object]] = set()

    async def footing(self, pact: Pact, key: str, draft: Stamp = NO_DOT, *, deadline: float) -> Footing:
        """Returns what this region has of the key and the draft."""
        await self._quorums.require_founded(pact)
        query = GetFooting(bucket=pact.bucket, key=key, era=pact.era, draft=draft)
        return await self._meta.read_key(pact.bucket, key, query, deadline=deadline)

    async def current(self, pact: Pact, key: str, *, ballot_min: int = 0, deadline: float) -> EnactDecree | None:
        """Returns the decree that holds; None where the key is as it was before the strong config.

        A write under way is helped along under its own ballot, so that readers seldom make writers begin again.
        """
        request = AskVote(query=GetVote(bucket=pact.bucket, key=key, era=pact.era))
        votes = await self._quorums.majority(pact, request, deadline=deadline)
        top = decrees.newest(votes)
        if top.accepted >= ballot_min:
            if not top.accepted:
                return None
            vote = CastVote(bucket=pact.bucket, key=key, era=pact.era, ballot=top.accepted, decree=top.decree)
            if decrees.is_chosen(votes) or not await self._rival(pact, vote, deadline):
                return _chosen(vote, top.decree)
        return await self.decide(pact, key, None, above=max(ballot_min, top.promised), deadline=deadline)

    async def decide(
        self,
        pact: Pact,
        key: str,
        motion: Motion | None,
        *,
        above: int = 0,
        moved: Callable[[], None] = lambda: None,
        deadline: float,
    ) -> EnactDecree:
        """Returns a new decree that is done with the motion. From the call of `moved` on, that may take effect."""
        turn = self._turns.setdefault((pact.era, key), asyncio.Lock())  # rivals on one node only hinder each other
        with suppress(TimeoutError):
            async with asyncio.timeout(deadline - self._clock.monotonic()), turn:
                chosen = await self._rounds(pact, key, motion, above, moved, deadline)
                self._announce(pact, chosen)
                return chosen
        raise contended()

    async def _rounds(
        self, pact: Pact, key: str, motion: Motion | None, above: int, moved: Callable[[], None], deadline: float
    ) -> EnactDecree:
        # Read before any promise: if a majority then has no decree, this is the key from before the strong config.
        footing = await self.footing(pact, key, deadline=deadline)
        highest, lost = max(above, footing.promised), 0
        while True:
            began = self._clock.monotonic()
            ballot = decrees.next_ballot(highest, self._rng.bits(decrees.BALLOT_RANDOM_BITS), lost)
            draft = NO_DOT if motion is None else motion.draft
            vote = CastVote(bucket=pact.bucket, key=key, era=pact.era, ballot=ballot, draft=draft)
            replies = await self._quorums.majority(pact, AskToVote(command=vote), deadline=deadline)
            highest = max(reply.vote.promised for reply in replies)
            if all(reply.granted for reply in replies):
                top = decrees.newest([reply.vote for reply in replies])
                before = top.decree if top.accepted else footing.shown
                decree = before if motion is None else decrees.amended(before, motion)
                if decree != before:
                    moved()
                if not (highest := await self._rival(pact, replace(vote, decree=decree), deadline)):
                    _ROUNDS.add(outcome="chosen")
                    return _chosen(vote, decree)
            _ROUNDS.add(outcome="overtaken")
            lost += 1
            pause = min(2 * lost * (self._clock.monotonic() - began), RIVAL_PAUSE_SECONDS_MAX)
            await asyncio.sleep(self._rng.uniform(0, pause))
            highest = max(highest, (await self.footing(pact, key, deadline=deadline)).promised)

    async def _rival(self, pact: Pact, vote: CastVote, deadline: float) -> int:
        """Puts a decree to the vote. Returns 0 once it is chosen, else the ballot that stood in its way."""
        replies = await self._quorums.majority(pact, AskToVote(command=vote), deadline=deadline)
        return max((max(reply.vote.promised, vote.ballot) for reply in replies if not reply.granted), default=0)

    def _announce(self, pact: Pact, chosen: EnactDecree) -> None:
        """Spares the other voters a round at their next read. Nobody waits for it, and nothing depends on it."""
        quorums = self._quorums
        others = [region for region in quorums.federation().others() if region.number in pact.voters]
        if len(self._telling) < TELLING_MAX:
            tell = partial(quorums.ask, AskToEnact(command=chosen))
            with suppress(Busy, Unavailable):
                telling = quorums.first(len(others), others, tell, deadline=quorums.soon())
                task = self._tasks.spawn(telling, name="strong.tell")
                self._telling.add(task)
                task.add_done_callback(self._telling.discard)


def contended() -> Busy:
    """Returns the error for a request that others overtook too often."""
    return Busy("geo.key_contended", "the key is changing faster than the regions can vote on it", hint="try again")


def _chosen(vote: CastVote, decree: Decree) -> EnactDecree:
    return EnactDecree(bucket=vote.bucket, key=vote.key, era=vote.era, ballot=vote.ballot, decree=decree)
