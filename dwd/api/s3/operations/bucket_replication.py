"""GET, PUT and DELETE /bucket?replication: the regions that hold a bucket."""

from __future__ import annotations

from functools import partial

from dwd.api.s3.core.replication import read_destinations, replication_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import NotFound
from dwd.base.units import KIB

DOCUMENT_BYTES_MAX = 128 * KIB


async def handle_get(exchange: Exchange) -> Reply:
    """Answers GetBucketReplication."""
    bucket = exchange.head.bucket
    rules = await exchange.objects.destinations(exchange.caller, bucket, deadline=exchange.deadline())
    if not rules:
        raise NotFound("s3.no_replication", "The replication configuration was not found", bucket=bucket)
    return xml_reply(replication_document(bucket, rules))


async def handle_put(exchange: Exchange) -> Reply:
    """Answers PutBucketReplication."""
    bucket = exchange.head.bucket
    rules = await exchange.document(partial(read_destinations, bucket=bucket), DOCUMENT_BYTES_MAX)
    await exchange.objects.set_destinations(exchange.caller, bucket, rules, deadline=exchange.deadline())
    return Reply(status=200)


async def handle_delete(exchange: Exchange) -> Reply:
    """Answers DeleteBucketReplication."""
    await exchange.objects.set_destinations(exchange.caller, exchange.head.bucket, (), deadline=exchange.deadline())
    return Reply(status=204)
