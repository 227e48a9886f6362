"""Decides whether a plus sign in x-amz-copy-source is a plus, as in MinIO, or a space, as in AWS."""

from contextlib import suppress
from dataclasses import replace

from dwd.api.s3.access_logs import CLUSTER
from dwd.api.s3.core.copy_source import read_copy_source
from dwd.api.s3.exchange import Exchange
from dwd.api.s3.minio.keys import normalize_key
from dwd.base.errors import InvalidArgument, NotFound

_HEADER = "x-amz-copy-source"


async def resolve_plus_signs(exchange: Exchange) -> Exchange:
    """Escapes the plus signs of the copy source, if its bucket follows MinIO and has a key with them.

    The header itself changes, so that policy conditions see the object that is copied.
    """
    objects, sent = exchange.objects, exchange.head.headers.get(_HEADER, "")
    if "+" not in sent:
        return exchange
    headers = {**exchange.head.headers, _HEADER: sent.replace("+", "%2B")}
    source = read_copy_source(headers, secure=exchange.allows_customer_keys)
    if not objects.is_minio_compatible(source.bucket):
        return exchange
    key = normalize_key(objects, source.bucket, source.key)
    try:
        with suppress(InvalidArgument):  # it needs a customer key, or the version is malformed
            await objects.head(CLUSTER, source.bucket, key, version=source.version, deadline=exchange.deadline())
    except NotFound:
        return exchange
    head = replace(exchange.head, headers=headers)
    return replace(exchange, head=head, identity=exchange.identity.with_headers(headers))
