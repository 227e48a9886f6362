"""Transfers Raft leaderships for a failover job, and measures how long each group is interrupted.

The measurement starts just before the transfer is requested, and ends when the group answers a linearizable read. A new
leader answers such a read only after its first commit, so the result is an upper bound. Client requests wait during
that time, but do not fail.

Hazard: a transfer does not check that the requesting node still runs the job. If another node has taken over the job, a
late request from the former node can move a leadership again. It does no other harm.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Sequence

import structlog

from dwd.base.errors import DwError
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, GroupId, NodeId
from dwd.cluster.decommission.core.facts import GroupFacts
from dwd.cluster.decommission.core.quorum import format_group_names
from dwd.cluster.decommission.gather import Survey
from dwd.cluster.failover.core.successors import eligible_nodes, plan_failback_moves, plan_failover_moves
from dwd.cluster.failover.core.votes import plan_vote_moves
from dwd.cluster.failover.history import History
from dwd.meta.core.absences import find_nodes_barred_from_leading
from dwd.meta.core.audit.commands import GetTrailHead
from dwd.meta.core.control.lookup import node_name
from dwd.meta.core.control.queries import ListJobs
from dwd.meta.core.leaderships import Move
from dwd.meta.core.shard.queries import GetHoldings
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.leaderships import Leaderships

AT_ONCE = 8
HAND_OVER_SECONDS = 5.0
POLL_SECONDS = 1.0
TRIES_MAX = 5
"""The number of consecutive failed rounds after which `try_transfers` leaves the rest to the leader balancer."""
_NO_BUCKET = "-"

_log = structlog.get_logger("dwd.failover")


class LeaderHandover:
    """Transfers Raft leaderships. Every method is safe to repeat, also on another node."""

    def __init__(self, survey: Survey, leaderships: Leaderships, history: History) -> None:
        self._survey, self._leaderships, self._history = survey, leaderships, history
        self._meta, self._clock = survey.meta, survey.clock

    def get_eligible_nodes(self) -> frozenset[NodeId]:
        return eligible_nodes(self._meta.view.topology())

    def get_preferred_nodes(self) -> frozenset[NodeId]:
        """Returns the eligible nodes that the leader balancer also allows to lead, so it will not undo a transfer."""
        return self.get_eligible_nodes() - find_nodes_barred_from_leading(
            self._meta.view.topology(), self._clock.unix_ms()
        )

    async def transfer_away(self, job: RunningJob, going: Collection[NodeId]) -> None:
        """Transfers all leaderships away from the nodes in `going`, and retries until those nodes lead no group.

        While no transfer succeeds, the job's status names the groups that are left.
        """
        while True:
            groups = await self._survey.fleet.groups()
            left = [group.name for group in groups if group.leader in going]
            if not left:
                return
            if not await self._run_transfers(job, self.plan_moves_away(groups, going)):
                await job.report(
                    blocker=f"another voter to take over {format_group_names(left)}: see `dwctl raft status`"
                )
                await job.wait(POLL_SECONDS)

    def plan_moves_away(self, groups: Sequence[GroupFacts], going: Collection[NodeId]) -> tuple[Move, ...]:
        """Plans the next transfers away from the nodes in `going`. An only voter hands over its vote too."""
        moves = plan_failover_moves(groups, going, self.get_preferred_nodes()) or plan_failover_moves(
            groups, going, self.get_eligible_nodes()
        )
        return (*moves, *plan_vote_moves(self._meta.view.topology(), groups, going))

    async def transfer_back(self, job: RunningJob, coming: Collection[NodeId]) -> None:
        """Tries to give the returning nodes their share of leaderships."""
        await self.try_transfers(
            job, lambda groups: plan_failback_moves(groups, coming, self.get_preferred_nodes().union(coming))
        )

    async def try_transfers(self, job: RunningJob, moves_of: Callable[[Sequence[GroupFacts]], Sequence[Move]]) -> None:
        """Runs the leadership transfers that `moves_of` plans, until none is left or they keep failing.

        No group is transferred twice.
        """
        failures, moved = 0, set[GroupId]()
        while failures < TRIES_MAX:
            moves = [move for move in moves_of(await self._survey.fleet.groups()) if move.group not in moved]
            if not moves:
                return
            done = await self._run_transfers(job, moves)
            moved.update(done)
            failures = 0 if done else failures + 1
            if not done:
                await job.wait(POLL_SECONDS)

    async def _run_transfers(self, job: RunningJob, moves: Sequence[Move]) -> list[GroupId]:
        """Runs the transfers and returns the groups whose leadership moved.

        The control group, which is the Raft group for cluster-wide state, is transferred last and alone. Its pause then
        does not inflate the interruptions measured for other groups.
        """
        took: dict[Move, float] = {}
        shards = iter([move for move in moves if move.group != CONTROL_GROUP])

        async def transfer_each(todo: Iterable[Move]) -> None:
            for move in todo:
                try:
                    took[move] = await self._transfer_leadership(move)
                except DwError as error:
                    _log.info("leadership transfer failed", group=move.group, error=str(error))

        await job.wait(0)  # raises where the lease is gone
        await asyncio.gather(*(transfer_each(shards) for _ in range(AT_ONCE)))
        await transfer_each(move for move in moves if move.group == CONTROL_GROUP)
        topology = self._meta.view.topology()
        await self._history.record_transfers(
            job, [(node_name(topology, move.target), seconds) for move, seconds in took.items()]
        )
        return [move.group for move in took]

    async def _transfer_leadership(self, move: Move) -> float:
        """Transfers one leadership, and returns how many seconds the group was interrupted."""
        began = self._clock.monotonic()
        hand_over = self._leaderships.hand_over_vote if move.with_vote else self._leaderships.hand_over
        await hand_over(move.source, move.group, move.target, seconds=HAND_OVER_SECONDS)
        deadline = self._clock.monotonic() + HAND_OVER_SECONDS
        if move.group == CONTROL_GROUP:
            await self._meta.read(ListJobs(limit=1), deadline=deadline)
        elif move.group == AUDIT_GROUP:
            await self._meta.read_group(move.group, GetTrailHead(), deadline=deadline)
        else:
            await self._meta.read_group(move.group, GetHoldings(bucket=_NO_BUCKET), deadline=deadline)
        return self._clock.monotonic() - began
