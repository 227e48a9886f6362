"""dwctl du: shows what buckets or folders hold, and how much the buckets have grown."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dwctl.credentials import now_unix_ms
from dwctl.gaps import ROWS_MAX, cut_list_error, cut_result_error, require_responses
from dwctl.output import Output
from dwctl.session import Client
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.instants import parse_since
from dwd.base.units import format_bytes

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import metrics_pb2, usage_pb2

EXAMPLE = "Example: dwctl du --since 7d; dwctl du photos; dwctl du photos/2026/"
SIZE_METRIC, OTHER_BUCKETS = "dwd.bucket.size", "other"
_PARTS = (
    ("objects", "objects", "current", "bytes"),
    ("versions", "noncurrent", "noncurrent", "noncurrent_bytes"),
    ("trashed", "deleted", "deleted", "deleted_bytes"),
    ("uploads", "uploads", "unfinished", "upload_bytes"),
)
"""The column and the field of each count, and then those of its size."""
_SUMMED = (*(name for _, count, _, size in _PARTS for name in (count, size)), "markers")
Entry = dict[str, Any]
_format_size = lru_cache(format_bytes)
"""Most cells of a long table are 0."""


def du(
    client: Client,
    sink: Output,
    path: Annotated[
        str, typer.Argument(help="A bucket, or BUCKET/PREFIX to scan its folders; default: all buckets.")
    ] = "",
    since: Annotated[
        str, typer.Option(help="Show and sort by each bucket's growth since this time, such as 7d or 2026-03-01.")
    ] = "",
) -> None:
    """Show the space that buckets or folders use, largest first."""
    bucket, is_scan, prefix = path.removeprefix("s3://").partition("/")
    if is_scan and (since or not bucket):
        message = "--since applies only to buckets" if bucket else "the path names no bucket"
        raise InvalidArgument("dwctl.usage", message, hint="use `dwctl du BUCKET`, or `dwctl du BUCKET/PREFIX` alone")
    since_ms = parse_since(since, now_unix_ms(), code="units.duration") if since else None
    request = client.usage_pb.ListBucketUsageRequest(bucket=bucket)
    buckets = [row for page in _iter_pages(client, client.usage.ListBucketUsage, request) for row in page]
    entries = [_describe(row.name, {name: getattr(row, name) for name in _SUMMED}, row.disk_bytes) for row in buckets]
    if is_scan:
        entries = _scan_folders(client, sink, entries[0], prefix)
    entries.sort(key=lambda entry: -entry["total_bytes"])
    if since_ms is None:
        _print(sink, "folder" if is_scan else "bucket", entries, {})
        return
    history = _fetch_history(client, since_ms)
    created = {row.name: row.created_unix_ms for row in buckets}
    start_ms = add_growth(entries, history.results[0], created, since_ms)
    entries.sort(key=lambda entry: -(entry["growth_bytes_min"] or 0))
    _print(sink, "bucket", entries, {"since_unix_ms": start_ms})
    require_responses(history.unreachable)
    starts_late = start_ms > since_ms + 1_000 * history.step_seconds or not history.results[0].series
    if starts_late and any(created_ms <= since_ms for created_ms in created.values()):  # newer buckets grew from 0
        raise cut_result_error(f"sizes are recorded only since {format_utc(start_ms)}", "use a shorter --since")


def add_growth(entries: list[Entry], history: metrics_pb2.MetricResult, created: dict[str, int], since_ms: int) -> int:
    """Adds each bucket's growth since the first recorded sizes, and returns their time.

    A bucket without a series of its own was then no larger than the smallest that had one, or than the rest together.
    Its growth is None, and only has a lower bound. Without any recorded size, that is None too.
    """
    firsts = {series.labels["bucket"]: series.points[0] for series in history.series if series.points}
    start_ms = min((point.unix_ms for point in firsts.values()), default=now_unix_ms())
    sizes = {name: int(point.value) for name, point in firsts.items() if point.unix_ms == start_ms}
    unnamed_bytes_max = min(sizes.values(), default=None)
    rest_bytes = sizes.pop(OTHER_BUCKETS, None)
    for entry in entries:
        name = entry["name"]
        before = 0 if created[name] > since_ms else sizes.get(name, 0 if rest_bytes == 0 else None)
        bound = rest_bytes if name == OTHER_BUCKETS else unnamed_bytes_max  # that name never gets a series
        before_max = bound if before is None else before
        entry["growth_bytes"] = None if before is None else entry["total_bytes"] - before
        entry["growth_bytes_min"] = None if before_max is None else entry["total_bytes"] - before_max
    return start_ms


def _fetch_history(client: Client, since_ms: int) -> metrics_pb2.QueryMetricsReply:
    query = client.metrics_pb.MetricQuery(metric=SIZE_METRIC, by=["bucket"], combine="max")
    seconds = max(1, (now_unix_ms() - since_ms) // 1_000)
    return client.ask(
        client.metrics.QueryMetrics, client.metrics_pb.QueryMetricsRequest(queries=[query], seconds=seconds)
    )


def _iter_pages(client: Client, method: Callable[..., Any], request: Any) -> Iterator[list[usage_pb2.SpaceUsage]]:
    while True:
        page = client.ask(method, request)
        yield list(page.entries)
        if not page.next_after:
            return
        request.after = page.next_after


def _scan_folders(client: Client, sink: Output, bucket: Entry, prefix: str) -> list[Entry]:
    """Sums the folders of a prefix. Each gets a share of the bucket's space on disk, in proportion to its size."""
    folders = defaultdict[str, Counter[str]](Counter)
    request = client.usage_pb.ListFolderUsageRequest(bucket=bucket["name"], prefix=prefix)
    with sink.progress(unit="objects") as progress:
        task = progress.add_task("scanning", total=None if prefix else bucket["objects"])
        for page in _iter_pages(client, client.usage.ListFolderUsage, request):
            for row in page:
                folders[row.name].update({name: getattr(row, name) for name in _SUMMED})
            progress.advance(task, sum(row.objects for row in page))
            if len(folders) > ROWS_MAX:
                raise cut_list_error(f"than {ROWS_MAX:,} folders", "use a longer prefix")
    entries = [_describe(f"{bucket['name']}/{name}", sums, 0) for name, sums in folders.items()]
    for entry in entries:
        entry["disk_bytes"] = bucket["disk_bytes"] * entry["total_bytes"] // max(1, bucket["total_bytes"])
    return entries


