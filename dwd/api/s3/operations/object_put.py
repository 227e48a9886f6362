"""Handles PutObject (PUT /bucket/key), which stores an object. Source: AWS PutObject, "Conditional writes"."""

from dwd.api.s3.core.access_lists import read_acl_headers
from dwd.api.s3.core.conditions import parse_write_condition
from dwd.api.s3.core.digest_headers import checksum_headers
from dwd.api.s3.core.encryption import encryption_headers
from dwd.api.s3.core.lifecycle import expiry_headers
from dwd.api.s3.core.storage_classes import storage_class_headers
from dwd.api.s3.core.versions import new_version_headers
from dwd.api.s3.exchange import Exchange, Reply
from dwd.api.s3.operations.write_headers import parse_upload_headers, read_requested_encryption


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    body = exchange.body()
    info = await exchange.objects.put(
        exchange.caller,
        head.bucket,
        head.key,
        body,
        headers=parse_upload_headers(exchange),
        precondition=parse_write_condition(head.headers),
        encryption=await read_requested_encryption(exchange),
        acl=read_acl_headers(head.headers),
        deadline=exchange.deadline(body.bytes_max),
    )
    exchange.request.size, exchange.request.sample = info.size, body.sample
    headers = {
        "ETag": f'"{info.etag}"',
        **encryption_headers(info.encryption, head.headers, info.headers.kms),
        **new_version_headers(info.version),
        **storage_class_headers(info.headers),
        **expiry_headers(exchange.objects.expiry(info)),
    }
    if info.checksum is not None:
        headers.update(checksum_headers(info.checksum))
    return Reply(headers=headers, object_bytes=info.size)
