"""Handles the requests that get and set the access control lists of buckets and objects."""

from dwd.api.s3.core.access_lists import DOCUMENT_BYTES_MAX, acl_document, read_acl_document, read_acl_headers
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import InvalidArgument
from dwd.objects.access.acl import AclSpec
from dwd.runtime.turns import run_in_steps


async def handle_get_bucket(exchange: Exchange) -> Reply:
    """Handles GetBucketAcl (GET /bucket?acl)."""
    owned_acl = await exchange.access.bucket_acl(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return xml_reply(acl_document(owned_acl.owner, owned_acl.acl))


async def handle_put_bucket(exchange: Exchange) -> Reply:
    """Handles PutBucketAcl (PUT /bucket?acl)."""
    spec = await read_requested_acl(exchange)
    await exchange.access.set_bucket_acl(exchange.caller, exchange.head.bucket, spec, deadline=exchange.deadline())
    return Reply()


async def handle_get_object(exchange: Exchange) -> Reply:
    """Handles GetObjectAcl (GET /bucket/key?acl)."""
    head = exchange.head
    owned_acl = await exchange.access.object_acl(
        exchange.caller, head.bucket, head.key, version=head.query.get("versionId", ""), deadline=exchange.deadline()
    )
    return xml_reply(acl_document(owned_acl.owner, owned_acl.acl))


async def handle_put_object(exchange: Exchange) -> Reply:
    """Handles PutObjectAcl (PUT /bucket/key?acl)."""
    head = exchange.head
    spec = await read_requested_acl(exchange)
    await exchange.access.set_object_acl(
        exchange.caller,
        head.bucket,
        head.key,
        spec,
        version=head.query.get("versionId", ""),
        deadline=exchange.deadline(),
    )
    return Reply()


async def read_requested_acl(exchange: Exchange) -> AclSpec:
    """Reads the ACL of a PutBucketAcl or PutObjectAcl request from its headers or its body.

    Raises InvalidArgument s3.missing_acl, s3.unexpected_content, and the errors of an invalid ACL.
    """
    spec = read_acl_headers(exchange.head.headers)
    data = await exchange.body().read_all(DOCUMENT_BYTES_MAX)
    if spec is None:
        if not data:
            raise InvalidArgument("s3.missing_acl", "Your request was missing a required header")
        return await run_in_steps(read_acl_document(data))
    if data:
        raise InvalidArgument("s3.unexpected_content", "This request does not support content")
    return spec
