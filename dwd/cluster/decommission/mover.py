"""Shared steps of node jobs. They wait for Raft replicas and data to leave a node, and report progress and blockers.

Background workers do the actual moving. Each Raft group's leader moves that group's members (`meta.membership`), and
the leaders of the metadata shards move the data. The control group is the Raft group for cluster-wide state. Its leader
computes a data layout without the node (`blocks.layout`). If layouts are managed manually, the job applies that layout
itself.
"""

from collections.abc import Sequence
from functools import partial

from dwd.base.errors import Conflict, SafetyRefused, Unavailable
from dwd.base.estimates import Work
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, DeviceId, NodeId
from dwd.base.units import counted, join_first_few
from dwd.blocks.healing.core.repair_time import (
    REPAIR_SPEED,
)
from dwd.blocks.placement.core.layout import Layout, encode_layout
from dwd.blocks.placement.core.profiles import COPIES_MAX
from dwd.blocks.placement.settings import AUTOMATIC_LAYOUT
from dwd.blocks.placement.topology import DeviceHealth
from dwd.cluster.decommission.arguments import Details, check_departure
from dwd.cluster.decommission.core.departure import plan_layout_without
from dwd.cluster.decommission.core.facts import GroupFacts
from dwd.cluster.decommission.downloads import wait_for_downloads
from dwd.cluster.decommission.gather import Survey
from dwd.meta.core.control.commands import ApplyLayout, RemoveNode, SetNodeStanding
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.control.rows import Liveness, NodeRow, NodeStanding
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.jobs.time_left import TimeLeft
from dwd.raft.core.types import MemberRole

POLL_SECONDS = 1.0
POLL_SHARE = 5.0
"""The pause after a slow poll, as a multiple of that poll's duration."""
STALL_SECONDS = 10.0
"""How long data may fail to move before the job reports what blocks it."""
ABANDON_SECONDS = 120.0
"""How long a forced job waits without progress before it abandons the blocks that are not rebuilt."""
READ_SECONDS = 10.0
GROUPS_NAMED_MAX = 4


