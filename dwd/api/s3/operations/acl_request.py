"""Reads the ACL of a PutBucketAcl or PutObjectAcl request from its headers or its body."""

from __future__ import annotations

from dwd.api.s3.core.access_lists import DOCUMENT_BYTES_MAX, read_acl_document, read_acl_headers
from dwd.api.s3.exchange import Exchange
from dwd.base.errors import InvalidArgument
from dwd.objects.access.acl_spec import AclSpec
from dwd.runtime.turns import in_turns


async def requested_acl(exchange: Exchange) -> AclSpec:
    """Raises InvalidArgument s3.missing_acl, s3.unexpected_content, and the errors of an invalid ACL."""
    wish = read_acl_headers(exchange.head.headers)
    data = await exchange.body().read_all(DOCUMENT_BYTES_MAX)
    if wish is None:
        if not data:
            raise InvalidArgument("s3.missing_acl", "Your request was missing a required header")
        return await in_turns(read_acl_document(data))
    if data:
        raise InvalidArgument("s3.unexpected_content", "This request does not support content")
    return wish
