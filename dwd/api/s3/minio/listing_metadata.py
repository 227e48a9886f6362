"""Adds metadata and tags to listings with `metadata=true`, which MinIO's client `mc` sends for several commands.

Invariants: list permission alone reveals no metadata or tags. Each object is authorized and audited as in HeadObject.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from urllib.parse import urlencode

from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.exchange import Exchange
from dwd.base.errors import InvalidArgument, NotFound, PermissionDenied
from dwd.net.middleware.request import Effect
from dwd.objects.access.actions import Action
from dwd.objects.s3protocol.xml_write import element
from dwd.objects.values import ObjectHeaders, ObjectInfo
from dwd.runtime.concurrency import for_each_concurrent

AT_ONCE = 32
_ELEMENT_NAME = re.compile(r"[\w.-]+", re.ASCII)


def wants_metadata(head: RequestHead) -> bool:
    return head.query.get("metadata") == "true"


async def read_metadata(
    exchange: Exchange, listed: Sequence[ObjectInfo], *, by_version: bool = False
) -> dict[tuple[str, str], str]:
    """Returns metadata XML by key and version. Skips objects that changed since the listing or need an SSE-C key."""
    elements: dict[tuple[str, str], str] = {}
    caller, bucket, deadline = exchange.caller, exchange.head.bucket, exchange.deadline()

    async def describe(entry: ObjectInfo) -> None:
        key, version = entry.key, (entry.version or "null") if by_version else ""
        with suppress(InvalidArgument, NotFound, PermissionDenied):
            info = await exchange.objects.head(caller, bucket, key, version=version, deadline=deadline)
            if info.etag != entry.etag:
                return
            async with exchange.authorize_extra_object(Effect.READ, bucket, key, version):
                metadata = _render_metadata(info.headers)
            elements[key, entry.version] = metadata
            if info.headers.tags:
                action = Action.GET_OBJECT_TAGGING
                info = await exchange.objects.head(
                    caller, bucket, key, version=version, action=action, deadline=deadline
                )
                elements[key, entry.version] += element("UserTags", urlencode(info.headers.tags))

    await for_each_concurrent(listed, describe, at_once=AT_ONCE)
    return elements


def _render_metadata(headers: ObjectHeaders) -> str:
    """Renders UserMetadata. Invalid XML element names are skipped, since they would break the whole listing."""
    user = {"X-Amz-Meta-" + "-".join(map(str.capitalize, name.split("-"))): text for name, text in headers.user.items()}
    fields = {"content-type": headers.content_type, **headers.system, **user}
    content = "".join(element(name, text) for name, text in fields.items() if _ELEMENT_NAME.fullmatch(name))
    return f"<UserMetadata>{content}</UserMetadata>"
