"""Normalizes object keys that start with a slash, as MinIO does.

Invariant: keys are normalized before authorization, so policies and the audit log see the key that is stored.
"""

import re
from contextlib import suppress
from dataclasses import replace

from dwd.api.s3.access_logs import CLUSTER
from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.exchange import Exchange
from dwd.base.errors import InvalidArgument, NotFound
from dwd.objects.ports import Objects
from dwd.objects.values import CopySource

_SLASHES = re.compile("/+")


def normalize_key(objects: Objects, bucket: str, key: str) -> str:
    """Drops a leading slash and collapses repeated ones, if the bucket is MinIO-compatible.

    Only keys that start with a slash change. A key of only slashes stays, because "" would address the bucket.
    """
    if not key.startswith("/") or not objects.is_minio_compatible(bucket):
        return key
    return _SLASHES.sub("/", key)[1:] or key


def normalize_head(objects: Objects, target: RequestHead) -> RequestHead:
    """Returns the request with its key normalized by `normalize_key`."""
    if not target.key.startswith("/"):
        return target
    key = normalize_key(objects, target.bucket, target.key)
    return target if key == target.key else replace(target, key=key, sent_key=target.key)


async def normalize_copy_source(exchange: Exchange, source: CopySource) -> CopySource:
    """Returns the copy source with its key normalized by `normalize_key`. Raises as `require_unambiguous` does."""
    if (key := normalize_key(exchange.objects, source.bucket, source.key)) == source.key:
        return source
    await require_unambiguous(exchange, source.bucket, source.key, source.version)
    return replace(source, key=key)


async def require_unambiguous(exchange: Exchange, bucket: str, sent_key: str, version: str = "") -> None:
    """Rejects a request for a key such as "/a" if an object is stored under exactly that key.

    MinIO compatibility removes the leading slash, so the request would read, overwrite or delete the object "a"
    instead. Keys with a leading slash can come from the REST API, imports and other regions. Raises InvalidArgument,
    or PermissionDenied if the caller may not read the object.
    """
    objects, deadline = exchange.objects, exchange.deadline()
    try:
        with suppress(InvalidArgument):  # it needs a customer key, or the version is malformed
            await objects.head(CLUSTER, bucket, sent_key, version=version, deadline=deadline)
    except NotFound:
        return
    await objects.head(exchange.caller, bucket, sent_key, version=version, deadline=deadline)
    message = "An object has this key with its leading slash. Turn objects.minio_compatible off, and rename the object."
    raise InvalidArgument("s3.invalid_request", message)
