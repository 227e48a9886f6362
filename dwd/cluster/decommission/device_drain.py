"""The jobs "device.drain" and "device.undrain".

A drain moves all data off a device, which keeps serving reads meanwhile. Canceling the drain, or running an undrain,
returns the device to service. The drain has two steps:

1. "stop giving it anything new" marks the device as draining, so new layouts exclude it.
2. "move its data" waits until no block has a fragment on the device.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from dwd.base.errors import Conflict, SafetyRefused, Unavailable
from dwd.base.estimates import Work
from dwd.base.ids import DeviceId, LayoutEpoch
from dwd.base.policy import Goal
from dwd.base.units import counted, format_bytes
from dwd.blocks.healing.core.repair_time import (
    REPAIR_SPEED,
)
from dwd.blocks.healing.drain_progress import Remaining, count_remaining_blocks
from dwd.blocks.placement.core import risk
from dwd.blocks.placement.core.layout import Layout, encode_layout
from dwd.blocks.placement.core.movement import Load, Movement
from dwd.blocks.placement.core.placement import plan_layout
from dwd.blocks.placement.policies import describe_conversions
from dwd.blocks.placement.settings import AUTOMATIC_LAYOUT
from dwd.blocks.placement.topology import DeviceHealth, DeviceView, layout_devices
from dwd.cluster.decommission.core.goals import describe_lost_goals
from dwd.cluster.decommission.device_facts import (
    decode_device,
    encode_device_details,
    format_device_name,
    resolve_device_argument,
)
from dwd.cluster.decommission.downloads import wait_for_downloads
from dwd.cluster.decommission.gather import ASK_SECONDS, Survey
from dwd.cluster.decommission.mover import (
    POLL_SECONDS,
    POLL_SHARE,
    READ_SECONDS,
    STALL_SECONDS,
    describe_repair_blocker,
)
from dwd.meta.core.control.commands import ApplyLayout, SetDeviceDraining
from dwd.meta.core.control.nodes import FINAL_STATES
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.control.rows import DeviceRow
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.meta.jobs.time_left import TimeLeft


class DeviceDrainKind:
    """The job that moves all data off a device. Its argument is `device`."""

    name = "device.drain"

    def __init__(self, survey: Survey) -> None:
        self._survey = survey

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        topology = self._survey.meta.view.topology()
        row = resolve_device_argument(topology, arguments)
        if row.state in FINAL_STATES:
            raise Conflict(
                "device.gone", f"{format_device_name(topology, row)} is {row.state.name.lower()} and stores no data"
            )
        held = await count_remaining_data(self._survey, row.device)
        targets = [view for view in self._survey.topology.devices().values() if _can_receive_from(view, row.device)]
        if not targets:
            raise SafetyRefused("device.no_other", "no other device accepts data", hint="add a device or a node first")
        warnings, conversions = await self._check_survival_goals(row.device, force=force), tuple[str, ...]()
        needed_bytes, present, duration = held.bytes, self._survey.layout(), tuple[str, ...]()
        if present is not None and held.blocks:
            after = await plan_layout_without_device(self._survey, present, row.device)
            loads = await self._survey.predict_loads(present, after)
            if len(after.devices) == 1:  # repair waits for another device instead of keeping a single copy
                loads = tuple(replace(load, converted=None) for load in loads)
            movement, conversions = Movement(present, after, loads), describe_conversions(loads)
            duration = await self._survey.describe_duration(movement, loads)
            stuck = _warn_of_too_few_devices(loads, len(after.devices))
            warnings += stuck
            warnings += (
                ()
                if stuck and not conversions
                else await self._survey.aside(partial(risk.list_refusal_reasons, movement))
            )
            if conversions:
                spaces = await self._survey.fleet.spaces()
                stored = await self._survey.aside(lambda: movement.bytes_after)
                needed_bytes = sum(size - spaces[device].used for device, size in stored.items() if device in spaces)
        warnings = await self._check_space(targets, needed_bytes, force=force) + warnings
        name = format_device_name(topology, row)
        return JobPlan(
            steps=("stop giving it anything new", "move its data"),
            lines=(
                (
                    f"{name} stops accepting new data and serves reads until it is empty; its data moves to "
                    f"{len(targets)} other devices"
                ),
            ),
            warnings=warnings,
            estimates=(
                f"it stores {format_bytes(held.bytes)} in fragments of {counted(held.blocks, 'block', commas=True)}",
                *conversions,
                *duration,
            ),
            total=held.bytes,
            unit="bytes",
            details=encode_device_details(row, name),
        )

    async def _check_space(self, targets: list[DeviceView], needed_bytes: int, *, force: bool) -> tuple[str, ...]:
        """Checks that the other devices have enough space. If not, raises SafetyRefused, or warns under `force`."""
        spaces = await self._survey.fleet.spaces()
        free = sum(spaces[view.device].free for view in targets if view.device in spaces)
        if free >= needed_bytes:
            return ()
        message = (
            f"its data needs {format_bytes(needed_bytes)}, but the other devices have only {format_bytes(free)} free"
        )
        if not force:
            raise SafetyRefused("device.no_room", message, hint="add capacity, or pass --force to move as much as fits")
        return (message,)

    async def _check_survival_goals(self, device: DeviceId, *, force: bool) -> tuple[str, ...]:
        """Checks that all survival goals are still met without the device.

        If they are not, raises SafetyRefused, or returns warnings if `force` is set.
        """
        survey, present = self._survey, self._survey.layout()
        goals = {policy: bucket for policy, bucket in survey.policies().items() if policy.goal is not Goal.NONE}
        if present is None or not goals:
            return ()
        after = await plan_layout_without_device(self._survey, present, device)
        lost = await survey.aside(
            partial(tuple, describe_lost_goals(goals, survey.meta.view.topology(), present, after))
        )
        if lost and not force:
            raise SafetyRefused("device.breaks_goal", "; ".join(lost), hint="add a device first, or pass --force")
        return lost

    async def run(self, job: RunningJob) -> None:
        """Runs the current step: marks the device as draining, or waits until it is empty."""
        device, name = decode_device(job.plan)
        if job.step == 0:
            await job.control(SetDeviceDraining(device=device, draining=True))
            return
        await self._wait_until_empty(job, device, name)

    async def _require_draining(self, device: DeviceId, name: str) -> None:
        row = await read_device_row(self._survey, device)
        if row is None or not (row.draining or row.state in FINAL_STATES):
            raise Conflict("device.taken_back", f"{name} was undrained while the job was running")

    async def _remove_from_layout(self, job: RunningJob, device: DeviceId) -> None:
        """Applies a layout without the device, if operators manage layouts manually.

        With automatic layouts, the layout worker does this instead. The job calls this at each poll, because an
        operator may apply a layout that includes the device, or switch to manual layouts.
        """
        survey = self._survey
        present = survey.layout()
        if present is None or AUTOMATIC_LAYOUT.effective_value(survey.meta.view.topology()):
            return
        if all(placed.device != device for placed in present.devices):
            return
        layout = await plan_layout_without_device(self._survey, present, device)
        try:
            await job.control(ApplyLayout(epoch=layout.epoch, layout=encode_layout(layout)))
        except Conflict as error:
            if error.code != "meta.layout_epoch":
                raise  # another layout came meanwhile: the next look tells whether it names the device

    async def _wait_until_empty(self, job: RunningJob, device: DeviceId, name: str) -> None:
        clock, total = self._survey.clock, job.plan.total
        least, moved_at, time_left = None, clock.monotonic(), TimeLeft(REPAIR_SPEED)
        while True:
            before = clock.monotonic()
            await self._require_draining(device, name)
            await self._remove_from_layout(job, device)
            left = await count_remaining_data(self._survey, device)
            now = clock.monotonic()
            total = max(total, left.bytes)
            if least is None or left.bytes < least:
                least, moved_at = left.bytes, now
            placed = self._is_in_layout(device)
            if not left.blocks and not placed:
                await wait_for_downloads(job, self._survey, (device,))
                await job.report(done=total, total=total, flush=True)
                return
            blocker = f"a layout without {name}" if placed else ""
            if not placed and now - moved_at >= STALL_SECONDS:
                targets = [view for view in self._survey.topology.devices().values() if _can_receive_from(view, device)]
                blocker = describe_repair_blocker(len(targets))
            cursor = time_left.build_cursor(Work(objects=left.blocks, bytes=left.bytes), now)
            await job.report(done=total - left.bytes, total=total, blocker=blocker, cursor=cursor)
            await job.wait(max(POLL_SECONDS, POLL_SHARE * (now - before)))

    def _is_in_layout(self, device: DeviceId) -> bool:
        layout = self._survey.layout()
        return layout is not None and any(placed.device == device for placed in layout.devices)

    async def verify(self, job: RunningJob) -> None:
        """Checks that the device is still draining and holds no blocks."""
        device, name = decode_device(job.plan)
        await self._require_draining(device, name)
        left = await count_remaining_data(self._survey, device)
        if left.blocks:
            raise Unavailable(
                "device.not_empty",
                f"{counted(left.blocks, 'new block was', 'new blocks were')} stored on {name} during the drain",
            )
        if (row := await read_device_row(self._survey, device)) and row.state in FINAL_STATES:
            job.conclude(f"{name} became {row.state.name.lower()} during the drain; no block depends on it any more")
            return
        job.conclude(f"{name} is empty and can be retired: `dwctl device retire {device:016x}`")

    async def cancelled(self, job: RunningJob) -> None:
        """Handles cancellation by returning the device to service."""
        device, _ = decode_device(job.plan)
        row = await read_device_row(self._survey, device)
        if row is not None and row.draining and row.state not in FINAL_STATES:
            await job.control(SetDeviceDraining(device=device, draining=False))


class DeviceUndrainKind(JobKind):
    """The job that returns a drained device to service. Its argument is `device`."""

    name = "device.undrain"

    def __init__(self, survey: Survey) -> None:
        self._survey = survey

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        del force
        topology = self._survey.meta.view.topology()
        row = resolve_device_argument(topology, arguments)
        name = format_device_name(topology, row)
        if not row.draining:
            raise Conflict("device.not_draining", f"{name} is not drained")
        if row.state in FINAL_STATES:
            raise Conflict("device.gone", f"{name} is {row.state.name.lower()}")
        return JobPlan(
            steps=("take it back",), lines=(f"{name} accepts data again",), details=encode_device_details(row, name)
        )

    async def run(self, job: RunningJob) -> None:
        await job.control(SetDeviceDraining(device=decode_device(job.plan)[0], draining=False))

    async def verify(self, job: RunningJob) -> None:
        """Records the job's result. There is nothing to check."""
        job.conclude(f"{decode_device(job.plan)[1]} accepts data again, starting with the next layout")


