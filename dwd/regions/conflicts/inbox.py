"""Finds the records of conflicting writes from different regions, and reads the conflicting versions (*sides*).

It queries the metadata shards, so it works on any node.
"""

import re
from collections import Counter
from contextlib import aclosing

from dwd.base.errors import InvalidArgument
from dwd.base.ids import Stamp
from dwd.base.versions import DISPLACED
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.core.shard.replication.conflict_commands import (
    DECISIONS_MAX,
    ConflictCount,
    ConflictDecision,
    ConflictRecord,
    ConflictsAnswer,
    ConflictsPage,
    CountConflicts,
    GetDecisions,
)
from dwd.meta.core.shard.replication.conflict_resolution import make_changed_error, make_no_conflict_error
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.at_rest import Unsealer
from dwd.objects.context import Context
from dwd.objects.core.ranges import ByteRange
from dwd.objects.read import BLOCKS_PER_LOOK, Reader
from dwd.regions.conflicts.strategies import needs_customer_key

_ID = re.compile(r"[0-9a-f]{1,15}")


def format_conflict_id(dot: int) -> str:
    """Formats a write's identifier (`dot`) as the conflict ID that operators see in every region."""
    return f"{dot:x}"


def parse_conflict_id(text: str) -> Stamp:
    """Parses a conflict ID into the write's identifier. Raises InvalidArgument."""
    if not _ID.fullmatch(text):
        raise InvalidArgument(
            "geo.conflict_id", f"{text[:32]!r} is not a valid conflict ID", hint="see `dwctl geo conflict show`"
        )
    return Stamp(int(text, 16))


async def read_conflict_counts(meta: MetaClient, *, deadline: float) -> list[ConflictCount]:
    """Returns the open conflict counts of the buckets that have any, sorted by name."""
    records, sizes = Counter[str](), Counter[str]()
    for group in meta.shards():
        for count in (await meta.read_group(group, CountConflicts(), deadline=deadline)).buckets:
            records[count.bucket] += count.records
            sizes[count.bucket] += count.bytes
    return [ConflictCount(bucket=bucket, records=records[bucket], bytes=sizes[bucket]) for bucket in sorted(records)]


async def read_conflicts_page(meta: MetaClient, query: ConflictsPage, *, deadline: float) -> ConflictsAnswer:
    """Returns a page of conflict records, merged from all shards that hold the bucket."""
    pages = [await meta.read_group(group, query, deadline=deadline) for group in meta.holders(query.bucket)]
    records = sorted(
        (record for page in pages for record in page.records), key=lambda record: (record.key, -record.loser.dot)
    )
    cut_short = [len(page.records) for page in pages if page.more]
    limit = min((query.limit, *cut_short))
    return ConflictsAnswer(records=tuple(records[:limit]), more=bool(cut_short) or len(records) > limit)


async def find_conflict(
    meta: MetaClient, bucket: str, key: str, dot: Stamp | None, *, deadline: float
) -> ConflictRecord:
    """Returns the conflict record of the losing write whose identifier is `dot`.

    If `dot` is None, returns the key's only record, and raises InvalidArgument if the key has several. Raises NotFound
    if no record matches.
    """
    query = ConflictsPage(bucket=bucket, after_key=key, after_dot=DISPLACED - 1 if dot is None else dot + 1, limit=2)
    answer = await meta.read_key(bucket, key, query, deadline=deadline)
    matches = [record for record in answer.records if record.key == key and dot in {None, record.loser.dot}]
    if not matches:
        raise make_no_conflict_error(bucket)
    if len(matches) > 1:
        hint = f"pass --id; run `dwctl geo conflict list {bucket}` to list the IDs"
        raise InvalidArgument("geo.several_conflicts", "the key has several conflicts", hint=hint)
    return matches[0]


async def read_decisions(meta: MetaClient, bucket: str, *, deadline: float) -> list[ConflictDecision]:
    """Returns this region's recent conflict resolutions, newest first."""
    recent: list[ConflictDecision] = []
    for group in meta.holders(bucket):
        recent += (await meta.read_group(group, GetDecisions(bucket=bucket), deadline=deadline)).decisions
    return sorted(recent, key=lambda decision: -decision.decided)[:DECISIONS_MAX]


def create_decryptor(context: Context, row: BucketRow, side: ObjectRow) -> Unsealer:
    """Returns the decryptor for one conflicting version.

    Raises InvalidArgument if the version uses a customer-provided key (SSE-C), and the errors of `ObjectKeys`.
    """
    if needs_customer_key(side):
        raise InvalidArgument(
            "geo.conflict_customer_key",
            "the object is encrypted with a customer-provided key",
            hint="have the client copy the current object, then resolve with `--keep loser`",
        )
    return Unsealer(context.keys, row, side.key, side.sealing, b"")


async def open_conflict_version(
    context: Context, row: BucketRow, side: ObjectRow, length: int, *, deadline: float
) -> Reader:
    """Opens a reader for the first `length` bytes of one conflicting version.

    Raises Conflict if the version has changed, and the errors of `create_decryptor`.
    """
    unsealer, end = create_decryptor(context, row, side), min(length, side.size)
    query = GetObject(bucket=row.name, key=side.key, version=side.version, length=end, limit=BLOCKS_PER_LOOK)
    answer = await context.meta.read(query, deadline=deadline)
    if answer.object != side:
        raise make_changed_error()
    return Reader(context, side, answer, ByteRange(start=0, end=end), unsealer)


async def read_conflict_version(
    context: Context, row: BucketRow, side: ObjectRow, length: int, *, deadline: float
) -> bytes:
    """Reads the first `length` bytes of one version. Raises the same errors as `open_conflict_version`."""
    reader = await open_conflict_version(context, row, side, length, deadline=deadline)
    async with aclosing(reader.chunks()) as chunks:
        return b"".join([bytes(chunk) async for chunk in chunks])
