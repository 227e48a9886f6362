"""Handles the operations that create, add parts to, list, complete and abort a multipart upload."""

from dwd.api.s3.copy_plus import resolve_plus_signs
from dwd.api.s3.core.access_lines import Touched
from dwd.api.s3.core.access_lists import read_acl_headers
from dwd.api.s3.core.conditions import parse_write_condition
from dwd.api.s3.core.copy_source import read_copy_source
from dwd.api.s3.core.documents import completion_document, render_copy_result
from dwd.api.s3.core.encryption import encryption_headers, parse_customer_key, reject_sse_headers
from dwd.api.s3.core.lifecycle import expiry_headers
from dwd.api.s3.core.parameters import parse_int_parameter, parse_object_size, parse_page_limit, parse_part_number
from dwd.api.s3.core.payload import PUT_BYTES_MAX
from dwd.api.s3.core.ranges import parse_copy_range
from dwd.api.s3.core.uploads import (
    DOCUMENT_BYTES_MAX,
    parse_completion_checksum,
    parse_is_composite,
    parse_upload_checksum,
    parts_document,
    read_completion,
    render_create_upload_result,
)
from dwd.api.s3.core.versions import new_version_headers
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.api.s3.minio.keys import normalize_copy_source
from dwd.api.s3.operations.write_headers import parse_upload_headers, read_requested_encryption
from dwd.base.errors import InvalidArgument
from dwd.net.middleware.request import Effect
from dwd.objects.s3protocol.checksums import HEADER_OF
from dwd.objects.values import Claim
from dwd.runtime.turns import run_in_steps


async def handle_create(exchange: Exchange) -> Reply:
    """Handles CreateMultipartUpload (POST /bucket/key?uploads)."""
    head = exchange.head
    kind, composite = parse_upload_checksum(head.headers)
    info = await exchange.objects.create_upload(
        exchange.caller,
        head.bucket,
        head.key,
        headers=parse_upload_headers(exchange),
        checksum_kind=kind,
        checksum_composite=composite,
        encryption=await read_requested_encryption(exchange),
        acl=read_acl_headers(head.headers),
        deadline=exchange.deadline(),
    )
    headers = encryption_headers(info.encryption, head.headers, info.kms)
    if kind is not None:
        headers["x-amz-checksum-algorithm"] = kind.value
        headers["x-amz-checksum-type"] = "COMPOSITE" if composite else "FULL_OBJECT"
    return xml_reply(render_create_upload_result(info), headers)


async def handle_put_part(exchange: Exchange) -> Reply:
    """Handles UploadPart (PUT /bucket/key?partNumber&uploadId)."""
    head = exchange.head
    number = parse_part_number(head.query.get("partNumber", ""))
    body = exchange.body()
    part = await exchange.objects.put_part(
        exchange.caller,
        head.bucket,
        head.key,
        head.query["uploadId"],
        number,
        body,
        encryption=await read_requested_encryption(exchange),
        deadline=exchange.deadline(body.bytes_max),
    )
    exchange.request.size, exchange.request.sample = part.size, body.sample
    headers = {"ETag": f'"{part.etag}"', **encryption_headers(part.encryption, head.headers, part.kms)}
    if part.checksum is not None:
        headers[HEADER_OF[part.checksum.kind]] = part.checksum.value
    return Reply(headers=headers)


async def handle_copy_part(exchange: Exchange) -> Reply:
    """Handles UploadPartCopy (PUT /bucket/key?partNumber&uploadId with x-amz-copy-source)."""
    exchange = await resolve_plus_signs(exchange)
    head = exchange.head
    reject_sse_headers(head.headers)
    number = parse_part_number(head.query.get("partNumber", ""))
    source = await normalize_copy_source(exchange, read_copy_source(head.headers, secure=exchange.allows_customer_keys))
    async with exchange.authorize_extra_object(Effect.READ, source.bucket, source.key, source.version):
        part = await exchange.objects.copy_part(
            exchange.caller,
            source,
            parse_copy_range(head.headers.get("x-amz-copy-source-range")),
            head.bucket,
            head.key,
            head.query["uploadId"],
            number,
            customer_key=parse_customer_key(head.headers, secure=exchange.allows_customer_keys),
            deadline=exchange.deadline(PUT_BYTES_MAX),
        )
    return xml_reply(
        render_copy_result("CopyPartResult", part.etag, part.modified_unix_ms, part.checksum),
        encryption_headers(part.encryption, head.headers, part.kms),
        touched=[Touched(operation="REST.COPY.PART_GET", bucket=source.bucket, key=source.key, version=source.version)],
    )


async def handle_list_parts(exchange: Exchange) -> Reply:
    """Handles ListParts (GET /bucket/key?uploadId)."""
    head = exchange.head
    after = parse_int_parameter(head.query, "part-number-marker", default=0)
    limit = parse_page_limit(head.query, "max-parts")
    page = await exchange.objects.list_parts(
        exchange.caller,
        head.bucket,
        head.key,
        head.query["uploadId"],
        after=after,
        limit=max(limit, 1),
        customer_key=parse_customer_key(head.headers, secure=exchange.allows_customer_keys),
        deadline=exchange.deadline(),
    )
    document = parts_document(page, after=after, limit=limit)
    return xml_reply(await run_in_steps(document))


async def handle_complete(exchange: Exchange) -> Reply:
    """Handles CompleteMultipartUpload (POST /bucket/key?uploadId)."""
    head = exchange.head
    # Here x-amz-checksum-* covers the whole object, not this document.
    parts = await exchange.parse_body(read_completion, DOCUMENT_BYTES_MAX, own_checksum=False)
    info = await exchange.objects.complete_upload(
        exchange.caller,
        head.bucket,
        head.key,
        head.query["uploadId"],
        parts,
        claim=Claim(
            checksum=parse_completion_checksum(head.headers),
            checksum_composite=parse_is_composite(head.headers),
            size=parse_object_size(head.headers),
            customer_key=parse_customer_key(head.headers, secure=exchange.allows_customer_keys),
        ),
        precondition=parse_write_condition(head.headers),
        deadline=exchange.deadline(),
    )
    headers = {
        **encryption_headers(info.encryption, {}, info.headers.kms),
        **new_version_headers(info.version),
        **expiry_headers(exchange.objects.expiry(info)),
    }
    return xml_reply(completion_document(exchange.url_of(head.key), info), headers)


async def handle_abort(exchange: Exchange) -> Reply:
    """Handles AbortMultipartUpload (DELETE /bucket/key?uploadId)."""
    head = exchange.head
    if "x-amz-if-match-initiated-time" in head.headers:
        raise InvalidArgument(
            "s3.not_implemented", "x-amz-if-match-initiated-time is supported only for directory buckets. Omit it."
        )
    await exchange.objects.abort_upload(
        exchange.caller, head.bucket, head.key, head.query["uploadId"], deadline=exchange.deadline()
    )
    return Reply(status=204)
