"""The job "device.retire", which permanently removes an empty device from the cluster.

If forced, it also removes a device that stores data. That data is rebuilt where enough other fragments exist.
"""

from collections.abc import Mapping

from dwd.base.errors import Conflict, DwError, SafetyRefused, Unavailable
from dwd.base.ids import DeviceId
from dwd.base.units import format_bytes
from dwd.blocks.placement.core.movement import Movement
from dwd.cluster.decommission.device_drain import count_remaining_data, plan_layout_without_device, read_device_row
from dwd.cluster.decommission.device_facts import (
    decode_device,
    encode_device_details,
    format_device_name,
    is_forced,
    resolve_device_argument,
)
from dwd.cluster.decommission.downloads import wait_for_downloads
from dwd.cluster.decommission.gather import Survey
from dwd.meta.core.control.commands import SetDeviceState
from dwd.meta.core.control.lookup import node_name
from dwd.meta.core.control.nodes import FINAL_STATES
from dwd.meta.core.control.rows import DeviceRow, DeviceState
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob


class DeviceRetireKind(JobKind):
    """The job that retires a device. Its argument is `device`. Retirement is permanent."""

    name = "device.retire"

    def __init__(self, survey: Survey) -> None:
        self._survey = survey

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        topology = self._survey.meta.view.topology()
        row = resolve_device_argument(topology, arguments)
        name = format_device_name(topology, row)
        if row.state is DeviceState.RETIRED:
            raise Conflict("device.retired", f"{name} is already retired")
        warnings: tuple[str, ...] = ()
        refusal = await self._find_refusal(row, name)
        if refusal is not None:
            if not force:
                raise refusal
            warnings = (
                (
                    f"data on the device is discarded: {refusal.message}; it is rebuilt where enough other fragments "
                    "exist"
                ),
            )
        return JobPlan(
            steps=("retire it",),
            lines=(
                f"{name} leaves the cluster; its directory can be reused only as a new device, after it is emptied",
            ),
            warnings=warnings,
            estimates=await self._describe_rebuild_time(row.device) if refusal is not None else (),
            details=encode_device_details(row, name, forced=refusal is not None),
        )

    async def _describe_rebuild_time(self, device: DeviceId) -> tuple[str, ...]:
        survey, present = self._survey, self._survey.layout()
        others = (view for view in survey.topology.devices().values() if view.device != device)
        if present is None or not any(view.is_placeable for view in others):
            return ()
        try:
            after = await plan_layout_without_device(survey, present, device)
            loads = await survey.predict_loads(present, after)
            lines = await survey.describe_duration(Movement(present, after, loads), loads, lost=(device,))
        except DwError:  # a missing estimate must not keep a failing device in the cluster
            return ()
        return tuple(f"the rebuild follows in the background; {line}" for line in lines)

    async def _find_refusal(self, row: DeviceRow, name: str) -> SafetyRefused | None:
        """Returns the error that forbids retiring the device, or None.

        A device may be retired if it is empty and accepts no new data, or if it is already lost.
        """
        if row.state is DeviceState.LOST:
            return None
        hint = f"run `dwctl device drain {row.device:016x}` first, or pass --force to discard its data"
        held = await count_remaining_data(self._survey, row.device)
        if held.blocks:
            message = f"{name} stores {format_bytes(held.bytes)} in fragments of {held.blocks:,} blocks"
            return SafetyRefused("device.holds_data", message, hint=hint)
        layout = self._survey.layout()
        placed = layout is not None and any(member.device == row.device for member in layout.devices)
        if placed or not row.draining:
            message = f"{name} is in use: new blocks can still be placed on it"
            return SafetyRefused("device.in_use", message, hint=hint)
        return None

    async def run(self, job: RunningJob) -> None:
        """Retires the device. Unless forced, it repeats the safety check, since the device may be in use again."""
        device, name = decode_device(job.plan)
        await wait_for_downloads(job, self._survey, (device,), forced=is_forced(job.plan))
        row = await read_device_row(self._survey, device)
        if row is not None and row.state is not DeviceState.RETIRED and not is_forced(job.plan):
            refusal = await self._find_refusal(row, name)
            if refusal is not None:
                raise refusal
        retired = SetDeviceState(device=device, state=DeviceState.RETIRED, reason="retired by an operator")
        await job.control(retired)

    async def verify(self, job: RunningJob) -> None:
        """Checks that the local topology shows the device as retired, and reports what to do next."""
        device, name = decode_device(job.plan)
        row = self._survey.meta.view.topology().device(device)
        if row is not None and row.state is not DeviceState.RETIRED:
            raise Unavailable(
                "device.not_retired", f"this node's control group replica does not show {name} as retired yet"
            )
        job.conclude(f"{name} left the cluster; next: {self._describe_next_step(device)}")

    def _describe_next_step(self, device: DeviceId) -> str:
        """Tells the operator what to do with the disk, and with the node if this was its last device."""
        topology = self._survey.meta.view.topology()
        row = topology.device(device)
        reuse = "remove its disk, and its `[[device]]` if dwd.toml lists it; `dwctl device add` adds another"
        others = row is not None and any(
            sibling.node == row.node and sibling.state not in FINAL_STATES for sibling in topology.devices
        )
        if row is None or others:
            return reuse
        return f"{reuse}; {node_name(topology, row.node)} has no other device: add one, or run `dwctl node drain`"
