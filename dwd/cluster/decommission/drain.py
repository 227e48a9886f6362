"""The jobs "node.drain" and "node.undrain".

A drain moves all Raft voters and data off a node, which keeps serving clients. An undrain returns the node to service.
The drain has these steps:

1. "stop giving it anything new" marks the node DRAINING, which excludes it from voting and from new layouts.
2. "move its replicas" waits until the node's Raft replicas have moved to other nodes.
3. "move its data" waits until no block has a fragment on the node.
4. "note that it is drained" marks the node DRAINED, after which it can be removed or undrained.
"""

from collections.abc import Mapping

from dwd.base.errors import Conflict, InvariantViolation, Unavailable
from dwd.base.ids import hex_id
from dwd.base.units import counted
from dwd.blocks.placement.settings import AUTOMATIC_LAYOUT
from dwd.cluster.decommission.arguments import (
    Details,
    check_departure,
    decode_details,
    encode_details,
    node_alone,
    require_known_arguments,
)
from dwd.cluster.decommission.endpoint_loss import warn_of_endpoint_loss
from dwd.cluster.decommission.gather import Survey
from dwd.cluster.decommission.mover import POLL_SECONDS, Mover
from dwd.meta.core.control.rows import NodeStanding
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob

DRAINING, DRAINED = NodeStanding.DRAINING, NodeStanding.DRAINED


class DrainKind:
    """The job that drains a node. Its argument is `node`, a name or id."""

    name = "node.drain"

    def __init__(self, survey: Survey) -> None:
        self._survey = survey
        self._mover = Mover(survey)

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        require_known_arguments(arguments)
        node = node_alone(self._survey.meta.view, arguments, kind=self.name)
        if node.standing is DRAINED:
            raise Conflict(
                "node.already_drained", f"{node.name} is already drained", hint="run `dwctl node remove` to remove it"
            )
        departure = await self._survey.departure(node, dead=False)
        return JobPlan(
            steps=("stop giving it anything new", "move its replicas", "move its data", "note that it is drained"),
            lines=departure.lines,
            warnings=(
                *check_departure(departure, force=force),
                *warn_of_endpoint_loss(self._survey.meta.view, {node.node}),
            ),
            estimates=departure.estimates,
            total=departure.bytes,
            unit="bytes",
            details=encode_details(Details(node=hex_id(node.node), name=node.name, forced=force)),
        )

    async def run(self, job: RunningJob) -> None:
        details, mover = decode_details(job.plan), self._mover
        node, name = details.node_id, details.name
        if job.step == 0:
            await mover.start_draining(job, details)
            return
        if not await mover.has_node_state(node, DRAINING, DRAINED):
            raise Conflict("node.taken_back", f"{name} was undrained or removed while the job was running")
        match job.step:
            case 1:
                await mover.wait_for_replica_moves(job, node, name=name)
            case 2:
                await mover.remove_from_layout(job, node, successor=None)
                _ = await mover.wait_for_data_moves(job, node, name=name, total=job.plan.total)
            case 3:
                await mover.set_node_state(job, node, DRAINED)
            case _:
                raise InvariantViolation(f"node.drain has no step {job.step}")

    async def verify(self, job: RunningJob) -> None:
        """Checks that the node is still drained and holds no blocks."""
        details = decode_details(job.plan)
        if not await self._mover.has_node_state(details.node_id, DRAINED):
            raise Conflict("node.taken_back", f"{details.name} was undrained while the job was running")
        left = await self._survey.remaining(details.node_id)
        if left.blocks:
            raise Unavailable(
                "node.not_empty",
                f"{counted(left.blocks, 'new block was', 'new blocks were')} stored on {details.name} during the drain",
            )
        job.conclude(f"{details.name} is empty and can be removed: `dwctl node remove {details.name}`")

    async def cancelled(self, job: RunningJob) -> None:
        """Handles cancellation by returning the node to service."""
        node = decode_details(job.plan).node_id
        if await self._mover.has_node_state(node, DRAINING, DRAINED):
            await self._mover.set_node_state(job, node, NodeStanding.ACTIVE)


class UndrainKind(JobKind):
    """The job that returns a drained node to service. Its argument is `node`, a name or id."""

    name = "node.undrain"

    def __init__(self, survey: Survey) -> None:
        self._survey = survey
        self._mover = Mover(survey)

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        require_known_arguments(arguments)
        del force
        node = node_alone(self._survey.meta.view, arguments, kind=self.name)
        if node.standing is NodeStanding.ACTIVE:
            raise Conflict("node.not_draining", f"{node.name} is not drained")
        return JobPlan(
            steps=("take it back", "give it places"),
            lines=(f"{node.name} accepts voter replicas and data again",),
            details=encode_details(Details(node=hex_id(node.node), name=node.name)),
        )

    async def run(self, job: RunningJob) -> None:
        """Runs the current step: reactivates the node, or waits for a layout that includes its devices."""
        details = decode_details(job.plan)
        if job.step == 0:
            await self._mover.set_node_state(job, details.node_id, NodeStanding.ACTIVE)
            return
        while not self._is_placed(details):
            if not await self._mover.has_node_state(details.node_id, NodeStanding.ACTIVE):
                raise Conflict(
                    "node.drained_again", f"{details.name} was drained again or removed while the job was running"
                )
            await job.report(blocker="a layout that includes its devices: see `dwctl layout show`")
            await job.wait(POLL_SECONDS)

    def _is_placed(self, details: Details) -> bool:
        """Returns whether the layout includes all of the node's devices that accept data, or layouts are manual."""
        if not AUTOMATIC_LAYOUT.effective_value(self._survey.meta.view.topology()):
            return True
        layout = self._survey.layout()
        placed = {device.device for device in layout.devices} if layout is not None else set()
        views = [view for view in self._survey.topology.devices().values() if view.node == details.node_id]
        return all(view.device in placed for view in views if view.is_placeable)

    async def verify(self, job: RunningJob) -> None:
        """Checks that the node is still active."""
        details = decode_details(job.plan)
        if not await self._mover.has_node_state(details.node_id, NodeStanding.ACTIVE):
            raise Conflict("node.drained_again", f"{details.name} was drained again while the job was running")
        job.conclude(f"{details.name} is active; data will move to it according to the layout")
