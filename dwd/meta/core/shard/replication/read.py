"""Answers a shard's queries about buckets that are replicated between regions, and about their keys."""

from dataclasses import replace
from typing import assert_never

from dwd.base.crdt import merkle
from dwd.base.errors import InvariantViolation, Unavailable
from dwd.base.ids import Stamp
from dwd.base.limits import INLINE_BYTES_MAX
from dwd.base.versions import DISPLACED, LATEST, NULL_VERSION, is_draft
from dwd.base.writers import read_writer
from dwd.meta.core.shard import read_objects, versions
from dwd.meta.core.shard.queries import PAGE_BYTES_MAX, QUERY_PAGE_MAX, GetObject
from dwd.meta.core.shard.replication import (
    anti_entropy,
    backlog_pages,
    entries,
    feed,
    filters,
    inbound,
    queries,
    read_conflicts,
    schema,
)
from dwd.meta.core.shard.replication.commands import STEP_ROWS
from dwd.meta.core.shard.replication.conflict_commands import ConflictQuery
from dwd.meta.core.shard.replication.queries import (
    KEY_PAGE_MAX,
    DeliveryAnswer,
    GetDelivery,
    GetKeyState,
    KeyStateAnswer,
    SurveyQuery,
)
from dwd.meta.core.shard.replication.rows import (
    HERE,
    Content,
    ContentPart,
    Debt,
    Feed,
    Parcel,
    Share,
    SharedEntry,
    Slot,
)
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.core.shard.strong import drafts
from dwd.meta.core.tx import Reader, Row

_FEED = f"SELECT {entries.COLUMNS} FROM entries WHERE bucket = ? AND changed > ? AND {{own}} ORDER BY changed LIMIT ?"
_SHARES = "SELECT bucket, created, identity, own, head, walk_key IS NOT NULL FROM shares"
_FEEDS = """
SELECT region, cursor, filters,
    (SELECT min(due) FROM debts WHERE bucket = ?1 AND region = feeds.region AND large = 0 AND {own}),
    (SELECT min(due) FROM debts WHERE bucket = ?1 AND region = feeds.region AND large = 1 AND {own})
FROM feeds WHERE bucket = ?1 ORDER BY region
"""
_IN_BLOCKS = (
    "SELECT 1 FROM objects WHERE bucket = ? AND key = ? AND version = 0 AND size = ? AND etag = ? AND blocks NOT NULL"
)
_READY = "SELECT horizon FROM shares WHERE bucket = ? AND identity = ? AND own != 0 AND walk_key IS NULL"
_OF_KEY = f"FROM entries WHERE bucket = ? AND leaf = ? AND key = ? AND slot < {DISPLACED}"
_NEWEST = f"SELECT slot {_OF_KEY} AND deleted = 0 ORDER BY slot DESC LIMIT 1"
_PAGE = f"SELECT {entries.COLUMNS} {_OF_KEY} AND slot >= ? ORDER BY slot LIMIT ?"


def answer(reader: Reader, query: queries.SharedQuery) -> object:  # noqa: C901, PLR0911, PLR0912 - a table
    """Runs a replication query. Raises Unavailable if the shard's version has no replication tables yet."""
    if not schema.is_supported(reader):
        raise Unavailable("meta.version_needed", f"regions need version {schema.VERSION} of a shard")
    if isinstance(query, SurveyQuery):
        return anti_entropy.run_query(reader, query)
    if isinstance(query, ConflictQuery):
        return read_conflicts.run_query(reader, query)
    match query:
        case queries.FindEntries():
            matches = (_find_entry(reader, query.bucket, slot) for slot in query.slots)
            (horizon,) = reader.row("SELECT horizon FROM shares WHERE bucket = ?", (query.bucket,)) or (0,)
            return queries.EntriesAnswer(entries=tuple(filter(None, matches)), horizon=horizon)
        case queries.FindRelatives():
            return filters.find_neighbor_versions(reader, query)
        case queries.GetKeyState():
            return read_key_state(reader, query)
        case queries.GetDelivery():
            return read_delivery_status(reader, query)
        case queries.GetParcel():
            entry = _find_entry(reader, query.bucket, query.slot)
            parcel = None if entry is None else _load_entry_data(reader, query.bucket, entry, query.offset)
            return queries.ParcelAnswer(parcel=parcel)
        case queries.GetParcels():
            return _read_parcels(reader, query)
        case queries.FeedPage():
            return _read_feed_page(reader, query)
        case queries.ListShares():
            return _list_replicated_buckets(reader, query)
        case queries.DueDebts():
            return _list_due_retries(reader, query)
        case queries.GetArrived():
            return queries.ArrivedAnswer(offset=inbound.read_resume_offset(reader, query))
        case queries.GetBacklogs():
            return backlog_pages.count_all(reader, query)
        case queries.CountBacklog():
            return backlog_pages.count_page(reader, query)
        case _:
            assert_never(query)


