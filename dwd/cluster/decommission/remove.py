"""The job "node.remove", which removes a drained or permanently failed node. It has these steps:

1. "give up its devices" marks the devices RETIRED if the node is drained. If the node is dead, it marks them LOST,
   which starts the rebuild of their data at once.
2. "move its replicas" waits until no Raft group has a voter on the node.
3. "rebuild its data" waits until no block has a fragment on the node. A drained node already has none.
4. "remove it" deletes the node from the cluster topology. Its certificate is then rejected, and its id is never reused.
5. "forget its replicas" waits until no Raft group has any member on the node.

If the job is forced, a running node that has data is treated as dead. The job then also abandons the remaining blocks
once their rebuild stops making progress.
"""

from collections.abc import Mapping

from dwd.base.errors import Conflict, InvariantViolation, SafetyRefused
from dwd.base.ids import hex_id
from dwd.base.units import join_first_few
from dwd.cluster.decommission.arguments import (
    Details,
    check_departure,
    decode_details,
    encode_details,
    node_alone,
    require_known_arguments,
)
from dwd.cluster.decommission.core.departure import Departure
from dwd.cluster.decommission.downloads import wait_for_downloads
from dwd.cluster.decommission.endpoint_loss import warn_of_endpoint_loss
from dwd.cluster.decommission.gather import Survey
from dwd.cluster.decommission.mover import Mover
from dwd.meta.core.control.commands import SetDeviceState
from dwd.meta.core.control.rows import DeviceState, Liveness, NodeRow, NodeStanding
from dwd.meta.jobs.kinds import JobPlan, RunningJob

STEPS = ("give up its devices", "move its replicas", "rebuild its data", "remove it", "forget its replicas")


class RemoveKind:
    """The job that removes a node. Its argument is `node`, a name or id."""

    name = "node.remove"

    def __init__(self, survey: Survey) -> None:
        self._survey = survey
        self._mover = Mover(survey)

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        require_known_arguments(arguments)
        node = node_alone(self._survey.meta.view, arguments, kind=self.name)
        drained = node.standing is NodeStanding.DRAINED
        if not drained and node.liveness is Liveness.UP and not force:
            raise SafetyRefused(
                "node.not_drained",
                f"{node.name} is up and not drained",
                hint=f"run `dwctl node drain {node.name}` first, or pass --force to treat its data as lost",
            )
        departure = await self._survey.departure(node, dead=not drained)
        if drained and departure.bytes and not force:
            raise SafetyRefused(
                "node.holds_data",
                f"{node.name} is drained, but new blocks have been stored on it",
                hint=f"run `dwctl node undrain {node.name}` and drain it again, or pass --force",
            )
        return JobPlan(
            steps=STEPS,
            lines=self._describe_plan(node, departure, drained=drained),
            warnings=(
                *check_departure(departure, force=force or drained),
                *warn_of_down_nodes(self._survey, node),
                *warn_of_endpoint_loss(self._survey.meta.view, {node.node}),
            ),
            estimates=departure.estimates if not drained else (),
            total=departure.bytes,
            unit="bytes",
            details=encode_details(Details(node=hex_id(node.node), name=node.name, dead=not drained, forced=force)),
        )

    def _describe_plan(self, node: NodeRow, departure: Departure, *, drained: bool) -> tuple[str, ...]:
        last = (
            f"removal is permanent: the certificate and ID of {node.name} will be rejected; it can rejoin as a new node"
        )
        if drained:
            return (f"{node.name} is drained and will be removed", last)
        return (*departure.lines, last)

    async def run(self, job: RunningJob) -> None:
        details, mover = decode_details(job.plan), self._mover
        node, name = details.node_id, details.name
        match job.step:
            case 0:
                await self._begin_removal(job, details)
            case 1:
                await mover.wait_for_replica_moves(job, node, name=name)
            case 2:
                await mover.remove_from_layout(job, node, successor=None)
                left = await mover.wait_for_data_moves(
                    job, node, name=name, total=job.plan.total, forced=details.forced
                )
                await job.report(cursor=str(left).encode(), flush=True)
            case 3:
                await decommission_devices(job, mover, details)
                await mover.remove_node(job, details)
            case 4:
                await mover.wait_for_replica_moves(job, node, name=name, everything=True)
            case _:
                raise InvariantViolation(f"node.remove has no step {job.step}")

    async def _begin_removal(self, job: RunningJob, details: Details) -> None:
        """Checks that the node may still be removed, and marks its devices LOST or RETIRED.

        An active node is first marked DRAINING. Nothing changes if the node is already gone.
        """
        await wait_for_downloads(job, self._survey, self._mover.list_surviving_devices(details.node_id), forced=True)
        row = await self._mover.read_node(details.node_id)
        if row is None:
            return
        if not details.dead and row.standing is not NodeStanding.DRAINED:
            raise Conflict("node.taken_back", f"{details.name} was undrained while the job was running")
        if row.standing is NodeStanding.ACTIVE and row.liveness is Liveness.UP and not details.forced:
            raise Conflict("node.came_back", f"{details.name} is back online, so it was not removed")
        if row.standing is NodeStanding.ACTIVE:
            await self._mover.set_node_state(job, details.node_id, NodeStanding.DRAINING)
        await decommission_devices(job, self._mover, details)

    async def verify(self, job: RunningJob) -> None:
        """Checks that the node is no longer a member of the cluster."""
        details = decode_details(job.plan)
        if await self._mover.read_node(details.node_id) is not None:
            raise Conflict("node.still_there", f"{details.name} is still a member")
        job.conclude(f"{details.name} was removed: its certificate is rejected and its ID cannot be reused")

    async def cancelled(self, job: RunningJob) -> None:
        """Reactivates the node if it has usable devices left. Lost and retired devices are not restored."""
        await reactivate_node(job, self._mover, decode_details(job.plan))


async def decommission_devices(job: RunningJob, mover: Mover, details: Details) -> None:
    """Marks the devices of a dead node LOST, and those of an empty node RETIRED."""
    state = DeviceState.LOST if details.dead else DeviceState.RETIRED
    reason = "its node is permanently lost" if details.dead else "its node was drained"
    for device in mover.list_surviving_devices(details.node_id):
        await job.control(SetDeviceState(device=device, state=state, reason=f"{reason} (removal of {details.name})"))


async def reactivate_node(job: RunningJob, mover: Mover, details: Details) -> None:
    """Reactivates the node after its removal was canceled, unless all its devices are already lost or retired."""
    row = await mover.read_node(details.node_id)
    if row is not None and row.standing is NodeStanding.DRAINING and mover.list_surviving_devices(details.node_id):
        await mover.set_node_state(job, details.node_id, NodeStanding.ACTIVE)


def warn_of_down_nodes(survey: Survey, leaving: NodeRow) -> tuple[str, ...]:
    """Returns a warning if other nodes are down.

    Those nodes cannot learn that `leaving` was removed. Until they are up again, their supervisor processes still
    accept requests from `leaving` to switch software releases.
    """
    others = (row for row in survey.meta.view.topology().nodes if row.node != leaving.node)
    if not (down := [row.name for row in others if row.liveness is Liveness.DOWN]):
        return ()
    warning = (
        f"the supervisor on {join_first_few(down)} lets {leaving.name} switch releases until the daemon there is "
        f"up again; stop the service there if you do not trust {leaving.name}"
    )
    return (warning,)
