"""Handles the requests that get and set a bucket's event notification rules, at /bucket?notification."""

from functools import partial

from dwd.api.s3.core.notifications import read_rules, rules_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.notifications import KIND, decode_rules, encode_rules
from dwd.base.units import KIB
from dwd.objects.iam.stand_in import stands_in_for_minio

DOCUMENT_BYTES_MAX = 128 * KIB


async def handle_get(exchange: Exchange) -> Reply:
    """Handles GetBucketNotificationConfiguration. The document is empty if there are no rules."""
    return xml_reply(rules_document(decode_rules(await exchange.read_document(KIND))))


async def handle_put(exchange: Exchange) -> Reply:
    """Handles PutBucketNotificationConfiguration."""
    as_minio = exchange.minio is not None and stands_in_for_minio(exchange.minio.objects.meta.view)
    rules = await exchange.parse_body(partial(read_rules, as_minio=as_minio), DOCUMENT_BYTES_MAX)
    await exchange.store_document(KIND, encode_rules(rules))
    return Reply()
