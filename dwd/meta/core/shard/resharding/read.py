"""Answers the queries that are used to split and merge shards."""

from bisect import bisect_left
from collections import deque
from itertools import accumulate
from typing import assert_never
from zlib import crc32

from dwd.base.errors import InvalidArgument
from dwd.meta.core.shard import read_objects
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.core.shard.resharding import bounds, commands, foreign, schema
from dwd.meta.core.shard.resharding.commands import ForeignName, ForeignNames
from dwd.meta.core.tx import Reader

EXACT_MEDIAN_OBJECTS_MAX = 200_000
"""The most objects that are scanned for the median. A longer scan could exceed the query's deadline on a hard disk."""
MEDIAN_SAMPLES = 127
_SAMPLE = (
    "SELECT bucket, key, changed FROM objects INDEXED BY objects_changed"
    " WHERE changed >= ? AND changed < ? ORDER BY changed LIMIT 1 OFFSET ?"
)
_COUNT = "SELECT count(*) FROM objects INDEXED BY objects_changed WHERE changed >= ? AND changed < ?"
DENSITY_ROWS = 16
SPANS_MAX = 8 * MEDIAN_SAMPLES
_MIDDLE = "SELECT bucket, key FROM objects ORDER BY bucket, key LIMIT 1 OFFSET ?"
_UNUSED = "SELECT name, bucket, key FROM foreign_names WHERE refs = 0 AND name > ? ORDER BY name LIMIT ?"


def answer(reader: Reader, query: commands.ReshardingQuery) -> object:
    """Runs a resharding query, and raises the errors that it documents."""
    if len(getattr(query, "names", ())) > commands.NAMES_MAX:
        raise InvalidArgument("meta.limit", f"at most {commands.NAMES_MAX} names")
    match query:
        case commands.GetShardStanding():
            return _read_status(reader)
        case commands.FindMedian():
            return _find_median(reader)
        case commands.FindClaimed():
            return commands.ClaimedAnswer(
                blocks=tuple(read_objects.locate_extents(reader, b"".join(query.names), 0, 0, b""))
            )
        case commands.ListUnusedNames():
            can_list = schema.is_supported(reader) and bounds.read_trim_bounds(reader) is None
            rows = reader.rows(_UNUSED, (query.after, commands.NAMES_MAX)) if can_list else ()
            return ForeignNames(names=tuple(ForeignName(name=n, bucket=b, key=k.decode()) for n, b, k in rows))
        case commands.FindUsedNames():
            bounds.require_trimmed(reader)
            used = filter(None, (foreign.find(reader, name) for name in query.names))
            return ForeignNames(names=tuple(ForeignName(name=n, bucket=b, key=k.decode()) for n, b, k, _, _ in used))
        case commands.ListForeignBlocks():
            return _list_foreign_blocks(reader, query)
        case _:
            assert_never(query)


def _read_status(reader: Reader) -> commands.ShardStanding:
    ((configuration, version),) = reader.rows("SELECT configuration, version FROM position")
    if version < schema.VERSION:
        return commands.ShardStanding(configuration=configuration, version=version)
    trimming = reader.row("SELECT trimmed FROM trimming")
    closing = reader.row("SELECT configuration, resharding FROM closing")
    start, end = bounds.read_bounds(reader)
    return commands.ShardStanding(
        configuration=closing[0] if closing else configuration,
        version=version,
        closed_for=closing[1] if closing else 0,
        trimming=trimming is not None,
        trimmed=trimming[0] if trimming else 0,
        start=start,
        end=end,
    )


def _find_median(reader: Reader) -> commands.MedianAnswer:
    bounds.require_trimmed(reader)
    ((objects,),) = reader.rows("SELECT coalesce(sum(objects), 0) FROM buckets")
    if objects > EXACT_MEDIAN_OBJECTS_MAX and len(sample := _sample_keys(reader, objects)) > MEDIAN_SAMPLES // 4:
        keys = sorted(sample)
        totals = list(accumulate(sample[key] for key in keys))
        return commands.MedianAnswer(keys=objects, key=keys[bisect_left(totals, totals[-1] / 2)])
    ((count,),) = reader.rows("SELECT count(*) FROM objects")
    middle = reader.row(_MIDDLE, (count // 2,)) if count > 1 else None
    return commands.MedianAnswer(keys=count, key=b"" if middle is None else middle[0].encode() + b"\0" + middle[1])


def _sample_keys(reader: Reader, objects: int) -> dict[bytes, float]:
    """Returns keys from spans of log indexes, each with about how many rows its span has.

    A span that seems to have many rows is halved, because they may all lie at its start. The result is empty if the
    spans do not add up to about `objects`, or one log entry outweighs many spans.
    """
    ((first, last),) = reader.rows("SELECT (SELECT min(changed) FROM objects), (SELECT max(changed) FROM objects)")
    if first is None:
        return {}
    width = (last - first) // MEDIAN_SAMPLES + 1
    spans = deque((start, start + width) for start in range(first, last + 1, width))
    sample: dict[bytes, float] = {}
    for _ in range(SPANS_MAX):
        if not spans:
            break
        start, end = spans.popleft()
        key, rows = _estimate_span(reader, start, end)
        if rows > 4 * objects / MEDIAN_SAMPLES and end - start > 1:
            spans.extend(((start, (start + end) // 2), ((start + end) // 2, end)))
        elif rows:
            sample[key] = rows
    is_plausible = abs(sum(sample.values()) - objects) < objects / 4 and max(sample.values()) < objects / 10
    return sample if is_plausible and not spans else {}


def _estimate_span(reader: Reader, start: int, end: int) -> tuple[bytes, float]:
    """Returns a key that changed early in a span of log indexes, and about how many rows changed in the span."""
    last = reader.row(_SAMPLE, (start, end, DENSITY_ROWS - 1))
    read_end = end if last is None else last[2] + 1
    ((count,),) = reader.rows(_COUNT, (start, read_end))
    # The rows of one log entry are sorted by key, so the first of them is no fair sample.
    row = reader.row(_SAMPLE, (start, read_end, crc32(b"%d" % start) % count)) if count else None
    return (b"", 0.0) if row is None else (row[0].encode() + b"\0" + row[1], count * (end - start) / (read_end - start))


def _list_foreign_blocks(reader: Reader, query: commands.ListForeignBlocks) -> commands.ForeignBlocksAnswer:
    if not foreign.may_have_references(reader):
        return commands.ForeignBlocksAnswer()
    page = read_objects.get(
        reader,
        GetObject(
            bucket=query.bucket, key=query.key, version=query.version, offset=query.offset, limit=commands.NAMES_MAX
        ),
    )
    if page.object is None or page.object.modified != query.modified:
        return commands.ForeignBlocksAnswer()
    blocks = [placed.owned for placed in page.blocks if placed.foreign]
    return commands.ForeignBlocksAnswer(
        names=tuple(ForeignName(name=block.stored.block, bucket=block.bucket, key=block.key) for block in blocks),
        next_offset=page.blocks[-1].end if page.more else 0,
    )
