"""Implements the Paxos proposer for strongly consistent buckets. Each key is decided separately.

Any node of any region that stores the bucket can propose. There is no leader and no lease.

Invariant: every value that a call returns was chosen by Paxos. It includes the effect of every value that was chosen
for the key before the call began.
"""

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
"""The maximum number of chosen values that this node announces to other regions at the same time.

Values beyond the limit are not announced. Other regions learn them when they next read the key or catch up.
"""

_ROUNDS = counter(
    "dwd.geo.strong.rounds",
    "Voting rounds on keys of strong buckets, by outcome",
    "{ballot}",
    labels=("outcome",),
    needed_by=Audience.DEVELOPERS,
)


class Proposer:
    """This node's Paxos proposer. Its methods raise Unavailable geo.no_quorum or Busy geo.key_contended."""

    def __init__(self, *, context: Context, quorums: QuorumClient, rng: Rng) -> None:
        self._meta, self._clock, self._tasks = context.meta, context.clock, context.tasks
        self._quorums, self._rng = quorums, rng
        self._key_locks: WeakValueDictionary[tuple[int, str], asyncio.Lock] = WeakValueDictionary()
        self._announcements: set[asyncio.Task[object]] = set()

    async def read_local_state(self, pact: Pact, key: str, draft: Stamp = NO_DOT, *, deadline: float) -> Footing:
        """Reads the local state of the key and of the pending write `draft`."""
        await self._quorums.require_initial_data(pact)
        query = GetFooting(bucket=pact.bucket, key=key, era=pact.era, draft=draft)
        return await self._meta.read_key(pact.bucket, key, query, deadline=deadline)

    async def read_chosen(self, pact: Pact, key: str, *, ballot_min: int = 0, deadline: float) -> EnactDecree | None:
        """Returns the key's chosen value, or None if the key is unchanged since the bucket became strongly consistent.

        If a write is in progress, it is completed with that write's ballot number. A higher ballot would force the
        writer to restart.
        """
        request = AskVote(query=GetVote(bucket=pact.bucket, key=key, era=pact.era))
        votes = await self._quorums.ask_majority(pact, request, deadline=deadline)
        top = decrees.newest(votes)
        if top.accepted >= ballot_min:
            if not top.accepted:
                return None
            vote = CastVote(bucket=pact.bucket, key=key, era=pact.era, ballot=top.accepted, decree=top.decree)
            if decrees.is_chosen(votes) or not await self._run_accept_phase(pact, vote, deadline):
                return _make_apply_command(vote, top.decree)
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
        """Runs Paxos until a value is chosen that accepts or rejects the proposal `motion`, and returns that value.

        `moved` is called as soon as the proposal may take effect, even if this call then fails.
        """
        lock = self._key_locks.setdefault((pact.era, key), asyncio.Lock())  # rivals on one node only hinder each other
        with suppress(TimeoutError):
            async with asyncio.timeout(deadline - self._clock.monotonic()), lock:
                chosen = await self._run_rounds(pact, key, motion, above, moved, deadline)
                self._announce(pact, chosen)
                return chosen
        raise contention_error()

    async def _run_rounds(
        self, pact: Pact, key: str, motion: Motion | None, above: int, moved: Callable[[], None], deadline: float
    ) -> EnactDecree:
        # Read before any promise: if a majority then has no decree, this is the key from before the strong config.
        local = await self.read_local_state(pact, key, deadline=deadline)
        highest, lost = max(above, local.promised), 0
        while True:
            began = self._clock.monotonic()
            ballot = decrees.next_ballot(highest, self._rng.bits(decrees.BALLOT_RANDOM_BITS), lost)
            draft = NO_DOT if motion is None else motion.draft
            vote = CastVote(bucket=pact.bucket, key=key, era=pact.era, ballot=ballot, draft=draft)
            replies = await self._quorums.ask_majority(pact, AskToVote(command=vote), deadline=deadline)
            highest = max(reply.vote.promised for reply in replies)
            if all(reply.granted for reply in replies):
                top = decrees.newest([reply.vote for reply in replies])
                before = top.decree if top.accepted else local.shown
                decree = before if motion is None else decrees.amended(before, motion)
                if decree != before:
                    moved()
                if not (highest := await self._run_accept_phase(pact, replace(vote, decree=decree), deadline)):
                    _ROUNDS.add(outcome="chosen")
                    return _make_apply_command(vote, decree)
            _ROUNDS.add(outcome="overtaken")
            lost += 1
            pause = min(2 * lost * (self._clock.monotonic() - began), RIVAL_PAUSE_SECONDS_MAX)
            await asyncio.sleep(self._rng.uniform(0, pause))
            highest = max(highest, (await self.read_local_state(pact, key, deadline=deadline)).promised)

    async def _run_accept_phase(self, pact: Pact, vote: CastVote, deadline: float) -> int:
        """Asks a majority to accept a value. Returns 0 if it is chosen, and otherwise the competing ballot."""
        replies = await self._quorums.ask_majority(pact, AskToVote(command=vote), deadline=deadline)
        return max((max(reply.vote.promised, vote.ballot) for reply in replies if not reply.granted), default=0)

    def _announce(self, pact: Pact, chosen: EnactDecree) -> None:
        """Announces a chosen value in the background, best effort. It saves other voters a round at their next read."""
        quorums = self._quorums
        others = [region for region in quorums.federation().other_regions() if region.number in pact.voters]
        if len(self._announcements) < TELLING_MAX:
            notify = partial(quorums.ask, AskToEnact(command=chosen))
            with suppress(Busy, Unavailable):
                broadcast = quorums.run_until_quorum(len(others), others, notify, deadline=quorums.new_deadline())
                task = self._tasks.spawn(broadcast, name="strong.tell")
                self._announcements.add(task)
                task.add_done_callback(self._announcements.discard)


def contention_error() -> Busy:
    """Returns the error for a request that lost too many rounds to competing proposers."""
    return Busy("geo.key_contended", "the key is changing faster than the regions can vote on it", hint="try again")


def _make_apply_command(vote: CastVote, decree: Decree) -> EnactDecree:
    return EnactDecree(bucket=vote.bucket, key=vote.key, era=vote.era, ballot=vote.ballot, decree=decree)
