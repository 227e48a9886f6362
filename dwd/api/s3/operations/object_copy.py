"""Handles CopyObject, which is a PUT /bucket/key with the header x-amz-copy-source. Source: AWS CopyObject."""

from dwd.api.s3.copy_plus import resolve_plus_signs
from dwd.api.s3.core.access_lines import Touched
from dwd.api.s3.core.access_lists import read_acl_headers
from dwd.api.s3.core.conditions import parse_write_condition
from dwd.api.s3.core.copy_source import read_copy_source, replaces_metadata
from dwd.api.s3.core.digest_headers import parse_checksum_kind
from dwd.api.s3.core.documents import render_copy_result
from dwd.api.s3.core.encryption import encryption_headers
from dwd.api.s3.core.lifecycle import expiry_headers
from dwd.api.s3.core.object_headers import REDIRECT
from dwd.api.s3.core.payload import PUT_BYTES_MAX
from dwd.api.s3.core.storage_classes import HEADER
from dwd.api.s3.core.versions import new_version_headers
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.api.s3.minio.keys import normalize_copy_source
from dwd.api.s3.operations.write_headers import make_header_copier, read_requested_encryption
from dwd.base.errors import InvalidArgument
from dwd.net.middleware.request import Effect


async def handle(exchange: Exchange) -> Reply:
    exchange = await resolve_plus_signs(exchange)
    head = exchange.head
    source = await normalize_copy_source(exchange, read_copy_source(head.headers, secure=exchange.allows_customer_keys))
    encryption = await read_requested_encryption(exchange)
    replace = replaces_metadata(head.headers)
    if REDIRECT in head.headers and not replace:
        message = "A copy takes a website redirect location only with the metadata directive REPLACE."
        raise InvalidArgument("s3.not_implemented", message, header=REDIRECT)
    onto_itself = (source.bucket, source.key) == (head.bucket, head.key) and not source.version
    algorithm = head.headers.get("x-amz-checksum-algorithm")
    if not (replace or algorithm) and encryption is None and onto_itself and HEADER not in head.headers:
        raise InvalidArgument(
            "s3.invalid_request",
            "This copy request is illegal because it is trying to copy an object to itself without changing the "
            "object's metadata, storage class, website redirect location or encryption attributes.",
        )
    async with exchange.authorize_extra_object(Effect.READ, source.bucket, source.key, source.version):
        info = await exchange.objects.copy(
            exchange.caller,
            source,
            head.bucket,
            head.key,
            headers=make_header_copier(exchange),
            checksum=None if algorithm is None else parse_checksum_kind(algorithm, "x-amz-checksum-algorithm"),
            precondition=parse_write_condition(head.headers),
            encryption=encryption,
            acl=read_acl_headers(head.headers),
            deadline=exchange.deadline(PUT_BYTES_MAX),
        )
    return xml_reply(
        render_copy_result("CopyObjectResult", info.etag, info.modified_unix_ms, info.checksum),
        {
            **encryption_headers(info.encryption, head.headers, info.headers.kms),
            **new_version_headers(info.version),
            **expiry_headers(exchange.objects.expiry(info)),
            **({"x-amz-copy-source-version-id": source.version} if source.version else {}),
        },
        touched=[
            Touched(operation="REST.COPY.OBJECT_GET", bucket=source.bucket, key=source.key, version=source.version)
        ],
    )
