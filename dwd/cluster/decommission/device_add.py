"""The jobs "device.add" and "device.replace", which give a running node a disk.

A replacement adds the new disk, and then drains and retires the old one. So it discards nothing: if the old disk is
dead, the job waits until repair has rebuilt its data.
"""

import json
from collections.abc import Mapping

from dwd.base import gates
from dwd.base.errors import Conflict, InvalidArgument, SafetyRefused, VersionRefused
from dwd.base.ids import CONTROL_GROUP, DeviceId, NodeId, hex_id, parse_hex_id
from dwd.blocks.placement.topology import DeviceHealth
from dwd.cluster.decommission.arguments import NODE, node_alone, require_known_arguments
from dwd.cluster.decommission.device_drain import DeviceDrainKind, read_device_row
from dwd.cluster.decommission.device_facts import (
    DEVICE,
    DeviceFleet,
    NewDevice,
    decode_device,
    format_device_name,
    resolve_device_argument,
)
from dwd.cluster.decommission.device_retire import DeviceRetireKind
from dwd.cluster.decommission.gather import Survey
from dwd.meta.core.control.commands import SetDeviceDraining
from dwd.meta.core.control.lookup import node_name
from dwd.meta.core.control.nodes import FINAL_STATES
from dwd.meta.core.control.rows import DeviceState, NodeStanding
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob

PATH = "path"
POLL_SECONDS = 0.2
ADD, DRAIN, RETIRE = "add the disk", "move the old device's data", "retire the old device"


class DeviceAddKind(JobKind):
    """The job that adds a directory to a node's devices. Its arguments are `node` and `path`."""

    name = "device.add"

    def __init__(self, survey: Survey, fleet: DeviceFleet) -> None:
        self._survey, self._fleet = survey, fleet

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        require_known_arguments(arguments, PATH)
        node = node_alone(self._survey.meta.view, {NODE: arguments.get(NODE, "")}, kind=self.name)
        if not arguments.get(PATH):
            raise InvalidArgument("device.arguments", f"missing argument {PATH!r}")
        new = await self.examine(node.node, arguments[PATH], force=force)
        return JobPlan(
            steps=(ADD,),
            lines=(_describe_addition(node.name, new), "data then moves to it in the background"),
            warnings=_warn_of_neighbors(new),
            details=json.dumps({NODE: hex_id(node.node), PATH: new.path}).encode(),
        )

    async def examine(self, node: NodeId, path: str, *, force: bool, replaces: DeviceId | None = None) -> NewDevice:
        """Checks that the node can use the directory, and changes nothing. Raises DwError with the cause."""
        if self._survey.meta.version(CONTROL_GROUP) < gates.ADDED_DEVICES:
            message = "the previous release would not find a disk that is added this way"
            raise VersionRefused("device.not_finalized", message, hint="run `dwctl upgrade finalize` first")
        topology = self._survey.meta.view.topology()
        if (owner := topology.node(node)) is None or owner.standing is not NodeStanding.ACTIVE:
            message = f"{node_name(topology, node)} is leaving the cluster"
            raise Conflict("device.node_leaving", message, hint="see `dwctl node undrain`")
        new = await self._fleet.add_device(node, path, replaces=replaces, dry_run=True)
        if new.device is None or (row := topology.device(new.device)) is None:
            return new
        holds = f"{new.path} holds {format_device_name(topology, row)}"
        view = self._survey.topology.devices().get(row.device)
        if row.state is DeviceState.RETIRED and not force:
            hint = "empty the directory; if blocks are unreadable without its data, run `dwctl device add --force`"
            raise SafetyRefused("device.retired", f"{holds}, which is retired", hint=hint)
        is_serving = row.state not in FINAL_STATES and view is not None and view.health is DeviceHealth.UP
        if is_serving or row.device == replaces:
            raise Conflict("device.in_use", f"{holds} already", hint="name an empty directory on the new disk")
        return new

    async def run(self, job: RunningJob) -> None:
        """Has the node open the directory, and waits until the cluster can use its device."""
        details = json.loads(job.plan.details)
        node = NodeId(parse_hex_id(details[NODE]))
        new = await self._fleet.add_device(node, details[PATH])
        while new.device is None or not self._has_joined(new.device, node):
            await job.report(blocker="the device to join the cluster; see `dwctl device list`")
            await job.wait(POLL_SECONDS)

    def _has_joined(self, device: DeviceId, node: NodeId) -> bool:
        row, view = self._survey.meta.view.topology().device(device), self._survey.topology.devices().get(device)
        if row is None or row.state is DeviceState.RETIRED:
            return row is not None
        return row.node == node and view is not None and view.health is DeviceHealth.UP

    async def verify(self, job: RunningJob) -> None:
        """Records the job's result. There is nothing to check."""
        details = json.loads(job.plan.details)
        name = node_name(self._survey.meta.view.topology(), NodeId(parse_hex_id(details[NODE])))
        job.conclude(f"{name} uses {details[PATH]}; `dwctl heal status` shows how data moves to it")


class DeviceReplaceKind:
    """The job that replaces `device` with a disk at `path` on the same node, or in the device's own directory."""

    name = "device.replace"

    def __init__(self, survey: Survey, fleet: DeviceFleet) -> None:
        self._survey, self._add = survey, DeviceAddKind(survey, fleet)
        self._drain, self._retire = DeviceDrainKind(survey), DeviceRetireKind(survey)

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        del force
        topology = self._survey.meta.view.topology()
        old = resolve_device_argument(topology, {name: text for name, text in arguments.items() if name != PATH})
        name = format_device_name(topology, old)
        if old.state is DeviceState.RETIRED:
            raise Conflict("device.retired", f"{name} is already retired", hint="use `dwctl device add`")
        new = await self._add.examine(old.node, arguments.get(PATH, ""), force=False, replaces=old.device)
        details = {DEVICE: hex_id(old.device), "name": name, "forced": False, NODE: hex_id(old.node), PATH: new.path}
        return JobPlan(
            steps=(ADD, DRAIN, RETIRE),
            lines=(
                _describe_addition(node_name(topology, old.node), new),
                f"{name} is retired once its data has been moved or rebuilt",
            ),
            warnings=_warn_of_neighbors(new),
            unit="bytes",
            details=json.dumps(details).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        if job.step_name == ADD:
            await self._add.run(job)
        elif job.step_name == DRAIN:
            device, _ = decode_device(job.plan)
            row = await read_device_row(self._survey, device)
            if row is not None and not row.draining and row.state not in FINAL_STATES:
                await self._drain.plan({DEVICE: hex_id(device)}, force=False)  # the new disk may be too small
                await job.control(SetDeviceDraining(device=device, draining=True))
            await self._drain.run(job)
            await self._drain.verify(job)
        else:
            await self._retire.run(job)

    async def verify(self, job: RunningJob) -> None:
        """Checks that the old device is retired."""
        await self._retire.verify(job)
        job.conclude(f"{json.loads(job.plan.details)[PATH]} has replaced {decode_device(job.plan)[1]}")

    async def cancelled(self, job: RunningJob) -> None:
        """Returns the old device to service. The new one stays."""
        await self._drain.cancelled(job)


def _describe_addition(node: str, new: NewDevice) -> str:
    content = "as a new device" if new.device is None else f"with the data of device {hex_id(new.device)}"
    return f"{node} uses {new.path} {content}, also after a restart"


def _warn_of_neighbors(new: NewDevice) -> tuple[str, ...]:
    return tuple(f"it shares a file system with {path}; check that the new disk is mounted" for path in new.neighbors)
