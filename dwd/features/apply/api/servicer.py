"""The ClusterFile gRPC service, which exports, plans and applies cluster configuration files."""

from __future__ import annotations

import json
from typing import Any

from pydantic import TypeAdapter, ValidationError

from dwd.api.admin.kinds.handler import load_handlers
from dwd.api.admin.rpc.base import Context
from dwd.base.cluster_file.problems import SCHEMA_HINT
from dwd.base.cluster_file.transfer import pack_content, unpack_content
from dwd.base.errors import Conflict, InvalidArgument, SafetyRefused
from dwd.features.apply.api.executor import Executor
from dwd.features.apply.api.replies import describe_plan, shorten_notes
from dwd.features.apply.buckets.model import Bucket
from dwd.features.apply.buckets.writer import write_setting
from dwd.features.apply.planner import Plan, Planner
from dwd.features.context import FeatureContext
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import cluster_file_pb2 as pb
from dwd.pb.admin.v1 import cluster_file_pb2_grpc

_SECTIONS = TypeAdapter(dict[str, dict[str, Any]])


class ClusterFileServicer(cluster_file_pb2_grpc.ClusterFileServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context = context

    async def ExportClusterFile(
        self, request: pb.ExportClusterFileRequest, context: Context
    ) -> pb.ExportClusterFileReply:
        planner = await self._create_planner(context, prune=False)
        content = json.dumps(await planner.export(request.sections), separators=(",", ":"))
        return pb.ExportClusterFileReply(**pack_content(content), notes=shorten_notes(planner.list_warnings()))

    async def PlanClusterFile(self, request: pb.ClusterFileRequest, context: Context) -> pb.ClusterFilePlan:
        plan = await self._plan(request, context)
        if not request.force:
            plan.notes += [f"removing {share} requires --force" for share in plan.mass_removals]
        return describe_plan(plan)

    async def ApplyClusterFile(self, request: pb.ClusterFileRequest, context: Context) -> pb.ClusterFilePlan:
        plan = await self._plan(request, context)
        reply = describe_plan(plan)
        if plan.problems or not plan.changes:
            return reply
        if request.plan_hash not in {"", reply.hash}:
            message = "nothing was changed: the cluster changed after the plan was shown"
            raise Conflict("config.plan_changed", message, hint="apply the file again")
        if plan.mass_removals and not request.force:
            message = f"nothing was changed: pruning would remove {', '.join(plan.mass_removals)}"
            raise SafetyRefused("config.mass_removal", message, hint="if the files are complete, pass --force")
        executor = Executor(self._context, peer_of(context))
        await executor.authorize(plan)
        await executor.run(plan)
        return describe_plan(plan)

    async def SetBucketSetting(self, request: pb.SetBucketSettingRequest, context: Context) -> pb.SetBucketSettingReply:
        try:
            entry = Bucket.model_validate_json(request.content)
        except ValidationError:
            raise InvalidArgument("config.invalid", "the content is not a bucket's entry", hint=SCHEMA_HINT) from None
        await write_setting(self._context, request.bucket, request.name, entry)
        return pb.SetBucketSettingReply()

    async def _plan(self, request: pb.ClusterFileRequest, context: Context) -> Plan:
        try:
            document = _SECTIONS.validate_json(unpack_content(request.content, request.compressed_content))
        except ValidationError:
            message = "the content must be a JSON object of sections, each with entries by name"
            raise InvalidArgument("config.invalid", message, hint=SCHEMA_HINT) from None
        return await (await self._create_planner(context, prune=request.prune)).plan(document)

    async def _create_planner(self, context: Context, *, prune: bool) -> Planner:
        return Planner(await load_handlers(self._context), self._context.role_of(peer_of(context)), prune=prune)
