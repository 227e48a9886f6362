"""POST /bucket/key?uploads: CreateMultipartUpload. Source: AWS CreateMultipartUpload."""

from __future__ import annotations

from dwd.gateway.core.access_lists import read_acl_headers
from dwd.gateway.core.encryption import encryption_headers
from dwd.gateway.core.uploads import initiated, upload_checksum
from dwd.gateway.exchange import Exchange, Reply, xml_reply
from dwd.gateway.s3.describing import described, encryption_of


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    kind, composite = upload_checksum(head.headers)
    info = await exchange.objects.create_upload(
        exchange.caller,
        head.bucket,
        head.key,
        headers=described(exchange),
        checksum_kind=kind,
        checksum_composite=composite,
        encryption=await encryption_of(exchange),
        acl=read_acl_headers(head.headers),
        deadline=exchange.deadline(),
    )
    headers = encryption_headers(info.encryption, head.headers, info.kms)
    if kind is not None:
        headers["x-amz-checksum-algorithm"] = kind.value
        headers["x-amz-checksum-type"] = "COMPOSITE" if composite else "FULL_OBJECT"
    return xml_reply(initiated(info), headers)
