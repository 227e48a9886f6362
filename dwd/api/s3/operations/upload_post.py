"""POST /bucket/key?uploads: CreateMultipartUpload. Source: AWS CreateMultipartUpload."""

from __future__ import annotations

from dwd.api.s3.core.access_lists import read_acl_headers
from dwd.api.s3.core.encryption import encryption_headers
from dwd.api.s3.core.uploads import initiated, upload_checksum
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.api.s3.operations.write_headers import encryption_of, upload_headers


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    kind, composite = upload_checksum(head.headers)
    info = await exchange.objects.create_upload(
        exchange.caller,
        head.bucket,
        head.key,
        headers=upload_headers(exchange),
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
