"""PUT /bucket/key?partNumber&uploadId with x-amz-copy-source: UploadPartCopy. Source: AWS UploadPartCopy."""

from __future__ import annotations

from dwd.api.s3.core.access_lines import Touched
from dwd.api.s3.core.copy_source import read_copy_source
from dwd.api.s3.core.documents import copy_result
from dwd.api.s3.core.encryption import customer_key, encryption_headers, reject_sse_headers
from dwd.api.s3.core.parameters import part_number
from dwd.api.s3.core.payload import PUT_BYTES_MAX
from dwd.api.s3.core.ranges import parse_copy_range
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.net.middleware.request import Effect


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    reject_sse_headers(head.headers)
    number = part_number(head.query.get("partNumber", ""))
    source = read_copy_source(head.headers, secure=exchange.secure)
    async with exchange.part(Effect.READ, source.bucket, source.key, source.version):
        part = await exchange.objects.copy_part(
            exchange.caller,
            source,
            parse_copy_range(head.headers.get("x-amz-copy-source-range")),
            head.bucket,
            head.key,
            head.query["uploadId"],
            number,
            customer_key=customer_key(head.headers, secure=exchange.secure),
            deadline=exchange.deadline(PUT_BYTES_MAX),
        )
    return xml_reply(
        copy_result("CopyPartResult", part.etag, part.modified_unix_ms, part.checksum),
        encryption_headers(part.encryption, head.headers, part.kms),
        touched=[Touched(operation="REST.COPY.PART_GET", bucket=source.bucket, key=source.key, version=source.version)],
    )
