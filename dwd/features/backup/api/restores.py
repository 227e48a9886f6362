"""The Restores gRPC service, which reports what a restore recovered and how it was verified."""

from dataclasses import asdict
from typing import Any

import grpc

from dwd.base.ids import job_name, parse_job_name, stamp_ms
from dwd.features.backup.context import dr_context
from dwd.features.backup.restore.attempts import set_bandwidth
from dwd.features.backup.restore.core.spec import format_stamp_time, parse_bandwidth
from dwd.features.backup.restore.history import Proof, read_restore_record
from dwd.features.backup.restore.missing import list_missing
from dwd.features.backup.restore.version_lists import ListedRange, ListedVersion, extend_list
from dwd.features.backup.wiring import instant_restores
from dwd.features.context import FeatureContext
from dwd.pb.admin.v1 import restores_pb2 as pb
from dwd.pb.admin.v1 import restores_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class RestoresServicer(restores_pb2_grpc.RestoresServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context, self._dr = context, dr_context(context)

    async def ExtendVersionList(
        self, request: pb.ExtendVersionListRequest, context: Context
    ) -> pb.ExtendVersionListReply:
        versions = [ListedVersion(each.bucket, each.key, each.version) for each in request.versions]
        ranges = [ListedRange(each.bucket, each.key, each.last_bucket, each.last_key) for each in request.ranges]
        return pb.ExtendVersionListReply(id=await extend_list(self._dr, request.previous, versions, ranges))

    async def ThrottleRestore(self, request: pb.ThrottleRestoreRequest, context: Context) -> pb.ThrottleRestoreReply:
        job, rate = parse_job_name(request.job), parse_bandwidth(request.bandwidth)
        await set_bandwidth(self._dr, job, rate)
        return pb.ThrottleRestoreReply(job=job_name(job), bytes_per_second=rate)

    async def GetRestore(self, request: pb.GetRestoreRequest, context: Context) -> pb.RestoreInfo:
        record = await read_restore_record(self._dr, parse_job_name(request.job))
        proof = record.proof if record.ended_unix_ms else None
        return pb.RestoreInfo(
            job=job_name(record.job),
            repo=record.repo,
            backup=record.backup,
            recovered=format_stamp_time(record.recovered) if record.backup else "",
            recovered_unix_ms=stamp_ms(record.recovered),
            started_unix_ms=stamp_ms(record.started),
            ended_unix_ms=record.ended_unix_ms,
            notes=(*filter(None, [record.lost_changes]), *record.doubts, *record.notes),
            remaining=record.remaining,
            settled_unix_ms=record.settled_unix_ms,
            sample=record.sample,
            proof=None if proof is None else _encode_proof(proof, record.manifest_root),
        )

    async def ListMissingVersions(
        self, request: pb.ListMissingVersionsRequest, context: Context
    ) -> pb.ListMissingVersionsReply:
        sources = instant_restores(self._context).sources
        entries, following = await list_missing(sources, parse_job_name(request.job), request.after)
        versions = (pb.MissingVersion(**entry._asdict()) for entry in entries)
        return pb.ListMissingVersionsReply(versions=versions, next_after=following)


def _encode_proof(proof: Proof, manifest_root: str) -> pb.RestoreProof:
    counts = {name: value for name, value in asdict(proof).items() if name not in {"damage", "unrepaired"}}
    return pb.RestoreProof(
        **counts,
        manifest_root=manifest_root,
        damaged_files=proof.damage.files,
        has_lost_names=proof.damage.has_lost_names,
    )
