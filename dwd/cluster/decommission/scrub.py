"""The job "scrub", which verifies all data on the chosen devices, throttled by client load or at full speed.

Each node scrubs its own devices (`dwd.blocks.devices.scrub_worker`) and reports damaged fragments for repair. The job
sends idempotent requests and sums up the progress. If the job is canceled, the regular background scrub verifies the
remaining data at its usual pace.
"""

import json
from collections.abc import Mapping

from dwd.base.errors import Conflict, DwError, InvalidArgument, Unavailable
from dwd.base.ids import DeviceId, JobId, NodeId, hex_id, job_name, parse_hex_id
from dwd.base.units import counted, format_bytes, join_first_few
from dwd.cluster.decommission.device_facts import (
    DEVICE,
    DeviceFleet,
    ScrubProgress,
    format_device_name,
    resolve_device_argument,
)
from dwd.meta.client import MetaClient
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.control.lookup import resolve_node
from dwd.meta.core.control.nodes import FINAL_STATES
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceRow
from dwd.meta.jobs.kinds import JobPlan, RunningJob

NODE, SPEED = "node", "speed"
FULL, PACED = "full", "paced"
POLL_SECONDS = 1.0


class ScrubKind:
    """The scrub job. Its arguments are `speed`, and `device` or `node`. By default it scrubs all devices."""

    name = "scrub"

    def __init__(self, meta: MetaClient, fleet: DeviceFleet) -> None:
        self._meta = meta
        self._fleet = fleet

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        del force
        if set(arguments) - {DEVICE, NODE, SPEED} or arguments.get(SPEED, PACED) not in {FULL, PACED}:
            raise InvalidArgument("scrub.arguments", f"scrub takes {DEVICE} or {NODE}, and {SPEED}={FULL} or {PACED}")
        topology = self._meta.view.topology()
        chosen = _select_devices(topology, arguments)
        progress = await self._fleet.devices("")
        unreadable = [row for row in chosen if row.device not in progress or not progress[row.device].answered]
        readable = [row for row in chosen if row not in unreadable]
        if not readable:
            raise Unavailable("scrub.nothing", "none of the devices can be read now", hint="see `dwctl device list`")
        total = sum(progress[row.device].used_bytes for row in readable)
        speed = "at full speed" if arguments.get(SPEED) == FULL else "throttled by client load"
        devices = "device" if len(readable) == 1 else "devices"
        return JobPlan(
            steps=("read and verify",),
            lines=(f"read and verify {format_bytes(total)} on {len(readable)} {devices}, {speed}",),
            warnings=tuple(
                f"{format_device_name(topology, row)} cannot be read now and is skipped" for row in unreadable
            ),
            total=total,
            unit="bytes",
            details=json.dumps([[hex_id(row.node), hex_id(row.device)] for row in readable]).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        """Waits for older scrubs of the same devices, then requests the scrubs and polls until all have finished."""
        wanted, order = _decode_devices(job.plan), f"job-{job.id}"
        while True:
            older_job = self._find_older_scrub(job, wanted)
            if older_job is not None:
                await job.report(blocker=f"job {job_name(older_job)}, which reads the same devices")
                await job.wait(POLL_SECONDS)
                continue
            progress = await self._fleet.devices(order)
            topology = self._meta.view.topology()
            left = [device for device in wanted if not _is_scrub_finished(topology, device, progress.get(device))]
            silent = await self._request_scrubs(job, order, progress, {device: wanted[device] for device in left})
            started = _select_started(progress, wanted, order)
            done, total = sum(p.done_bytes for p in started), max(job.plan.total, sum(p.total_bytes for p in started))
            if not left:
                job.conclude(_summarize(started, len(wanted)))
                await job.report(done=total, total=total, flush=True)
                return
            away = [d for d in left if _is_unresponsive(progress, d) or wanted[d] in silent]
            names = [format_device_name(topology, row) for d in away if (row := topology.device(d)) is not None]
            blocker = f"{names[0]}, which is not responding" if names else ""
            await job.report(done=min(done, total), total=total, blocker=blocker)
            await job.wait(POLL_SECONDS)

    def _find_older_scrub(self, job: RunningJob, wanted: Mapping[DeviceId, NodeId]) -> JobId | None:
        """Returns an older scrub job that covers any of the devices and is not paused, or None.

        A device remembers only one scrub request, so two concurrent jobs would restart each other forever.
        """
        for row in self._meta.view.live_jobs():
            is_older = row.kind == self.name and row.job < job.id and row.state is not JobState.PAUSED
            if is_older and not wanted.keys().isdisjoint(_decode_devices(row.plan)):
                return row.job
        return None

    async def _request_scrubs(
        self, job: RunningJob, order: str, progress: Mapping[DeviceId, ScrubProgress], left: Mapping[DeviceId, NodeId]
    ) -> set[NodeId]:
        """Requests the scrub on each device in `left` that has not begun it. Returns the nodes whose call failed."""
        full, silent = job.arguments.get(SPEED) == FULL, set[NodeId]()
        for node in set(left.values()):
            unstarted = [d for d in left if left[d] == node and not (d in progress and progress[d].order == order)]
            try:
                if unstarted:
                    await self._fleet.order_scrub(node, order, unstarted, full_speed=full)
            except DwError:
                silent.add(node)
        return silent

    async def verify(self, job: RunningJob) -> None:
        """Reports the findings again, in case another node took over the job after the last poll.

        Raises DwError scrub.incomplete if the plan skipped devices.
        """
        wanted, order = _decode_devices(job.plan), f"job-{job.id}"
        progress, topology = await self._fleet.devices(order), self._meta.view.topology()
        if all(_is_scrub_finished(topology, device, progress.get(device)) for device in wanted):
            job.conclude(_summarize(_select_started(progress, wanted, order), len(wanted)))
        if job.plan.warnings:
            found = _summarize(_select_started(progress, wanted, order), len(wanted))
            message = f"the scrub is incomplete: {join_first_few(job.plan.warnings)}; on the others, {found}"
            raise DwError("scrub.incomplete", message, hint="see `dwctl device list`, then scrub those devices")

    async def cancelled(self, job: RunningJob) -> None:
        """Handles cancellation by withdrawing the scrub request from each node that responds."""
        for node in set(_decode_devices(job.plan).values()):
            try:
                await self._fleet.order_scrub(node, f"job-{job.id}", (), full_speed=False, cancel=True)
            except DwError:
                continue  # it reads on to the end of its pass: nothing is wrong with that


def _select_devices(topology: Topology, arguments: Mapping[str, str]) -> list[DeviceRow]:
    """Returns the devices that the arguments select. Raises NotFound, Conflict or InvalidArgument."""
    if DEVICE in arguments and NODE in arguments:
        raise InvalidArgument("scrub.arguments", f"specify {DEVICE} or {NODE}, not both")
    if DEVICE in arguments:
        row = resolve_device_argument(topology, {DEVICE: arguments[DEVICE]})
        if row.state in FINAL_STATES:
            raise Conflict("device.gone", f"{format_device_name(topology, row)} is {row.state.name.lower()}")
        return [row]
    rows = [row for row in topology.devices if row.state not in FINAL_STATES]
    if NODE in arguments:
        node = resolve_node(topology, arguments[NODE])
        rows = [row for row in rows if row.node == node.node]
    return rows


def _decode_devices(plan: JobPlan) -> dict[DeviceId, NodeId]:
    return {DeviceId(parse_hex_id(device)): NodeId(parse_hex_id(node)) for node, device in json.loads(plan.details)}


def _select_started(
    progress: Mapping[DeviceId, ScrubProgress], wanted: Mapping[DeviceId, NodeId], order: str
) -> list[ScrubProgress]:
    return [progress[device] for device in wanted if device in progress and progress[device].order == order]


def _is_scrub_finished(topology: Topology, device: DeviceId, progress: ScrubProgress | None) -> bool:
    """Returns whether the device was read completely, or is lost or retired and so has nothing to read."""
    row = topology.device(device)
    return row is None or row.state in FINAL_STATES or (progress is not None and progress.done)


def _is_unresponsive(progress: Mapping[DeviceId, ScrubProgress], device: DeviceId) -> bool:
    return device not in progress or not progress[device].answered


def _summarize(seen: list[ScrubProgress], wanted: int) -> str:
    fragments, size, bad = sum(p.fragments for p in seen), sum(p.done_bytes for p in seen), sum(p.found for p in seen)
    summary = f"{counted(fragments, 'fragment', commas=True)} verified, {format_bytes(size)}; {bad:,} bad"
    return (
        summary
        if len(seen) == wanted
        else f"{summary}; {counted(wanted - len(seen), 'device was', 'devices were')} lost or retired during the scrub"
    )
