"""Serves the calls with which a job changes this node: adding a device, and restarting the daemon."""

import asyncio
import os
import socket
from pathlib import Path

from dwd.api.admin.rpc.base import Context
from dwd.base import gates
from dwd.base.errors import Conflict
from dwd.base.ids import CONTROL_GROUP, DeviceId, hex_id, parse_hex_id
from dwd.features.context import FeatureContext
from dwd.meta.core.command_versions import version_needed_error
from dwd.net.http.reserved_port import keep_port
from dwd.node.blocks.device_adder import DeviceAdder
from dwd.node.blocks.device_monitor import DeviceMonitor
from dwd.node.config.check import check
from dwd.node.config.drafts import change_config, list_open_values, parse_reachable_address
from dwd.node.config.faults import build_config_error
from dwd.node.config.load import load
from dwd.node.context import NodeContext, Restart
from dwd.pb.admin.v1 import admin_pb2, devices_pb2


class NodeOrdersServicer:
    def __init__(self, context: FeatureContext) -> None:
        self._context = context
        self._adder = DeviceAdder(context.get(NodeContext), context.get(DeviceMonitor))
        self._run = context.rng.bits(63) or 1

    async def AddDevice(self, request: devices_pb2.AddDeviceRequest, _: Context) -> devices_pb2.AddDeviceReply:
        adder = self._adder
        path = Path(request.path) if request.path else adder.find_directory(DeviceId(parse_hex_id(request.replaces)))
        candidate = await (adder.examine(path) if request.dry_run else adder.add(path))
        self._context.workers.wake("node.announce")
        return devices_pb2.AddDeviceReply(
            path=str(candidate.path),
            device=hex_id(candidate.device) if candidate.device else "",
            neighbors=map(str, candidate.neighbors),
        )

    async def RestartDaemon(self, request: admin_pb2.RestartDaemonRequest, _: Context) -> admin_pb2.RestartDaemonReply:
        if request.run in {0, self._run}:
            await asyncio.to_thread(self._require_valid_settings)
        if request.run == self._run:
            self._context.get(Restart).begin()
        return admin_pb2.RestartDaemonReply(run=self._run)

    async def OpenNode(self, request: admin_pb2.OpenNodeRequest, _: Context) -> admin_pb2.OpenNodeReply:
        settings, restart = self._context.get(NodeContext).settings, self._context.get(Restart)
        if values := list_open_values(settings, parse_reachable_address(request.address, settings.listen.grpc.port)):
            if self._context.meta.version(CONTROL_GROUP) < gates.OPENED_NODES:  # a rollback would lose the addresses
                raise version_needed_error("opening a node", gates.OPENED_NODES)
            if self._context.meta.view.topology().nodes[1:]:
                hint = "change [listen] in the node's dwd.toml, and run `dwctl node restart NODE`"
                raise Conflict("node.not_alone", "the store already has several nodes", hint=hint)
            await asyncio.to_thread(self._require_valid_settings)
            s3, own_ports = settings.listen.s3, [address.port for address in settings.listen_addresses.values()]
            settings = await asyncio.to_thread(change_config, restart.config, values, os.environ, own_ports)
            if settings.listen.s3 == s3:  # no other node serves the clients, so they wait instead of being refused
                keep_port(self._context.get(socket.socket))
            restart.begin()
        listeners = map(settings.listen_addresses.get, ("rpc.bulk_port", "listen.regions"))
        ports = [address.port for address in (settings.advertise, *listeners) if address]
        return admin_pb2.OpenNodeReply(address=str(settings.advertise), ports=ports, restarts=bool(values))

    def _require_valid_settings(self) -> None:
        """Raises DwError if the daemon would not start again. A device that it lacks does not keep it from that."""
        context, config = self._context, self._context.get(Restart).config
        own_ports = {address.port for address in context.get(NodeContext).settings.listen_addresses.values()}
        faults = check(load(config, os.environ), clock=context.clock, own_ports=own_ports)
        if faults := [fault for fault in faults if not fault.path.startswith("device[")]:
            raise build_config_error(config, faults)
