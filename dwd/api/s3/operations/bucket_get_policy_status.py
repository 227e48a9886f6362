"""GET /bucket?policyStatus: GetBucketPolicyStatus. It tells whether the bucket is public by its policy or its access
control list, also where there is no policy. Source: AWS GetBucketPolicyStatus.
"""

from __future__ import annotations

from dwd.api.s3.core.bucket_access import policy_status_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply


async def handle(exchange: Exchange) -> Reply:
    public = await exchange.access.is_open(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return xml_reply(policy_status_document(public=public))
