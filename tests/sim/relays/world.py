"""The simulated cluster of `tests.sim.world`, with enough learners for a relay tree of three levels.

All its faults and checkers stay. Besides, control is written to all the time, and every node confirms its copies as
`dwd.meta.freshness` does. Once all is healed the tree must carry its load again, and every node must count as alive.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.rows import Liveness
from dwd.raft.core.effects import Effects
from dwd.raft.core.messages import Append, ReadReply, SnapshotOffer
from dwd.raft.core.state import State
from dwd.raft.core.types import Role
from dwd.raft.host.host import Host
from dwd.raft.transport import Parcel
from tests.sim import settle
from tests.sim.plan import Plan, plan_of
from tests.sim.process import SimNode
from tests.sim.watching import Checker, Watch
from tests.sim.world import World
from tests.support.fakes.virtual_time import VirtualLoop

NODES = 12
FAN_OUT = 2
PATIENCE_SECONDS = 2.0
PAUSE_SECONDS_MAX = 0.6
"""Between two confirmations of one node. Control is written to five times as often."""
CALM_SECONDS = 8.0
"""Longer than the silence after which a node is taken for dead."""
SLOW_DISK_SECONDS_MAX = 60


def relay_plan(seed: int, *, seconds: float) -> Plan:
    """Return the plan of that seed for more nodes, and as many more faults."""
    plan = plan_of(seed, seconds=seconds)
    host = replace(plan.host_options, relay_above=NODES // 2, relay_fan_out=FAN_OUT)
    return replace(plan, nodes=NODES, host_options=host, faults_per_second=1.5, operations_per_second=25.0)


class Relaying(Checker):
    """A relay passes on only what it knows to be committed. Keeps the highest commit index of each group."""

    name = "relays"

    def __init__(self, watch: Watch, world: World) -> None:
        super().__init__(watch)
        self.committed: dict[GroupId, int] = {}
        self._counts = world.counts

    def effects(self, state: State, effects: Effects) -> None:
        self.committed[state.group] = max(self.committed.get(state.group, 0), state.commit)
        for sent in effects.messages_now:
            if isinstance(sent, Append) and sent.leader and sent.previous_index + len(sent.entries) > state.commit:
                self.report(f"group {state.group}: {state.replica:x} passed on more than its {state.commit} committed")
            if isinstance(sent, ReadReply) and not sent.refused and state.role is not Role.LEADER:
                self._counts["relayed reads"] += 1

    def sending(self, node: NodeId, group: GroupId, parcels: Sequence[Parcel]) -> None:
        del node, group
        for parcel in parcels:
            if isinstance(parcel, Append) and parcel.leader:
                self._counts["relayed entries"] += len(parcel.entries)
            elif isinstance(parcel, SnapshotOffer) and parcel.leader:
                self._counts["relayed offers"] += 1


class RelayWorld(World):
    def __init__(self, plan: Plan, loop: VirtualLoop, root: Path) -> None:
        super().__init__(plan, loop, root)
        self._relaying = Relaying(self.watch, self)
        self.watch.use([*self.watch.checkers, self._relaying])

    async def run(self) -> None:
        tasks = [self.loop.create_task(self._confirm(node)) for node in self.nodes]
        tasks.append(self.loop.create_task(self._write()))
        await super().run()
        if not self.watch.violations:
            await self._await_sound_disks()
            await asyncio.sleep(CALM_SECONDS)
            self._look_at_the_tree()
        for task in tasks:
            if task.done():
                task.result()
            task.cancel()

    async def _await_sound_disks(self) -> None:
        """A relay feeds nobody while its disk counts as slow, which it does for a good while after it has healed."""
        for _ in range(SLOW_DISK_SECONDS_MAX):
            if not any(node.host is not None and node.host.disk().slow for node in self.nodes):
                return
            await asyncio.sleep(1)
        self.watch.report("relays", "all is healed, and a disk still counts as slow")

    async def _write(self) -> None:
        while True:
            await asyncio.sleep(self.workload_rng.uniform(0, PAUSE_SECONDS_MAX / 5))
            node = self.nodes[self.workload_rng.below(len(self.nodes))]
            if self.busy and node.ready:
                with suppress(DwError, asyncio.CancelledError):
                    await node.run(self._change_control)

    async def _change_control(self, client: MetaClient) -> None:
        now = self.loop.time()
        await client.control(SetSetting(name="written", value=str(now)), deadline=now + PATIENCE_SECONDS)

    async def _confirm(self, node: SimNode) -> None:
        while True:
            await asyncio.sleep(self.workload_rng.uniform(0, PAUSE_SECONDS_MAX))
            if node.host is not None:
                with suppress(DwError, asyncio.CancelledError):
                    await node.run(partial(self._read_control, node.id, node.host))

    async def _read_control(self, node: NodeId, host: Host, _client: MetaClient) -> None:
        committed = self._relaying.committed.get(CONTROL_GROUP, 0)
        index = await host.read_index(CONTROL_GROUP, deadline=self.loop.time() + PATIENCE_SECONDS)
        if index < committed:
            self.watch.report("freshness", f"node {node} was confirmed at {index}; {committed} was committed before")

    def _look_at_the_tree(self) -> None:
        leader = self.leader(CONTROL_GROUP)
        if leader is None or leader.host is None or leader.client is None or settle.unsettled(self) is not None:
            return  # a replica that was lost is still to be replaced by an operator
        status = leader.host.status(CONTROL_GROUP)
        fed = [one for one in status.members if not one.relayed]
        large = len(status.members) > self.plan.host_options.relay_above
        if large and len(fed) > len(status.configuration.voters()) + FAN_OUT:
            self.watch.report("relays", f"all is healed, and the leader feeds {len(fed) - 1} members itself")
        for row in leader.client.view.topology().nodes:
            if row.liveness is not Liveness.UP and status.configuration.find_on_node(row.node) is not None:
                self.watch.report("liveness", f"all is healed, and node {row.node} counts as down")