def _find_entry(reader: Reader, bucket: str, slot: Slot) -> SharedEntry | None:
    return (drafts.read_as_entry if is_draft(slot.name) else entries.find)(reader, bucket, slot)


def _read_parcels(reader: Reader, query: queries.GetParcels) -> queries.ParcelsAnswer:
    parcels: list[Parcel] = []
    weight = 0
    for slot in query.slots[:QUERY_PAGE_MAX]:
        if weight <= PAGE_BYTES_MAX and (entry := _find_entry(reader, query.bucket, slot)):
            parcels.append(_load_entry_data(reader, query.bucket, entry, 0))
            weight += parcels[-1].size_bytes
    return queries.ParcelsAnswer(parcels=tuple(parcels))


def _list_replicated_buckets(reader: Reader, query: queries.ListShares) -> queries.SharesAnswer:
    condition = "bucket = ?" if query.bucket else "bucket > ?"
    statement = f"{_SHARES} WHERE {condition} ORDER BY bucket LIMIT ?"
    rows = list(reader.rows(statement, (query.bucket or query.after, QUERY_PAGE_MAX)))
    return queries.SharesAnswer(
        shares=tuple(_load_bucket_state(reader, row) for row in rows), more=len(rows) == QUERY_PAGE_MAX
    )


def _load_bucket_state(reader: Reader, row: Row) -> Share:
    bucket, created, identity, own, head, adopting = row
    stable = feed.list_acked_tombstones(reader, bucket, 1)
    return Share(
        bucket=bucket,
        created=created,
        identity=identity,
        own=own,
        head=head,
        adopting=bool(adopting),
        collectable=Stamp(stable[0][0] if stable else 0),
        feeds=tuple(
            Feed(
                region=region,
                cursor=cursor,
                small_due_unix_ms=small,
                large_due_unix_ms=large,
                filters=filters.fingerprint(rules),
            )
            for region, cursor, rules, small, large in reader.rows(
                _FEEDS.format(own=bounds.own_rows_sql(reader)), (bucket,)
            )
        ),
    )


def _read_feed_page(reader: Reader, query: queries.FeedPage) -> queries.FeedAnswer:
    (until,) = reader.row("SELECT head FROM shares WHERE bucket = ?", (query.bucket,)) or (query.after,)
    parcels: list[Parcel] = []
    weight = 0
    rules, sifted = filters.read_feed_filters(reader, query.bucket, query.region)
    rows = reader.rows(_FEED.format(own=bounds.own_rows_sql(reader)), (query.bucket, query.after, STEP_ROWS + 1))
    page = [entries.decode_entry(row) for row in rows]
    for count, entry in enumerate(page, start=1):
        if entry.source != query.region or entry.changed <= sifted:
            if filters.is_filtered_out(reader, query.bucket, rules, entry):
                parcels.append(Parcel(entry=entry, left_out=True))
            else:
                parcels.append(_load_data_if_inline(reader, query.bucket, entry))
            weight += parcels[-1].size_bytes
        if count >= STEP_ROWS or weight > PAGE_BYTES_MAX:
            # Entries of two shards that were merged may share a position. Then the next page begins with both.
            shares_position = count < len(page) and page[count].changed == entry.changed
            if shares_position and page[0].changed == entry.changed:
                continue
            until = entry.changed - shares_position
            break
    return queries.FeedAnswer(parcels=tuple(parcels), until=until, sifted=sifted)


def _load_data_if_inline(reader: Reader, bucket: str, entry: SharedEntry) -> Parcel:
    """Also loads the metadata of a version that an undo has returned, whose blocks the other region may have."""
    if entry.source == HERE and _is_returned(reader, bucket, entry):
        return replace(_load_entry_data(reader, bucket, entry, 0), blocks=())
    if entry.source == HERE and entry.size <= INLINE_BYTES_MAX and not _is_current_in_blocks(reader, bucket, entry):
        parcel = _load_entry_data(reader, bucket, entry, 0)
        if not parcel.blocks:
            return parcel
    return Parcel(entry=entry)


def _is_returned(reader: Reader, bucket: str, entry: SharedEntry) -> bool:
    """Leaves out multipart objects, whose metadata can be large, and is offered before their blocks anyway."""
    if entry.register.deleted or not LATEST < entry.slot.name < entry.register.dot:  # a client's version equals its dot
        return False
    row = versions.select_version_row(reader, "headers, part_count", bucket, entry.slot.key.encode(), entry.slot.name)
    return bool(row and not row[1] and read_writer(row[0]).source)


