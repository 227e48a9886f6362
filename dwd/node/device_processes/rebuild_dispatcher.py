"""Passes each rebuild request to the process of its target device, so that the data bypasses the daemon.

The daemon runs the rebuild itself if no target device has a process on this node, or if that process exits or declines.
This fallback is always safe. At worst, a rebuild that runs twice leaves unused copies of fragments
(`dwd.blocks.healing.rebuild`).
"""

import asyncio
from collections.abc import Mapping

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DeadlineExceeded, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, hex_id
from dwd.base.json_form import from_json, to_json
from dwd.blocks.healing.core.needs import choose_rebuild_target
from dwd.blocks.healing.rebuild_messages import NodeRebuilder, RebuildOrder, RebuildReport
from dwd.blocks.placement.topology import Topology
from dwd.blocks.reports import Reports
from dwd.net.rpc.channels import Channels
from dwd.node.device_processes.device import DeviceProcess
from dwd.node.device_processes.rebuild_calls import RebuildCall, RebuildOptions, RebuildReply
from dwd.node.device_processes.server import DeviceServer

WORK_SHARE = 0.95
"""The share of a rebuild's time limit that the device process gets.

The remainder lets its report arrive in time even if a device hangs.
"""

_log = structlog.get_logger("dwd.blocks")


@frozen
class RebuildDispatcher:
    """A `NodeRebuilder` that delegates to device processes. `fallback` rebuilds in the daemon when they cannot."""

    processes: Mapping[DeviceId, DeviceProcess]
    fallback: NodeRebuilder
    options: RebuildOptions
    topology: Topology
    channels: Channels
    reports: Reports
    clock: Clock

    def answers(self, device: DeviceId) -> bool:
        """Returns whether the device is responding, according to the daemon's rebuilder."""
        return self.fallback.answers(device)

    async def rebuild(self, order: RebuildOrder, *, deadline: float) -> RebuildReport:
        """Runs the rebuild in a device process, or else in the daemon.

        Raises DeadlineExceeded if the process does not respond in time. If the caller is canceled, the process
        continues until the deadline at most.
        """
        if (process := self._choose_process(order)) is not None:
            try:
                return await self._delegate(process, order, deadline - self.clock.monotonic())
            except Unavailable as error:
                _log.info("rebuilding in the daemon", device=hex_id(process.id), reason=error.message)
        return await self.fallback.rebuild(order, deadline=deadline)

    def _choose_process(self, order: RebuildOrder) -> DeviceProcess | None:
        """Returns the process of the first target device that is serving."""
        for block in order.blocks:
            targets = [target.device for target in block.make]
            process = self.processes.get(choose_rebuild_target(block.owned.stored, targets)) if targets else None
            if process is not None and process.serves:
                return process
        return None

    async def _delegate(self, process: DeviceProcess, order: RebuildOrder, seconds: float) -> RebuildReport:
        devices = tuple(self.topology.devices().values())
        nodes = {device.node for device in devices}
        call = RebuildCall(
            order=order,
            seconds=WORK_SHARE * seconds,
            options=self.options,
            credential=self.channels.credential,
            addresses={node: address for node in nodes if (address := self.channels.leads_to(node))},
            devices=devices,
        )
        try:
            async with asyncio.timeout(seconds):
                reply = from_json(RebuildReply, await process.call(DeviceServer.rebuild, to_json(call)))
        except TimeoutError:
            raise DeadlineExceeded("blocks.deadline", "the process of the device did not respond in time") from None
        self.reports.put_back(reply.bad_fragments)
        if reply.bad_fragments and self.reports.on_report is not None:
            self.reports.on_report()
        for node in reply.silent_nodes:
            self.channels.suspect(node)
        return reply.report
