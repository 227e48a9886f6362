"""GET /: ListBuckets. Source: AWS ListBuckets."""

from __future__ import annotations

from dwd.api.s3.core.bucket_list import buckets_document, read_buckets_query
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.runtime.turns import in_turns


async def handle(exchange: Exchange) -> Reply:
    query = read_buckets_query(exchange.head.query, exchange.options.region)
    buckets = await exchange.objects.buckets(exchange.caller, deadline=exchange.deadline())
    return xml_reply(await in_turns(buckets_document(query, buckets, exchange.caller.user)))
