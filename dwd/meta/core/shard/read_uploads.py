"""Answers the queries for multipart uploads."""

from dwd.base.ids import LogIndex, Stamp
from dwd.meta.core.shard.queries import (
    PAGE_BYTES_MAX,
    QUERY_PAGE_MAX,
    GetPart,
    GetUpload,
    ListParts,
    ListUploads,
    ObjectAnswer,
    PartsAnswer,
    UploadAnswer,
    UploadsAnswer,
)
from dwd.meta.core.shard.ranges import common_prefix, prefix_end
from dwd.meta.core.shard.read_objects import cap_page_limit, select_range_blocks, walk_list
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.rows import ObjectRow, PartRow, UploadRow
from dwd.meta.core.tx import Reader, Row

_COLUMNS = "bucket, key, upload, initiated, headers, checksum, sealing"


def get_upload(reader: Reader, query: GetUpload) -> UploadAnswer:
    row = reader.row(
        f"SELECT {_COLUMNS} FROM uploads WHERE bucket = ? AND key = ? AND upload = ?",
        (query.bucket, query.key.encode(), query.upload),
    )
    return UploadAnswer(upload=None if row is None else _decode_upload(row))


def list_parts(reader: Reader, query: ListParts) -> PartsAnswer:
    upload = get_upload(reader, GetUpload(bucket=query.bucket, key=query.key, upload=query.upload)).upload
    if upload is None:
        return PartsAnswer(upload=None, parts=(), truncated=False)
    limit = cap_page_limit(query.limit)
    rows = list(
        reader.rows(
            "SELECT number, size, etag, checksum, modified FROM parts WHERE upload = ? AND number > ?"
            " ORDER BY number LIMIT ?",
            (query.upload, query.after, limit + 1),
        )
    )
    parts = tuple(
        PartRow(number=number, size=size, etag=etag, checksum=checksum, modified=Stamp(modified))
        for number, size, etag, checksum, modified in rows[:limit]
    )
    return PartsAnswer(upload=upload, parts=parts, truncated=len(rows) > limit)


def get_part(reader: Reader, query: GetPart) -> ObjectAnswer:
    upload = get_upload(reader, GetUpload(bucket=query.bucket, key=query.key, upload=query.upload)).upload
    row = reader.row(
        "SELECT size, etag, checksum, modified, list FROM parts WHERE upload = ? AND number = ?",
        (query.upload, query.number),
    )
    if upload is None or row is None:
        return ObjectAnswer(object=None)
    size, etag, checksum, modified, list_id = row
    part = ObjectRow(
        bucket=query.bucket,
        key=query.key,
        size=size,
        etag=etag,
        modified=Stamp(modified),
        changed=LogIndex(0),
        headers=upload.headers,
        checksum=checksum,
        part_count=0,
        manifest=0,
        inline_bytes=-1,
        sealing=upload.sealing,
    )
    end = min(size, query.offset + query.length)
    placed, more = select_range_blocks(walk_list(reader, list_id, 0, query.offset), query.offset, end, QUERY_PAGE_MAX)
    return ObjectAnswer(object=part, blocks=placed, more=more)


def list_uploads(reader: Reader, query: ListUploads) -> UploadsAnswer:
    prefix, delimiter = query.prefix.encode(), query.delimiter.encode()
    limit = cap_page_limit(query.limit)
    after = query.after_key.encode()
    first, end = bounds.read_listing_range(reader, query.bucket, prefix, after, delimiter)
    seek = (first, "")
    listed = after >= max(prefix, bounds.read_own_key_range(reader, query.bucket)[0])
    if query.after_upload and listed and common_prefix(after, prefix, delimiter) is None:
        seek = (after, query.after_upload)
    rows: list[Row] = []
    prefixes: list[bytes] = []
    size = 0
    while True:
        rolled: bytes | None = None
        for row in reader.rows(
            f"SELECT {_COLUMNS} FROM uploads WHERE bucket = ? AND (key, upload) > (?, ?) AND key < ?"
            " ORDER BY key, upload",
            (query.bucket, *seek, end),
        ):
            if len(rows) + len(prefixes) == limit or size > PAGE_BYTES_MAX:
                return _build_page(rows, prefixes, truncated=True)
            rolled = common_prefix(row[1], prefix, delimiter)
            if rolled is not None:
                break
            rows.append(row)
            size += len(row[1]) + len(row[4]) + len(row[6])
        if rolled is None:
            return _build_page(rows, prefixes, truncated=False)
        prefixes.append(rolled)
        size += len(rolled)
        seek = (prefix_end(rolled), "")


def _build_page(rows: list[Row], prefixes: list[bytes], *, truncated: bool) -> UploadsAnswer:
    return UploadsAnswer(
        uploads=tuple(_decode_upload(row) for row in rows),
        prefixes=tuple(p.decode() for p in prefixes),
        truncated=truncated,
    )


def _decode_upload(row: Row) -> UploadRow:
    return UploadRow(
        bucket=row[0],
        key=row[1].decode(),
        upload=row[2],
        initiated=Stamp(row[3]),
        headers=row[4],
        checksum=row[5],
        sealing=row[6],
    )
