"""PUT /bucket/key?partNumber&uploadId: UploadPart. Source: AWS UploadPart."""

from __future__ import annotations

from dwd.api.s3.core.encryption import encryption_headers
from dwd.api.s3.core.parameters import part_number
from dwd.api.s3.exchange import Exchange, Reply
from dwd.api.s3.operations.write_headers import encryption_of
from dwd.objects.s3protocol.checksums import HEADER_OF


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    number = part_number(head.query.get("partNumber", ""))
    body = exchange.body()
    part = await exchange.objects.put_part(
        exchange.caller,
        head.bucket,
        head.key,
        head.query["uploadId"],
        number,
        body,
        encryption=await encryption_of(exchange),
        deadline=exchange.deadline(body.bytes_max),
    )
    exchange.request.size, exchange.request.sample = part.size, body.sample
    headers = {"ETag": f'"{part.etag}"', **encryption_headers(part.encryption, head.headers, part.kms)}
    if part.checksum is not None:
        headers[HEADER_OF[part.checksum.kind]] = part.checksum.value
    return Reply(headers=headers)
