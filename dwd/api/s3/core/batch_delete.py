"""DeleteObjects: the batch asked for and the answer, key by key.

Source: AWS DeleteObjects (at most 1,000 keys a request).
"""

from __future__ import annotations

from collections.abc import Iterable

from dwd.api.s3.core.conditions import parse_condition
from dwd.base.frozen import frozen
from dwd.base.work import Work
from dwd.objects.s3protocol.xml_read import children, malformed, parse_document, text_of, texts_of
from dwd.objects.s3protocol.xml_write import document, element, rows
from dwd.objects.values import Sighting

KEYS_MAX = 1_000
DOCUMENT_BYTES_MAX = 4 * 1024 * 1024


@frozen
class DeleteItem:
    key: str
    etag: str = ""
    """Delete only if the object has this one; empty for always."""
    version: str = ""
    seen: Sighting | None = None
    """What else it must be, or the version must be at all."""


@frozen
class Batch:
    items: tuple[DeleteItem, ...]
    quiet: bool


@frozen
class Outcome:
    """`code` is empty for what was deleted, or was not there; `marker` names the delete marker made or deleted."""

    key: str
    version: str = ""
    """As asked for."""
    marker: str = ""
    code: str = ""
    message: str = ""


def read_batch(data: bytes) -> Work[Batch]:
    """Raises InvalidArgument s3.malformed_xml, s3.invalid_argument."""
    tree = yield from parse_document(data, "Delete")
    objects = children(tree, "Object")
    if not 0 < len(objects) <= KEYS_MAX:
        raise malformed(f"the request must contain 1 to {KEYS_MAX} Object elements")
    items = []
    for one in objects:
        key = text_of(one, "Key")
        if not key:
            raise malformed("an Object has no Key")
        given = texts_of(one)
        etag, version = given.get("ETag", "").strip().strip('"'), given.get("VersionId", "")
        modified, size = given.get("LastModifiedTime"), given.get("Size")
        condition = None
        if modified is not None or size is not None or (version and etag):
            condition = parse_condition(etag or None, modified, size)
        items.append(DeleteItem(key=key, etag=etag, version=version, seen=condition))
    return Batch(items=tuple(items), quiet=text_of(tree, "Quiet") == "true")


def batch_document(outcomes: Iterable[Outcome], *, quiet: bool) -> Work[bytes]:
    """DeleteResult, in the order asked."""
    content = yield from rows(_outcome(one) for one in outcomes if one.code or not quiet)
    return document("DeleteResult", *content)


def _outcome(one: Outcome) -> str:
    named = element("Key", one.key) + (element("VersionId", one.version) if one.version else "")
    if one.code:
        return f"<Error>{named}{element('Code', one.code)}{element('Message', one.message)}</Error>"
    if one.marker:
        named += element("DeleteMarker", value=True) + element("DeleteMarkerVersionId", one.marker)
    return f"<Deleted>{named}</Deleted>"
