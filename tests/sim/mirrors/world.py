"""A cluster of two nodes, in which each group has one voter and one mirror (`dwd.raft.core.mirror`).

The two swap roles whenever the voter is stopped cleanly (`dwd.raft.core.vote_handover`).
"""

from dataclasses import asdict, replace
from pathlib import Path

from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.raft.core.options import NodeOptions
from dwd.raft.core.types import Configuration
from dwd.raft.options import HostOptions
from tests.sim.checkers.mirror_in_sync import MirrorInSync
from tests.sim.checkers.one_voter import OneVoter
from tests.sim.mirrors.handovers import HandingNode, Handovers
from tests.sim.plan import SECONDS, Plan, plan_of
from tests.sim.world import World
from tests.support.fakes.virtual_time import SeededRng, VirtualLoop

NODES = 2
FAULTS_PER_SECOND = 0.6
"""Fewer than in a larger cluster, because every second fault stops the only voter."""
STEADY_OPERATIONS_PER_SECOND = 200.0
"""The load of every second seed. It keeps a returning mirror slightly behind."""
IN_SYNC_SECONDS = 5.0
"""How long a mirror must stay in sync under load before a run ends. It can only do so if commits wait for it."""


class SmallAppends(HostOptions):
    """Makes a mirror catch up in many steps, as it does after a long absence under real load."""

    def node_options(self, group: GroupId) -> NodeOptions:
        return replace(super().node_options(group), append_entries_max=2, inflight_messages_max=2)


def mirror_plan(seed: int, *, seconds: float = SECONDS) -> Plan:
    """Returns the seed's plan for two nodes. No disk is replaced, because losing the voter's needs an operator."""
    plan = plan_of(seed, seconds=seconds)
    if seed % 2:
        options = SmallAppends(**asdict(plan.host_options))
        plan = replace(plan, host_options=options, operations_per_second=STEADY_OPERATIONS_PER_SECOND, burst_max=2)
    faults = {name: weight for name, weight in plan.faults.items() if name != "lose_replica"}
    return replace(plan, nodes=NODES, faults=faults, faults_per_second=FAULTS_PER_SECOND, reconciled=True)


class MirrorWorld(World):
    node_kind = HandingNode
    voters = first_voters = 1

    def __init__(self, plan: Plan, loop: VirtualLoop, root: Path) -> None:
        super().__init__(plan, loop, root)
        self._mirrors = MirrorInSync(self.watch, self.durability, loop.time)
        self._handovers = Handovers(self, SeededRng(self.rng.bits(60)))
        self.watch.use([*self.watch.checkers, self._mirrors, OneVoter(self.watch, self.durability), self._handovers])

    def _load(self):
        """Every third seed has no planned handovers, so that its voter runs for long."""
        return [*super()._load(), *([self._handovers.run()] if self.plan.seed % 3 else [])]

    async def _settle(self) -> None:
        """Once all is well again, a clean stop must leave the other node serving."""
        await super()._settle()
        voter = self.leader(CONTROL_GROUP)
        if not self.watch.violations and not await self._handovers.restart(voter):
            self.watch.report("handover", f"node {voter.id} stopped without handing every vote to its healthy mirror")
        if not self.watch.violations:
            await super()._settle()

    def astray(self, group: GroupId, present: Configuration) -> str | None:
        """Says why the group does not have one voter and one mirror that stays in sync."""
        if (len(present.members), len(present.voters())) != (NODES, 1):
            return f"group {group} has members {present.members}"
        now = self.loop.time()
        if now - self._mirrors.in_sync_since.get(group, now) < IN_SYNC_SECONDS:
            return f"the mirror of group {group} does not stay in sync"
        return None
