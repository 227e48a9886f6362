"""Dispatches each shard query to its handler."""

from typing import get_args

from dwd.base.errors import VersionRefused
from dwd.meta.core.query import Query
from dwd.meta.core.shard import (
    archive,
    commands,
    completed_uploads,
    cursors,
    fences,
    holdings,
    queries,
    read_aging,
    read_blocks,
    read_changes,
    read_objects,
    read_uploads,
)
from dwd.meta.core.shard.bundles import read as read_bundles
from dwd.meta.core.shard.bundles.commands import FindBundle, FindNames, NextDueBundle
from dwd.meta.core.shard.changelog import read as read_history
from dwd.meta.core.shard.changelog.commands import HistoryPage, HistoryQuery, ScanVersions
from dwd.meta.core.shard.column_scan import read as read_scanning
from dwd.meta.core.shard.column_scan.queries import ScanObjects
from dwd.meta.core.shard.outbox import read as read_outbox
from dwd.meta.core.shard.outbox.commands import OutboxQuery
from dwd.meta.core.shard.replication import read as read_shared
from dwd.meta.core.shard.replication.queries import SharedQuery
from dwd.meta.core.shard.resharding import read as read_resharding
from dwd.meta.core.shard.resharding.commands import (
    FindClaimed,
    FindMedian,
    FindUsedNames,
    ListForeignBlocks,
    ListUnusedNames,
    ReshardingQuery,
)
from dwd.meta.core.shard.restore import read as read_placing
from dwd.meta.core.shard.restore.commands import InspectVersions
from dwd.meta.core.shard.strong import read as read_strong
from dwd.meta.core.shard.strong.commands import (
    CountUnusedVotes,
    GetPactChores,
    ListNews,
    ListVotes,
    SiftNews,
    StrongQuery,
)
from dwd.meta.core.shard.trash import read as read_trash
from dwd.meta.core.shard.trash.commands import LocateTrashed, TrashQuery
from dwd.meta.core.shard.usage import read as read_usage
from dwd.meta.core.tx import Reader

LONG = (
    queries.ListObjects,
    queries.ListVersions,
    queries.GetBlocks,
    queries.GetPartBounds,
    queries.GetObjectParts,
    queries.ListUploads,
    queries.ListParts,
    queries.GetUsage,
    queries.SumFolders,
    queries.GetCounts,
    queries.GcPage,
    queries.RepairPage,
    queries.BlockPage,
    queries.BucketBlocks,
    queries.FindBlocks,
    queries.BlocksAfter,
    queries.CountPlaced,
    queries.ChangesPage,
    queries.ListRecentKeys,
    commands.AgedVersions,
    commands.DueBlocks,
    commands.GetSchemeUse,
    *get_args(SharedQuery),
    *get_args(OutboxQuery),
    *get_args(TrashQuery),
    LocateTrashed,
    ScanVersions,
    HistoryPage,
    FindBundle,
    FindNames,
    NextDueBundle,
    InspectVersions,
    ListNews,
    ListVotes,
    CountUnusedVotes,
    SiftNews,
    GetPactChores,
    FindMedian,
    FindClaimed,
    ListUnusedNames,
    FindUsedNames,
    ListForeignBlocks,
    ScanObjects,
)
"""Queries that may take milliseconds, such as pages, sums and whole manifests. They run off the event loop."""


def run_query(reader: Reader, query: Query[object]) -> object:  # noqa: C901, PLR0911, PLR0912 - a table
    """Runs a query, and raises the errors that it documents. Raises VersionRefused if shards do not support it."""
    match query:
        case queries.HeadObject():
            return read_objects.head_object(reader, query)
        case queries.GetObject():
            return read_objects.get(reader, query)
        case queries.GetBlocks():
            return read_objects.get_blocks(reader, query)
        case queries.GetPartBounds():
            return read_objects.part_bounds(reader, query)
        case queries.GetObjectParts():
            return read_objects.object_parts(reader, query)
        case queries.ListObjects():
            return read_objects.list_objects(reader, query)
        case queries.ListVersions():
            return read_objects.list_versions(reader, query)
        case ScanObjects():
            return read_scanning.scan(reader, query)
        case commands.AgedVersions():
            return read_aging.scan_aged_versions(reader, query)
        case commands.DueBlocks():
            return read_blocks.list_pending_transitions(reader, query)
        case commands.DueRestores() | commands.GetSchemeUse():
            return archive.run_query(reader, query)
        case commands.GetCursor():
            return cursors.read_cursor(reader, query)
        case queries.FindCompleted():
            return completed_uploads.find(reader, query)
        case queries.GetUpload():
            return read_uploads.get_upload(reader, query)
        case queries.GetPart():
            return read_uploads.get_part(reader, query)
        case queries.ListUploads():
            return read_uploads.list_uploads(reader, query)
        case queries.ListParts():
            return read_uploads.list_parts(reader, query)
        case _ if isinstance(query, StrongQuery):
            return read_strong.answer(reader, query)
        case _:
            return _run_worker_query(reader, query)


def _run_worker_query(reader: Reader, query: Query[object]) -> object:  # noqa: C901, PLR0911, PLR0912 - a table
    """Answers the queries of repair, garbage collection, status and replication."""
    match query:
        case queries.GetUsage():
            return read_usage.read_bucket_usage(reader, query)
        case queries.SumFolders():
            return read_usage.sum_folders(reader, query)
        case queries.GetHoldings():
            return holdings.read_block_counts(reader, query)
        case queries.GetCounts():
            return read_blocks.read_shard_counts(reader)
        case queries.GcPage():
            return read_blocks.list_garbage(reader, query)
        case queries.RepairPage():
            return read_blocks.list_blocks_to_repair(reader, query)
        case queries.BlockPage():
            return read_blocks.list_blocks(reader, query)
        case queries.BucketBlocks():
            return read_blocks.list_bucket_blocks(reader, query)
        case queries.FindBlocks():
            return read_blocks.find_blocks(reader, query)
        case queries.BlocksAfter():
            return read_blocks.list_blocks_after(reader, query)
        case queries.CountPlaced():
            return read_blocks.count_blocks_on_devices(reader, query)
        case queries.ListRecentKeys():
            return read_changes.list_recent_keys(reader, query)
        case queries.ChangesPage():
            return read_changes.read_change_feed(reader, query)
        case FindBundle() | NextDueBundle():
            return read_bundles.answer(reader, query)
        case FindNames():
            return read_bundles.find_original_ids(reader, query)
        case LocateTrashed():
            return read_objects.locate_trashed(reader, query)
        case InspectVersions():
            return read_placing.inspect(reader, query)
        case queries.GetFences():
            return fences.list_fences(reader)
        case _ if isinstance(query, TrashQuery):
            return read_trash.answer(reader, query)
        case _ if isinstance(query, OutboxQuery):
            return read_outbox.answer(reader, query)
        case _ if isinstance(query, ReshardingQuery):
            return read_resharding.answer(reader, query)
        case _ if isinstance(query, HistoryQuery):
            return read_history.answer(reader, query)
        case _ if isinstance(query, SharedQuery):
            return read_shared.answer(reader, query)
        case _:
            raise VersionRefused("meta.query_unknown", f"shards do not support the query {type(query).__name__}")
