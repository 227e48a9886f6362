"""The job "node.replace", which moves an old node's data to a new node and removes the old one. Its steps are:

1. "stop giving it anything new" marks the old node DRAINING. If that node is dead, its devices become LOST.
2. "give its places away" applies a layout in which the new node's devices take the positions of the old devices, so
   that no other data moves. This applies only to new devices that are not in the layout yet.
3. "move its replicas" waits until no Raft group has a voter on the old node.
4. "move its data" waits until the data has moved, or has been rebuilt if the old node is dead.
5. "remove it" removes the old node, as "node.remove" does.
6. "forget its replicas" waits until no Raft group has any member on the old node.
"""

from collections.abc import Mapping

from dwd.base.errors import Conflict, InvalidArgument, InvariantViolation, SafetyRefused
from dwd.base.ids import hex_id
from dwd.cluster.decommission.arguments import (
    SUCCESSOR,
    Details,
    check_departure,
    decode_details,
    encode_details,
    node_alone,
    require_known_arguments,
)
from dwd.cluster.decommission.endpoint_loss import warn_of_endpoint_loss
from dwd.cluster.decommission.gather import Survey
from dwd.cluster.decommission.mover import Mover
from dwd.cluster.decommission.remove import decommission_devices, reactivate_node, warn_of_down_nodes
from dwd.meta.core.control.rows import Liveness, NodeRow, NodeStanding
from dwd.meta.jobs.kinds import JobPlan, RunningJob

STEPS = (
    "stop giving it anything new",
    "give its places away",
    "move its replicas",
    "move its data",
    "remove it",
    "forget its replicas",
)


class ReplaceKind:
    """The job that replaces a node. Its arguments are `node` and `successor`, each a name or id."""

    name = "node.replace"

    def __init__(self, survey: Survey) -> None:
        self._survey = survey
        self._mover = Mover(survey)

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        require_known_arguments(arguments, SUCCESSOR)
        view = self._survey.meta.view
        node = node_alone(view, arguments, kind=self.name)
        successor = node_alone(view, arguments, kind=self.name, name=SUCCESSOR)
        self._validate_successor(node, successor)
        dead = node.liveness is Liveness.DOWN
        departure = await self._survey.departure(node, dead=dead, successor=successor)
        details = Details(
            node=hex_id(node.node), name=node.name, successor=hex_id(successor.node), dead=dead, forced=force
        )
        last = f"{node.name} is then removed: its certificate and ID will be rejected; it can rejoin as a new node"
        return JobPlan(
            steps=STEPS,
            lines=(*departure.lines, last),
            warnings=(
                *check_departure(departure, force=force),
                *warn_of_down_nodes(self._survey, node),
                *warn_of_endpoint_loss(self._survey.meta.view, {node.node}),
            ),
            estimates=departure.estimates,
            total=departure.bytes,
            unit="bytes",
            details=encode_details(details),
        )

    def _validate_successor(self, node: NodeRow, successor: NodeRow) -> None:
        if node.node == successor.node:
            raise InvalidArgument("node.replaces_itself", f"{node.name} cannot replace itself")
        if successor.standing is not NodeStanding.ACTIVE or successor.liveness is not Liveness.UP:
            raise SafetyRefused("node.successor_unfit", f"{successor.name} is not up and active")
        views = self._survey.topology.devices().values()
        if not any(view.node == successor.node and view.is_placeable for view in views):
            raise SafetyRefused(
                "node.successor_empty",
                f"{successor.name} has no device that accepts data",
                hint=f"start its daemon, then run `dwctl why {successor.name}`",
            )

    async def run(self, job: RunningJob) -> None:
        details, mover = decode_details(job.plan), self._mover
        node, name = details.node_id, details.name
        match job.step:
            case 0:
                await mover.start_draining(job, details)
                if details.dead:
                    await decommission_devices(job, mover, details)
            case 1:
                await mover.remove_from_layout(job, node, successor=details.successor_id)
            case 2:
                await mover.wait_for_replica_moves(job, node, name=name)
            case 3:
                _ = await mover.wait_for_data_moves(job, node, name=name, total=job.plan.total, forced=details.forced)
            case 4:
                await self._remove_old_node(job, details)
            case 5:
                await mover.wait_for_replica_moves(job, node, name=name, everything=True)
            case _:
                raise InvariantViolation(f"node.replace has no step {job.step}")

    async def _remove_old_node(self, job: RunningJob, details: Details) -> None:
        row = await self._mover.read_node(details.node_id)
        if row is not None and row.standing is NodeStanding.ACTIVE:
            raise Conflict("node.taken_back", f"{details.name} was undrained while the job was running")
        await decommission_devices(job, self._mover, details)
        await self._mover.remove_node(job, details)

    async def verify(self, job: RunningJob) -> None:
        """Checks that the old node is no longer a member of the cluster."""
        details = decode_details(job.plan)
        if await self._mover.read_node(details.node_id) is not None:
            raise Conflict("node.still_there", f"{details.name} is still a member")
        job.conclude(f"{details.name} was replaced and removed")

    async def cancelled(self, job: RunningJob) -> None:
        """Handles cancellation by reactivating the old node, if it has usable devices left."""
        await reactivate_node(job, self._mover, decode_details(job.plan))
