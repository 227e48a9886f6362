"""The Trash gRPC service, which lists the trash a page at a time, and the trash's part of the cluster's status."""

from dwd.api.admin.rpc.base import Context
from dwd.base import gates
from dwd.base.ids import CONTROL_GROUP, hex_id, stamp_ms
from dwd.features.context import FeatureContext
from dwd.features.trash.selection import PAGE_ENTRIES, Selection
from dwd.features.trash.survey import compute_reach_seconds, get_survey
from dwd.meta.core.shard.trash.commands import TrashEntry
from dwd.meta.trash.buckets import can_return, find_record
from dwd.meta.trash.client import Trash
from dwd.meta.trash.settings import trash_seconds
from dwd.objects.context import version_id
from dwd.objects.restore_plan import list_offers, preview
from dwd.objects.trash_entries import format_cursor, format_entry_id, parse_cursor
from dwd.pb.admin.v1 import admin_pb2, trash_pb2_grpc
from dwd.pb.admin.v1 import trash_pb2 as pb

REMOTE_SECONDS = 5.0
SECONDS_PER_PAGE = 2.0


class TrashServicer(trash_pb2_grpc.TrashServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context = context

    async def ListTrashBuckets(self, request: pb.ListTrashBucketsRequest, context: Context) -> pb.ListTrashBucketsReply:
        meta, trash = self._context.meta, Trash(self._context.meta, self._context.clock)
        await meta.refresh_view(deadline=self._context.deadline())
        reply, position = pb.ListTrashBucketsReply(period_seconds=trash.seconds("")), ""
        async for total in trash.iter_totals(after=request.after):
            if len(reply.buckets) == PAGE_ENTRIES:
                reply.next_after = position
                break
            position = total.position
            info = reply.buckets.add(
                bucket=total.bucket,
                bucket_id=hex_id(total.created),
                entries=total.entries,
                size=total.size,
                oldest_unix_ms=stamp_ms(total.oldest),
            )
            if (deletion := find_record(meta.view, total.bucket, total.created)) and can_return(meta.view, deletion):
                info.deleted_unix_ms, info.deleted_by = stamp_ms(deletion.deleted), deletion.user
        return reply

    async def ListTrashEntries(self, request: pb.ListTrashEntriesRequest, context: Context) -> pb.ListTrashEntriesReply:
        arguments = {
            name: text for name in ("bucket", "bucket_id", "prefix", "since") if (text := getattr(request, name))
        }
        arguments["exact"] = "true" if request.exact else "false"
        selection = Selection(self._context.meta, self._context.clock, arguments, allows=("since",))
        created = next(iter(await selection.find_buckets()))
        page = await selection.read_page(
            created, parse_cursor(request.after), min(request.limit or PAGE_ENTRIES, PAGE_ENTRIES)
        )
        offers = []
        if request.plan:
            steps, is_whole = await preview(self._context.meta, self._context.clock, selection.build_scope(created))
            offers = [pb.RestoreOffer(**offer._asdict()) for offer in list_offers(steps, is_whole=is_whole)]
        return pb.ListTrashEntriesReply(
            offers=offers,
            entries=map(_describe_entry, page.entries),
            next_after=format_cursor(page.next),
            bucket_id=hex_id(created),
            note=await selection.explain_absence([created]),
        )


def _describe_entry(entry: TrashEntry) -> pb.TrashEntryInfo:
    row = entry.object
    return pb.TrashEntryInfo(
        key=row.key,
        id=format_entry_id(entry.id),
        size=row.size,
        etag=row.etag,
        version=version_id(row),
        marker=row.marker,
        modified_unix_ms=stamp_ms(row.modified),
        removed_unix_ms=stamp_ms(entry.removed),
        cause=entry.cause.name.lower(),
        user=entry.user,
        access_key=entry.access_key,
        restored=entry.restored,
    )


async def add_trash(context: FeatureContext, reply: admin_pb2.ClusterStatusReply) -> None:
    """Adds the period, and the contents if every shard can be read."""
    if context.meta.version(CONTROL_GROUP) < gates.TRASH:  # an old store reports its status while it upgrades itself
        return
    reply.trash.period_seconds = trash_seconds(context.meta.view.topology())
    survey = get_survey(context)
    if reply.unknown_shards or await survey.refresh(remote_seconds=REMOTE_SECONDS, seconds_per_page=SECONDS_PER_PAGE):
        return
    totals = survey.list_totals()
    reply.trash.entries = sum(total.entries for total in totals)
    reply.trash.bytes = sum(total.size for total in totals)
    reply.trash.reach_seconds = compute_reach_seconds(totals, reply.now_unix_ms)