class Mover:
    """Runs the steps that move replicas and data off a node. Each step is safe to repeat, even on another node."""

    def __init__(self, survey: Survey) -> None:
        self._survey = survey
        self._clock = survey.clock

    async def read_node(self, node: NodeId) -> NodeRow | None:
        """Reads the node's current entry in the cluster topology from the control group.

        The local replica is not used, because it may not yet show the changes made by a node that ran this job earlier.
        """
        deadline = self._clock.monotonic() + READ_SECONDS
        return (await self._survey.meta.read(GetTopology(), deadline=deadline)).node(node)

    async def has_node_state(self, node: NodeId, *standings: NodeStanding) -> bool:
        row = await self.read_node(node)
        return row is not None and row.standing in standings

    async def set_node_state(self, job: RunningJob, node: NodeId, standing: NodeStanding) -> None:
        """Sets the node's state, such as active or draining."""
        await job.control(SetNodeStanding(node=node, standing=standing))

    async def remove_node(self, job: RunningJob, details: Details) -> None:
        """Deletes the node from the cluster's topology, for good."""
        if self._survey.before_removal is not None:
            await self._survey.before_removal(job, details)
        await job.control(RemoveNode(node=details.node_id))

    async def start_draining(self, job: RunningJob, details: Details) -> None:
        """Marks the node as draining, and then checks again that the node can leave safely.

        The check runs once the local replica shows the node as draining. If two nodes start to leave at once, the later
        check therefore sees both. If the check fails, this reactivates the node and raises SafetyRefused.
        """
        node = details.node_id
        row = await self.read_node(node)
        if row is None:
            raise Conflict("node.gone", f"{details.name} was removed while the job was running")
        if row.standing is NodeStanding.ACTIVE:
            await self.set_node_state(job, node, NodeStanding.DRAINING)
        while self._is_active_in_local_replica(node):
            await job.report(blocker="this node's control group replica to catch up")
            await job.wait(POLL_SECONDS)
        successor = None if details.successor_id is None else await self.read_node(details.successor_id)
        departure = await self._survey.departure(row, dead=details.dead, successor=successor)
        try:
            _ = check_departure(departure, force=details.forced)
        except SafetyRefused:
            await self.set_node_state(job, node, NodeStanding.ACTIVE)
            raise

    def _is_active_in_local_replica(self, node: NodeId) -> bool:
        row = self._survey.meta.view.topology().node(node)
        return row is None or row.standing is NodeStanding.ACTIVE

    async def wait_for_replica_moves(
        self, job: RunningJob, node: NodeId, *, name: str, everything: bool = False
    ) -> None:
        """Waits until no Raft group has a member on the node.

        Every node has a replica of the control group, so a learner of that group may stay. With `everything`, this
        waits for that learner's removal too.
        """
        while True:
            groups = await self._survey.fleet.groups()
            left = [group for group in groups if _may_be_member(group, node, everything=everything)]
            if not left:
                return
            await job.report(blocker=self._describe_replica_blocker(left, node, name))
            await job.wait(POLL_SECONDS)

    def _describe_replica_blocker(self, left: Sequence[GroupFacts], node: NodeId, name: str) -> str:
        leaderless = [group.name for group in left if not group.leader]
        if leaderless:
            return f"a leader for {join_first_few(leaderless, GROUPS_NAMED_MAX)}"
        blocker = f"{name} to leave {join_first_few((group.name for group in left), GROUPS_NAMED_MAX)}"
        down = [row.name for row in self._survey.meta.view.topology().nodes if _is_other_node_down(row, node)]
        return f"{blocker}; down: {', '.join(down[:GROUPS_NAMED_MAX])}" if down else blocker

    async def remove_from_layout(self, job: RunningJob, node: NodeId, *, successor: NodeId | None) -> None:
        """Ensures that a layout without the node's devices is applied.

        The layout worker normally does this. The job does it if layouts are manual, or if the node `successor` takes
        this node's place in the layout.
        """
        topology = self._survey.meta.view.topology()
        present = self._survey.layout()
        if present is None or all(device.node != node for device in present.devices):
            return
        if successor is None and AUTOMATIC_LAYOUT.effective_value(topology):
            return
        facts = await self._survey.collect_facts(node)
        row = topology.node(successor) if successor is not None else None
        wanted = await self._survey.aside(partial(plan_layout_without, facts, node, row))
        if wanted is None:
            raise Unavailable("node.no_device", "no other device accepts data", hint="add a node or a device")
        await self._apply_layout(job, wanted)

    async def _apply_layout(self, job: RunningJob, wanted: Layout) -> None:
        try:
            await job.control(ApplyLayout(epoch=wanted.epoch, layout=encode_layout(wanted)))
        except Conflict as error:
            if error.code != "meta.layout_epoch":
                raise
            # The other layout may include the node, so this step is retried and checks again.
            raise Unavailable("node.layout_changed", "another layout was applied concurrently") from error

    async def wait_for_data_moves(
        self, job: RunningJob, node: NodeId, *, name: str, total: int, forced: bool = False
    ) -> int:
        """Waits until the metadata places no data on the node's devices, and returns the number of blocks left.

        With `forced`, the wait also ends when progress stops, so blocks may be left.
        """
        least, moved_at, time_left = None, self._clock.monotonic(), TimeLeft(REPAIR_SPEED)
        while True:
            before = self._clock.monotonic()
            left = await self._survey.remaining(node)
            now = self._clock.monotonic()
            total = max(total, left.bytes)
            if least is None or left.bytes < least:
                least, moved_at = left.bytes, now
            if not left.blocks and not self._is_in_layout(node):
                if not forced:
                    await wait_for_downloads(job, self._survey, self._survey.devices(node))
                await job.report(done=total, total=total, flush=True)
                return 0
            if forced and now - moved_at >= ABANDON_SECONDS:
                return left.blocks
            stalled = now - moved_at >= STALL_SECONDS
            blocker = await self._describe_data_blocker(node, name) if stalled or not left.blocks else ""
            cursor = time_left.build_cursor(Work(objects=left.blocks, bytes=left.bytes), now)
            await job.report(done=total - left.bytes, total=total, blocker=blocker, cursor=cursor)
            await job.wait(max(POLL_SECONDS, POLL_SHARE * (now - before)))

    def _is_in_layout(self, node: NodeId) -> bool:
        """Returns whether the newest layout includes devices of the node, so that new blocks could still go there."""
        layout = self._survey.layout()
        return layout is not None and any(device.node == node for device in layout.devices)

    async def _describe_data_blocker(self, node: NodeId, name: str) -> str:
        topology = self._survey.meta.view.topology()
        if self._is_in_layout(node):
            return f"a layout without the devices of {name}"
        row = topology.node(node)
        if row is not None and row.liveness is Liveness.DOWN and not self._are_devices_lost(node):
            return f"node {name}, which is down"
        away = [row.name for row in topology.nodes if _is_other_node_down(row, node)]
        if away:
            return (
                f"node {away[0]}, which is down" if len(away) == 1 else f"nodes that are down: {join_first_few(away)}"
            )
        spaces = await self._survey.fleet.spaces()
        takers = [view.device for view in self._survey.topology.devices().values() if view.is_placeable]
        if takers and all(device in spaces and spaces[device].free == 0 for device in takers):
            return "free space (all devices are full)"
        return describe_repair_blocker(len(takers))

    def _are_devices_lost(self, node: NodeId) -> bool:
        views = self._survey.topology.devices().values()
        return all(view.health is DeviceHealth.LOST for view in views if view.node == node)

    def list_surviving_devices(self, node: NodeId) -> tuple[DeviceId, ...]:
        """Returns the node's devices that are not marked as lost."""
        views = self._survey.topology.devices()
        return tuple(
            device
            for device in self._survey.devices(node)
            if device in views and views[device].health is not DeviceHealth.LOST
        )


def describe_repair_blocker(takers: int) -> str:
    """Returns the message that explains why a drain makes no progress.

    `takers` is the number of other devices that accept data. It matters because no two copies of a block may share a
    device.
    """
    blocker = "block repair: see `dwctl heal status`"
    if takers >= COPIES_MAX:
        return blocker
    return (
        f"{blocker}; blocks with more than {counted(takers, 'copy', 'copies')} need another device, or fewer copies: "
        "`dwctl bucket set-profile`"
    )


def _may_be_member(group: GroupFacts, node: NodeId, *, everything: bool) -> bool:
    """Returns whether the node is still a member of the Raft group, or may be one because the group has no leader.

    A learner of the control group counts only if `everything` is set.
    """
    if not group.leader:  # a cluster can live on after all replicas of its audit log were lost
        return group.group != AUDIT_GROUP or bool(group.configuration.members)
    member = group.configuration.find_on_node(node)
    if member is None:
        return False
    return everything or group.group != CONTROL_GROUP or member.role is not MemberRole.LEARNER


def _is_other_node_down(row: NodeRow, node: NodeId) -> bool:
    return row.node != node and row.liveness is Liveness.DOWN
