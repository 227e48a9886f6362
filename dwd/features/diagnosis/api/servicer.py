"""The Diagnosis service: messages in, messages out."""

from __future__ import annotations

from typing import Any

import grpc

from dwd.base.ids import NodeId, hex_id
from dwd.features.context import FeatureContext
from dwd.features.diagnosis.api import bundle_files, doctor, links, overview
from dwd.features.diagnosis.api.measurer import Measurer
from dwd.meta.core.control.lookup import node_named
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from dwd.pb.admin.v1 import diagnosis_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class DiagnosisServicer(diagnosis_pb2_grpc.DiagnosisServicer):
    """One a node."""

    def __init__(self, context: FeatureContext) -> None:
        self._context = context
        self._measurer = Measurer(context)

    async def RunChecks(self, request: pb.RunChecksRequest, context: Context) -> pb.RunChecksReply:
        return await doctor.run_checks(self._context, frozenset(request.skip))

    async def GetOverview(self, request: pb.GetOverviewRequest, context: Context) -> pb.Overview:
        return await overview.overview(self._context)

    async def GetTraffic(self, request: pb.GetTrafficRequest, context: Context) -> pb.NodeTraffic:
        return await overview.traffic_here(self._context)

    async def GetPiece(self, request: pb.GetPieceRequest, context: Context) -> pb.Piece:
        return await bundle_files.bundle_file(self._context, self._node(request.node), request.name)

    async def MeasurePart(self, request: pb.MeasurePartRequest, context: Context) -> pb.MeasurePartReply:
        return await self._measurer.measure(self._node(request.node), request.part)

    async def ShowLinks(self, request: pb.ShowLinksRequest, context: Context) -> pb.ShowLinksReply:
        return await links.show_links(self._context)

    async def GetLinks(self, request: pb.GetLinksRequest, context: Context) -> pb.NodeLinks:
        return await links.links_here(self._context)

    async def Ping(self, request: pb.PingRequest, context: Context) -> pb.PingReply:
        return pb.PingReply()

    def _node(self, name: str) -> NodeId:
        """A node knows its own id also without a copy of control. Raises NotFound."""
        if name in {"", hex_id(self._context.node)}:
            return self._context.node
        return node_named(self._context.meta.view.topology(), name).node
