"""The DiskUsage gRPC service."""

import asyncio
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict, replace
from functools import cache, partial

from dwd.api.admin.profiles import resolve_scheme
from dwd.api.admin.rpc.base import Context
from dwd.api.admin.scopes import is_bucket_in_scope, scope_of
from dwd.base import gates
from dwd.base.errors import InvalidArgument, NotFound, Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId, stamp_ms
from dwd.base.policy import Policy
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.features.context import FeatureContext
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.migrations.commands import GetLedger, MigrationStage
from dwd.meta.core.shard.queries import SumFolders
from dwd.meta.core.shard.ranges import prefix_end
from dwd.meta.core.shard.usage.schema import MIGRATION
from dwd.meta.range_scan import next_folder_page
from dwd.meta.trash.client import Trash
from dwd.meta.usage import group_buckets_by_shard, iter_bucket_usage
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import usage_pb2 as pb
from dwd.pb.admin.v1 import usage_pb2_grpc
from dwd.runtime.concurrency import map_concurrent

BUCKETS_PER_PAGE = 10_000


class DiskUsageServicer(usage_pb2_grpc.DiskUsageServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context, self._meta = context, context.meta

    async def ListBucketUsage(self, request: pb.ListBucketUsageRequest, context: Context) -> pb.UsagePage:
        await self._require_counters()
        peer = peer_of(context)
        scope = scope_of(self._meta.view, peer.name, peer.key)
        if request.bucket:
            rows = [self._find_bucket(request.bucket, scope)]
        else:
            rows = await self._list_buckets(request.after, scope)
        buckets = {row.name: row for row in rows}
        deleted, deleted_bytes = Counter[str](), Counter[str]()
        async for total in Trash(self._meta, self._context.clock).iter_totals(request.bucket, request.after):
            if len(deleted) > BUCKETS_PER_PAGE:
                break
            if is_bucket_in_scope(scope, total.bucket):
                deleted[total.bucket] += total.entries
                deleted_bytes[total.bucket] += total.size
        names = sorted(name for name in {*buckets, *deleted} if name > request.after)
        page = pb.UsagePage(next_after=names[BUCKETS_PER_PAGE - 1] if len(names) > BUCKETS_PER_PAGE else "")
        entries = {
            name: page.entries.add(name=name, created_unix_ms=stamp_ms(buckets[name].created) if name in buckets else 0)
            for name in names[:BUCKETS_PER_PAGE]
        }
        for name, entry in entries.items():
            entry.deleted, entry.deleted_bytes = deleted[name], deleted_bytes[name]
        await map_concurrent(group_buckets_by_shard(self._meta, entries), self._require_backfill)
        await self._add_counters(entries, buckets)
        return page

    async def ListFolderUsage(self, request: pb.ListFolderUsageRequest, context: Context) -> pb.UsagePage:
        await self._require_counters()
        bucket, start = self._find_bucket(request.bucket).name, request.prefix.encode()
        try:
            first = max(start, bytes.fromhex(request.after))
        except ValueError:
            raise InvalidArgument("usage.after", "`after` is invalid", hint="pass the last `next_after`") from None
        query = SumFolders(bucket=bucket, prefix=request.prefix, first=first, end=prefix_end(start))
        page = await next_folder_page(self._meta, query, deadline=self._context.deadline())
        return pb.UsagePage(
            entries=[pb.SpaceUsage(**asdict(folder)) for folder in page.folders], next_after=page.next.hex()
        )

    async def _require_counters(self) -> None:
        """Raises Conflict while shards of release 1.5 may answer. They report old versions as current objects."""
        await self._meta.refresh_view(deadline=self._context.deadline())
        if self._meta.version(CONTROL_GROUP) < gates.OLD_VERSION_COUNTS:
            raise version_needed_error("`dwctl du`", gates.OLD_VERSION_COUNTS)

    async def _require_backfill(self, group: GroupId) -> None:
        """Raises Unavailable until the shard has counted its old versions. It starts after the control group."""
        ledger = await self._meta.read_group(group, GetLedger(), deadline=self._context.deadline())
        is_counting = any(row.number == MIGRATION.number and row.stage != MigrationStage.DONE for row in ledger.rows)
        if is_counting or ledger.version < MIGRATION.version:
            message = f"shard {group} is still counting its old versions after the upgrade"
            raise Unavailable("usage.counting", message, hint="see `dwctl upgrade migrations`, and try again later")

    def _find_bucket(self, name: str, scope: Sequence[str] = ()) -> BucketRow:
        if (row := self._meta.view.bucket(name)) is None or not is_bucket_in_scope(scope, name):
            raise NotFound("objects.no_such_bucket", f"bucket {name[:63]!r} not found", hint="see `dwctl du`")
        return row

    async def _list_buckets(self, after: str, scope: Sequence[str]) -> list[BucketRow]:
        """Returns more buckets than fit on a page, unless these are the last."""
        rows: list[BucketRow] = []
        for page in self._meta.view.iter_bucket_pages(after=after):
            rows += (row for row in page if is_bucket_in_scope(scope, row.name))
            if len(rows) > BUCKETS_PER_PAGE:
                break
            await asyncio.sleep(0)
        return rows

    async def _add_counters(self, entries: dict[str, pb.SpaceUsage], buckets: dict[str, BucketRow]) -> None:
        context = self._context
        find_scheme = cache(partial(resolve_scheme, context))
        async for usage in iter_bucket_usage(self._meta, entries, with_parts=True, deadline=context.deadline()):
            entry = entries[usage.bucket]
            entry.objects += usage.current
            entry.bytes += usage.bytes - usage.noncurrent_bytes
            entry.noncurrent += usage.noncurrent
            entry.noncurrent_bytes += usage.noncurrent_bytes
            entry.markers += usage.markers
            entry.uploads += usage.uploads
            entry.upload_bytes += usage.upload_bytes
            if usage.stored:
                policy = buckets[usage.bucket].policy if usage.bucket in buckets else Policy()
                scheme = find_scheme(replace(policy, goal=context.topology.goal(usage.bucket)))
                entry.disk_bytes += round(usage.stored * (parse_scheme(scheme).overhead if scheme else 1))
