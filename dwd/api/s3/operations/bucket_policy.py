"""A bucket's policy."""

from __future__ import annotations

from dwd.api.s3.core.bucket_access import policy_status_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.objects.access.document import require_size
from dwd.objects.access.malformed import POLICY_BYTES_MAX


async def handle_get(exchange: Exchange) -> Reply:
    """GET /bucket?policy: GetBucketPolicy, as it was given. Source: AWS GetBucketPolicy."""
    document = await exchange.access.policy(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return Reply(headers={"Content-Type": "application/json"}, body=document)


async def handle_status(exchange: Exchange) -> Reply:
    """GET /bucket?policyStatus: GetBucketPolicyStatus.

    It tells whether the bucket is public by its policy or its access control list, also where there is no policy.
    Source: AWS GetBucketPolicyStatus.
    """
    public = await exchange.access.is_open(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return xml_reply(policy_status_document(public=public))


async def handle_put(exchange: Exchange) -> Reply:
    """PUT /bucket?policy: PutBucketPolicy. Source: AWS PutBucketPolicy."""
    body = exchange.body()
    require_size(body.length or 0)
    document = await body.read_all(POLICY_BYTES_MAX)
    await exchange.access.set_policy(
        exchange.caller, exchange.head.bucket, bytes(document), deadline=exchange.deadline()
    )
    return Reply(status=204)


async def handle_delete(exchange: Exchange) -> Reply:
    """DELETE /bucket?policy: DeleteBucketPolicy. Source: AWS DeleteBucketPolicy."""
    await exchange.access.remove_policy(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return Reply(status=204)