async def plan_layout_without_device(survey: Survey, present: Layout, device: DeviceId) -> Layout:
    members = [view for view in survey.topology.devices().values() if view.device != device]
    wanted = sorted(layout_devices(members), key=lambda member: member.device)
    return await survey.aside(partial(plan_layout, wanted, epoch=LayoutEpoch(present.epoch + 1), previous=present))


async def count_remaining_data(survey: Survey, device: DeviceId) -> Remaining:
    """Returns how much data the metadata still places on the device. Raises Unavailable."""
    deadline = survey.clock.monotonic() + ASK_SECONDS
    return await count_remaining_blocks(survey.meta, survey.topology, (device,), deadline=deadline)


async def read_device_row(survey: Survey, device: DeviceId) -> DeviceRow | None:
    """Reads the device's current entry in the cluster topology from the control Raft group."""
    deadline = survey.clock.monotonic() + READ_SECONDS
    return (await survey.meta.read(GetTopology(), deadline=deadline)).device(device)


def _warn_of_too_few_devices(loads: tuple[Load, ...], devices: int) -> tuple[str, ...]:
    """Warns of blocks that need more devices than remain."""
    if any(load.converted is None and load.profile.parity >= devices for load in loads):
        return (f"blocks with more than {devices} copies cannot move until you add a device",)
    return ()


def _can_receive_from(view: DeviceView, device: DeviceId) -> bool:
    return view.device != device and view.is_placeable and view.health is DeviceHealth.UP