def _is_current_in_blocks(reader: Reader, bucket: str, entry: SharedEntry) -> bool:
    """Returns whether the key's current object has the entry's bytes, in blocks. That saves loading the version."""
    values = (bucket, entry.slot.key.encode(), entry.size, entry.etag)
    return entry.size > 0 and reader.row(_IN_BLOCKS, values) is not None


def _load_entry_data(reader: Reader, bucket: str, entry: SharedEntry, offset: int) -> Parcel:
    if entry.register.deleted:
        return Parcel(entry=entry)
    slot, limit = entry.slot, queries.PARCEL_BLOCKS_MAX
    result = read_objects.get(
        reader, GetObject(bucket=bucket, key=slot.key, version=slot.name, offset=offset, limit=limit)
    )
    row = result.object
    if row is None:
        raise InvariantViolation("an entry references a missing version", bucket=bucket)
    return Parcel(entry=entry, content=read_version_metadata(reader, row), inline=result.inline, blocks=result.blocks)


def read_version_metadata(reader: Reader, row: ObjectRow) -> Content:
    """Converts an object row to `Content`, including the size and checksum of each part of a multipart object."""
    parts = read_objects.read_part_details(reader, row.manifest) if row.part_count else []
    return Content(
        size=row.size,
        etag=row.etag,
        modified=row.modified,
        headers=row.headers,
        checksum=row.checksum,
        marker=row.marker,
        lock=row.lock,
        parts=tuple(ContentPart(size=size, checksum=checksum) for size, checksum in parts),
        sealing=row.sealing,
    )


def _list_due_retries(reader: Reader, query: queries.DueDebts) -> queries.DebtsAnswer:
    rows = reader.rows(
        "SELECT key, slot, changed, due, reason, parked, forced FROM debts"
        f" WHERE bucket = ? AND region = ? AND large = ? AND due <= ? AND {bounds.own_rows_sql(reader)}"
        " ORDER BY due LIMIT ?",
        (query.bucket, query.region, int(query.large), query.now_unix_ms, read_objects.cap_page_limit(query.limit)),
    )
    debts = tuple(
        Debt(
            slot=Slot(key=key.decode(), name=name),
            changed=changed,
            due_unix_ms=due,
            reason=reason,
            parked=bool(parked),
            forced=bool(forced),
        )
        for key, name, changed, due, reason, parked, forced in rows
    )
    pairs = [(debt, entry) for debt in debts if (entry := entries.find(reader, query.bucket, debt.slot))]
    return queries.DebtsAnswer(debts=tuple(debt for debt, _ in pairs), entries=tuple(entry for _, entry in pairs))


def read_key_state(reader: Reader, query: GetKeyState) -> KeyStateAnswer:
    """Returns a page of a key's replication entries, or reports that the bucket's replication is not ready."""
    if not query.identity or (share := reader.row(_READY, (query.bucket, query.identity))) is None:
        return KeyStateAnswer(ready=False)
    key = query.key.encode()
    row_key = (query.bucket, merkle.leaf_of(key), key)
    floor = query.floor or (reader.row(_NEWEST, row_key) or (NULL_VERSION,))[0]
    page = [entries.decode_entry(row) for row in reader.rows(_PAGE, (*row_key, floor, KEY_PAGE_MAX + 1))]
    below = (Slot(key=query.key, name=name) for name in sorted({NULL_VERSION, query.version}) if name < floor)
    named = [entry for slot in below if (entry := entries.find(reader, query.bucket, slot))]
    next_floor = page.pop().slot.name if len(page) > KEY_PAGE_MAX else 0
    return KeyStateAnswer(ready=True, floor=floor, entries=(*named, *page), next_floor=next_floor, horizon=share[0])


def read_delivery_status(reader: Reader, query: GetDelivery) -> DeliveryAnswer:
    """Returns which regions have acknowledged a version, have refused it, or filter it out."""
    bucket, slot = query.bucket, query.slot
    entry = entries.find(reader, bucket, slot)
    if entry is None:
        return DeliveryAnswer()
    of_slot = "SELECT region, parked FROM debts WHERE bucket = ? AND key = ? AND slot = ? ORDER BY region"
    debts = {row[0]: row[1] for row in reader.rows(of_slot, (bucket, slot.key.encode(), slot.name))}
    feeds = list(reader.rows("SELECT region, cursor, filters FROM feeds WHERE bucket = ? ORDER BY region", (bucket,)))
    return DeliveryAnswer(
        dot=entry.register.client_dot,
        reached=tuple(region for region, cursor, _ in feeds if cursor >= entry.changed and region not in debts),
        left_out=tuple(region for region, _, rules in feeds if filters.is_filtered_out(reader, bucket, rules, entry)),
        filters=tuple(filters.fingerprint(rules) for _, _, rules in feeds),
        refused=tuple(region for region, parked in debts.items() if parked),
    )
