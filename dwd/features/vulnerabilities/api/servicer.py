"""Implements the admin service "Advisories", which reports the nodes' software components and vulnerability scans."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc

from dwd.features.vulnerabilities.api.cluster import ClusterScans, Inventory
from dwd.features.vulnerabilities.api.messages import component_message, scans_message
from dwd.pb.admin.v1 import advisories_pb2 as pb
from dwd.pb.admin.v1 import advisories_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class AdvisoriesServicer(advisories_pb2_grpc.AdvisoriesServicer):
    def __init__(self, scans: ClusterScans) -> None:
        self._scans = scans

    async def GetInventory(self, request: pb.GetInventoryRequest, context: Context) -> pb.Inventory:
        scans = self._scans
        inventory = (
            Inventory(components=await scans.own.components(), gaps=())
            if request.local
            else await scans.collect_inventory()
        )
        components = await asyncio.to_thread(
            lambda: [component_message(component) for component in inventory.components]
        )
        return pb.Inventory(components=components, gaps=inventory.gaps)

    async def ListScans(self, request: pb.ListScansRequest, context: Context) -> pb.ListScansReply:
        scans = (self._scans.own.last_scan(),) if request.local else await self._scans.collect_last_scans()
        return await asyncio.to_thread(scans_message, scans)
