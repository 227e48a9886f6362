"""Handles GetObjectTagging, PutObjectTagging and DeleteObjectTagging."""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from dwd.api.s3.core.tagging import OBJECT_TAGS_MAX, read_tags, tags_document
from dwd.api.s3.core.versions import version_headers
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.units import KIB
from dwd.objects.access.actions import Action
from dwd.objects.access.facts import request_tag_keys

DOCUMENT_BYTES_MAX = 64 * KIB


async def handle_get(exchange: Exchange) -> Reply:
    """Handles GetObjectTagging (GET /bucket/key?tagging)."""
    info = await exchange.look(Action.GET_OBJECT_TAGGING)
    return xml_reply(tags_document(info.headers.tags), version_headers(info.version))


async def handle_put(exchange: Exchange) -> Reply:
    tags = await exchange.parse_body(partial(read_tags, tags_max=OBJECT_TAGS_MAX), DOCUMENT_BYTES_MAX)
    return await _replace_tags(exchange, Action.PUT_OBJECT_TAGGING, tags, status=200)


async def handle_delete(exchange: Exchange) -> Reply:
    return await _replace_tags(exchange, Action.DELETE_OBJECT_TAGGING, {}, status=204)


async def _replace_tags(exchange: Exchange, action: Action, tags: Mapping[str, str], *, status: int) -> Reply:
    head = exchange.head
    info = await exchange.objects.describe(
        exchange.caller,
        head.bucket,
        head.key,
        lambda headers: replace(headers, tags=tags),
        version=head.query.get("versionId", ""),
        action=action,
        said=request_tag_keys(tags),
        deadline=exchange.deadline(),
    )
    return Reply(status=status, headers=version_headers(info.version))
