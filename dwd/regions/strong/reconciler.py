"""The worker that completes or cleans up unfinished requests to strongly consistent buckets.

No guarantee to clients depends on this worker.
"""

from collections.abc import Awaitable, Callable
from functools import partial

from dwd.base.errors import DwError, InvariantViolation
from dwd.base.ids import CONTROL_GROUP, GroupId, stamp_from_unix_ms
from dwd.base.regions import Region
from dwd.base.strong_buckets import Pact, PactState
from dwd.meta.core.shard.strong.commands import GetPactChores, SweepPacts
from dwd.objects.context import Context
from dwd.regions.strong.core import bucket_config
from dwd.regions.strong.core.decrees import Motion
from dwd.regions.strong.proposer import Proposer
from dwd.regions.strong.reader import StrongReader
from dwd.regions.strong.switch import Switch
from dwd.regions.strong.unused_votes import UnusedVotes
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.worker import Progress

DRAFT_MS_MAX = 6 * 3_600_000
"""The age at which a pending write that Paxos has not decided is withdrawn.

The withdrawal also goes through Paxos, so a wrong clock can at worst make a write fail.
"""
CHORE_SECONDS = 60.0
CHORES_AT_ONCE = 8


class StrongReconciler:
    """A `Worker` that maintains strongly consistent buckets.

    On the leader of the control Raft group, it finishes turning strong consistency on or off, and applies the values
    that Paxos has chosen. On each metadata shard's leader, it removes obsolete Paxos state and withdraws old pending
    writes.
    """

    name = "strong.keep"
    idle_seconds = 10.0

    def __init__(
        self, *, context: Context, proposer: Proposer, reading: StrongReader, switch: Switch, unused: UnusedVotes
    ) -> None:
        self._meta, self._clock = context.meta, context.clock
        self._proposer, self._reading, self._switch = proposer, reading, switch
        self.unused = unused

    async def work(self) -> Progress:
        """Runs each maintenance task once. Raises the first failure unless some task has more to do."""
        failures: list[DwError] = []
        more: list[bool] = []

        async def run(chore: Callable[[float], Awaitable[bool]]) -> None:
            try:
                more.append(await chore(self._clock.monotonic() + CHORE_SECONDS))
            except InvariantViolation:
                raise
            except DwError as error:  # the other chores need not wait for a region that is away
                failures.append(error)

        chores = self._list_tasks()
        await for_each_concurrent(chores, run, at_once=min(len(chores), CHORES_AT_ONCE))
        if failures and not any(more):
            raise failures[0]
        return Progress.BUSY if any(more) else Progress.IDLE

    def _list_tasks(self) -> list[Callable[[float], Awaitable[bool]]]:
        """Returns the maintenance tasks. Each takes a deadline, and returns whether it has more to do."""
        meta, federation = self._meta, self._meta.view.federation()
        chores: list[Callable[[float], Awaitable[bool]]] = []
        chores += [partial(self._clean_up_shard, group) for group in meta.shards() if meta.leads(group)]
        if federation is not None and meta.leads(CONTROL_GROUP):
            chores.append(self._remove_old_counts)
            for pact in federation.charter.pacts:
                if federation.own.number not in pact.holders:
                    continue
                if pact.state is not PactState.ACTIVE:
                    chores.append(partial(self._advance_config, pact))
                if pact.state is not PactState.OPENING:
                    chores += [partial(self._verify_initial_data, pact), partial(self._count_unused_votes, pact)]
                    chores += [
                        partial(self._catch_up, pact, voter) for voter in bucket_config.voters(federation.charter, pact)
                    ]
        return chores

    async def _advance_config(self, pact: Pact, deadline: float) -> bool:
        return not await self._switch.advance(pact, deadline=deadline)

    async def _verify_initial_data(self, pact: Pact, deadline: float) -> bool:
        await self._switch.verify_initial_data(pact, deadline=deadline)
        return False

    async def _count_unused_votes(self, pact: Pact, deadline: float) -> bool:
        await self.unused.continue_count(pact, deadline)
        return False

    async def _remove_old_counts(self, _deadline: float) -> bool:
        await self.unused.remove_obsolete_counts()
        return False

    async def _catch_up(self, pact: Pact, voter: Region, deadline: float) -> bool:
        after = ""
        while self._clock.monotonic() < deadline - CHORE_SECONDS / 2:
            after, _ = await self._reading.catch_up(pact, voter, after, deadline=deadline)
            if not after:
                return False
        return True

    async def _clean_up_shard(self, group: GroupId, deadline: float) -> bool:
        query = GetPactChores(before=stamp_from_unix_ms(self._clock.unix_ms() - DRAFT_MS_MAX))
        chores = await self._meta.read_nearby(group, query, deadline=deadline)
        if chores.sweep:
            await self._meta.shard(group, SweepPacts(), deadline=deadline)
        more = chores.sweep
        for old in chores.drafts:
            pact = self._meta.view.get_strong_config(old.bucket)
            if pact is not None and pact.state is PactState.ACTIVE:
                motion = Motion(draft=old.draft, withdrawn=True)
                chosen = await self._proposer.decide(pact, old.key, motion, deadline=deadline)
                await self._meta.keyed(chosen, deadline=deadline)
                more = True
        return more
