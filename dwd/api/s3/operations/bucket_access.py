"""Handles the requests for a bucket's policy, its ownership controls and its public access block."""

from dwd.api.s3.core.bucket_access import (
    DOCUMENT_BYTES_MAX,
    ownership_document,
    policy_status_document,
    public_access_block_document,
    read_ownership,
    read_public_access_block,
)
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.objects.access.document import check_policy_size
from dwd.objects.access.policy_errors import POLICY_BYTES_MAX


async def handle_get_policy(exchange: Exchange) -> Reply:
    """Handles GetBucketPolicy, returning the policy exactly as it was uploaded."""
    document = await exchange.access.policy(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return Reply(headers={"Content-Type": "application/json"}, body=document)


async def handle_policy_status(exchange: Exchange) -> Reply:
    """Handles GetBucketPolicyStatus, which reports whether the bucket's policy or ACL makes it public.

    It succeeds even if the bucket has no policy. Source: AWS GetBucketPolicyStatus.
    """
    public = await exchange.access.is_open(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return xml_reply(policy_status_document(public=public))


async def handle_put_policy(exchange: Exchange) -> Reply:
    """Handles PutBucketPolicy (PUT /bucket?policy)."""
    body = exchange.body()
    check_policy_size(body.length or 0)
    document = await body.read_all(POLICY_BYTES_MAX)
    if exchange.objects.is_minio_compatible(exchange.head.bucket):
        document = document.lstrip()
    await exchange.access.set_policy(
        exchange.caller, exchange.head.bucket, bytes(document), may_unblock=True, deadline=exchange.deadline()
    )
    return Reply(status=204)


async def handle_delete_policy(exchange: Exchange) -> Reply:
    """Handles DeleteBucketPolicy (DELETE /bucket?policy)."""
    await exchange.access.remove_policy(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return Reply(status=204)


async def handle_get_ownership(exchange: Exchange) -> Reply:
    """Handles GetBucketOwnershipControls (GET /bucket?ownershipControls)."""
    ownership = await exchange.access.ownership(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return xml_reply(ownership_document(ownership))


async def handle_put_ownership(exchange: Exchange) -> Reply:
    """Handles PutBucketOwnershipControls (PUT /bucket?ownershipControls)."""
    ownership = await exchange.parse_body(read_ownership, DOCUMENT_BYTES_MAX)
    await exchange.access.set_ownership(exchange.caller, exchange.head.bucket, ownership, deadline=exchange.deadline())
    return Reply()


async def handle_delete_ownership(exchange: Exchange) -> Reply:
    """Handles DeleteBucketOwnershipControls (DELETE /bucket?ownershipControls)."""
    await exchange.access.set_ownership(exchange.caller, exchange.head.bucket, None, deadline=exchange.deadline())
    return Reply(status=204)


async def handle_get_access_block(exchange: Exchange) -> Reply:
    """Handles GetPublicAccessBlock (GET /bucket?publicAccessBlock)."""
    block = await exchange.access.public_access_block(
        exchange.caller, exchange.head.bucket, deadline=exchange.deadline()
    )
    return xml_reply(public_access_block_document(block))


async def handle_put_access_block(exchange: Exchange) -> Reply:
    """Handles PutPublicAccessBlock (PUT /bucket?publicAccessBlock)."""
    block = await exchange.parse_body(read_public_access_block, DOCUMENT_BYTES_MAX)
    await exchange.access.set_public_access_block(
        exchange.caller, exchange.head.bucket, block, deadline=exchange.deadline()
    )
    return Reply()


async def handle_delete_access_block(exchange: Exchange) -> Reply:
    """Handles DeletePublicAccessBlock (DELETE /bucket?publicAccessBlock)."""
    await exchange.access.set_public_access_block(
        exchange.caller, exchange.head.bucket, None, deadline=exchange.deadline()
    )
    return Reply(status=204)
