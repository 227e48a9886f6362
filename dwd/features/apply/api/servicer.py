"""The ClusterFile gRPC service, which exports, plans and applies cluster configuration files."""

import json
from hashlib import sha256
from typing import Any

from pydantic import TypeAdapter, ValidationError

from dwd.api.admin.kinds.handler import load_handlers
from dwd.api.admin.rpc.base import Context
from dwd.api.plugins.access import RUNNING
from dwd.base.cluster_file.problems import PROBLEMS_MAX, SCHEMA_HINT
from dwd.base.cluster_file.transfer import PAYLOAD_BYTES_MAX, build_size_error, pack_content, unpack_content
from dwd.base.errors import Busy, Conflict, InvalidArgument, SafetyRefused
from dwd.features.apply.api.executor import Executor
from dwd.features.apply.buckets.model import Bucket
from dwd.features.apply.buckets.writer import write_setting
from dwd.features.apply.entries import require_small_entry
from dwd.features.apply.memory import Memory
from dwd.features.apply.planner import Plan, Planner
from dwd.features.context import FeatureContext
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import cluster_file_pb2 as pb
from dwd.pb.admin.v1 import cluster_file_pb2_grpc

_SECTIONS = TypeAdapter(dict[str, dict[str, Any]])

NOTES_MAX = 1_000
_FRAMING_BYTES = 4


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
        plan, memory = await self._plan(request, context)
        if not request.force:
            plan.notes += [f"removing {share} requires --force" for share in plan.mass_removals]
        if request.compare:
            plan.notes += plan.not_compared
        reply = describe_plan(plan, despite_problems=request.compare)
        is_outdated = any((plan.managed - memory.managed, plan.gone, memory.expired, plan.managed & memory.disabling))
        reply.needs_recording = is_outdated and self._context.role_of(peer_of(context)) in RUNNING
        return reply

    async def ApplyClusterFile(self, request: pb.ClusterFileRequest, context: Context) -> pb.ClusterFilePlan:
        plan, memory = await self._plan(request, context)
        reply = describe_plan(plan)
        if plan.problems:
            return reply
        if plan.changes and request.plan_hash not in {"", reply.hash}:
            message = "nothing was changed: the cluster changed after the plan was shown"
            raise Conflict("config.plan_changed", message, hint="apply the file again")
        if plan.mass_removals and not request.force:
            message = f"nothing was changed: pruning would remove {', '.join(plan.mass_removals)}"
            raise SafetyRefused("config.mass_removal", message, hint="if the files are complete, pass --force")
        executor = Executor(self._context, peer_of(context))
        await executor.authorize(plan)
        try:
            await memory.set_managed(plan.managed, is_managed=True)
        except (Busy, InvalidArgument) as error:
            plan.notes.append(f"the entries of these files are not all remembered: {error.message}")
        for label, (entry, revocations) in plan.pruned.items():
            await memory.save_pruned(label, entry, revocations)
        await memory.start_disabling(plan.disabling)
        await executor.run(plan)
        await memory.finish_disabling(plan.managed | plan.gone)
        await memory.set_managed(plan.gone, is_managed=False)
        await memory.forget_pruned(plan.restored)
        return describe_plan(plan)

    async def SetBucketSetting(self, request: pb.SetBucketSettingRequest, context: Context) -> pb.SetBucketSettingReply:
        require_small_entry(request.content)
        try:
            entry = Bucket.model_validate_json(request.content)
        except ValidationError:
            raise InvalidArgument("config.invalid", "the content is not a bucket's entry", hint=SCHEMA_HINT) from None
        await write_setting(self._context, request.bucket, request.name, entry, request.seen_sha256)
        return pb.SetBucketSettingReply()

    async def _plan(self, request: pb.ClusterFileRequest, context: Context) -> tuple[Plan, Memory]:
        try:
            document = _SECTIONS.validate_json(unpack_content(request.content, request.compressed_content))
        except ValidationError:
            message = "the content must be a JSON object of sections, each with entries by name"
            raise InvalidArgument("config.invalid", message, hint=SCHEMA_HINT) from None
        memory = Memory(self._context)
        await memory.load()
        planner = await self._create_planner(context, prune=request.prune, memory=memory)
        return await planner.plan(document), memory

    async def _create_planner(self, context: Context, *, prune: bool, memory: Memory | None = None) -> Planner:
        role = self._context.role_of(peer_of(context))
        return Planner(await load_handlers(self._context), role, prune=prune, memory=memory)


def describe_plan(plan: Plan, *, despite_problems: bool = False) -> pb.ClusterFilePlan:
    """Returns a reply that lists every change in one gRPC message. Raises InvalidArgument if there are too many.

    If space runs out, the values of new entries are omitted first, because the file shows them.
    """
    reply, digest = pb.ClusterFilePlan(unchanged=plan.unchanged, notes=shorten_notes(plan.notes)), sha256()
    for problem in plan.problems[:PROBLEMS_MAX]:
        reply.problems.add(path=problem.path, message=problem.message, hint=problem.hint)
    reply.losses.extend(plan.losses[:NOTES_MAX])
    listed = [
        (change, messages.add(action=change.action, section=change.section, name=change.name, abridged=True))
        for changes, messages in ((plan.changes, reply.changes), (plan.kept, reply.kept))
        for change in (changes if despite_problems or not plan.problems else ())
    ]
    free_bytes = PAYLOAD_BYTES_MAX - sum(message.ByteSize() + _FRAMING_BYTES for _, message in listed)
    if free_bytes < 0:
        raise build_size_error("the number of changes that one plan can list")
    for change, message in sorted(listed, key=lambda pair: pair[0].action == "create"):
        digest.update(repr(change).encode())
        values = pb.ClusterFileChange(before=change.before, after=change.after)
        if (size := values.ByteSize()) <= free_bytes:
            free_bytes -= size
            message.MergeFrom(values)
            message.abridged = False
    reply.hash = digest.hexdigest()[:16]
    return reply


def shorten_notes(notes: list[str]) -> list[str]:
    """Truncates the notes to NOTES_MAX.

    The last notes are kept, because the warnings follow the less important notes about omitted fields.
    """
    excess = len(notes) - NOTES_MAX
    return [f"{excess:,} earlier notes are not shown", *notes[excess:]] if excess > 0 else notes
