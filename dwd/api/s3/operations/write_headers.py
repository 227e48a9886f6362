"""Reads the metadata, tags, Object Lock settings, storage class and encryption of a request that stores an object."""

from collections.abc import Callable
from dataclasses import replace

from dwd.api.s3.core.copy_source import replaces_metadata, replaces_tags
from dwd.api.s3.core.encryption import parse_encryption_headers, parse_kms_options
from dwd.api.s3.core.object_headers import read_object_headers
from dwd.api.s3.core.object_lock import parse_lock_headers
from dwd.api.s3.core.storage_classes import parse_storage_class
from dwd.api.s3.core.tagging import parse_tagging_header
from dwd.api.s3.exchange import Exchange
from dwd.base.errors import InvalidArgument
from dwd.objects.access.actions import Action
from dwd.objects.encryption import Encryption
from dwd.objects.values import ObjectHeaders, inherit_headers


def parse_upload_headers(exchange: Exchange) -> ObjectHeaders:
    """Returns the headers to store with a single or multipart upload. Raises InvalidArgument."""
    headers = exchange.head.headers
    metadata, tags, storage_class = (
        read_object_headers(headers),
        parse_tagging_header(headers),
        parse_storage_class(headers),
    )
    lock, kms = parse_lock_headers(headers, exchange.clock.unix_ms()), parse_kms_options(headers)
    if tags or storage_class or lock or kms:
        return replace(metadata, tags=tags, storage_class=storage_class, lock=lock, kms=kms)
    return metadata


def make_header_copier(exchange: Exchange) -> Callable[[ObjectHeaders], ObjectHeaders]:
    """Returns a function that builds a copy's headers from those of its source. Raises InvalidArgument.

    The function follows the request's x-amz-metadata-directive and x-amz-tagging-directive.
    """
    requested = parse_upload_headers(exchange)
    new_metadata, new_tags = replaces_metadata(exchange.head.headers), replaces_tags(exchange.head.headers)

    def apply_directives(source: ObjectHeaders) -> ObjectHeaders:
        copied = inherit_headers(source)
        base = requested if new_metadata else copied
        tags = requested.tags if new_tags else copied.tags
        return replace(base, tags=tags, lock=requested.lock, storage_class=requested.storage_class, kms=requested.kms)

    return apply_directives


async def read_requested_encryption(exchange: Exchange) -> Encryption | None:
    """Returns the requested encryption. Raises InvalidArgument for invalid headers.

    If the headers are invalid and the write is also forbidden, PermissionDenied is raised instead. For example, a
    bucket policy may deny every algorithm except one. A request with an unknown algorithm must then be reported as
    denied.
    """
    head = exchange.head
    try:
        return parse_encryption_headers(head.headers, secure=exchange.allows_customer_keys)
    except InvalidArgument:
        await exchange.objects.bucket(
            exchange.caller, head.bucket, action=Action.PUT_OBJECT, key=head.key, deadline=exchange.deadline()
        )
        raise