def _describe(name: str, sums: dict[str, int], disk_bytes: int) -> Entry:
    return {"name": name, **sums, "total_bytes": sum(sums[size] for *_, size in _PARTS), "disk_bytes": disk_bytes}


def _print(sink: Output, kind: str, entries: list[Entry], period: dict[str, int]) -> None:
    columns = [Column(name=kind), Column(name="total", is_number=True)]
    columns += [Column(name="growth", is_number=True)] if period else []
    for count, _, size, _ in _PARTS:
        columns += (Column(name=count, is_number=True, rank=1 if count == "objects" else 2),)
        columns += (Column(name=size, is_number=True),)
    rows = map(_format_row, entries)
    sink.table(table(f"{kind}s", [*columns, Column(name="disk", is_number=True)], rows), {"entries": entries, **period})


def _format_row(entry: Entry) -> list[str]:
    cells = [entry["name"], _format_size(entry["total_bytes"])]
    if "growth_bytes" in entry:
        cells.append(_format_growth(entry["growth_bytes_min"], is_exact=entry["growth_bytes"] is not None))
    for _, count, _, size in _PARTS:
        cells += (f"{entry[count]:,}", _format_size(entry[size]))
    return [*cells, _format_size(entry["disk_bytes"])]


def _format_growth(growth_bytes: int | None, *, is_exact: bool) -> str:
    if growth_bytes is None:
        return "unknown"
    return f"{'' if is_exact else 'at least '}{'-' if growth_bytes < 0 else '+'}{format_bytes(abs(growth_bytes))}"
