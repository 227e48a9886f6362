"""Handles GetObject (GET /bucket/key), which returns an object or a range of it. Source: AWS GetObject."""

from dwd.api.s3.core.conditions import read_conditions
from dwd.api.s3.core.object_headers import response_overrides
from dwd.api.s3.exchange import Exchange, Reply
from dwd.api.s3.object_read import apply_if_range, build_content_reply, open_object
from dwd.api.s3.operations.read_headers import read_selection, reply_headers


async def handle(exchange: Exchange) -> Reply:
    selection = await apply_if_range(exchange, read_selection(exchange))
    overrides = response_overrides(exchange.head.query)
    reader = await open_object(exchange, selection, read_conditions(exchange.head.headers))
    if isinstance(reader, Reply):
        return reader
    headers = reply_headers(exchange, selection, reader.info, reader.range, reader.checksum)
    if overrides:
        headers.update(overrides)
    status = 200 if selection.is_whole_object or "Content-Range" not in headers else 206
    return await build_content_reply(reader, status, headers)
