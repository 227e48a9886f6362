"""Parses DeleteObjects requests and renders their per-key results.

Source: AWS DeleteObjects (at most 1,000 keys a request).
"""

from collections.abc import Iterable

from dwd.api.s3.core.conditions import parse_condition
from dwd.base.frozen import frozen
from dwd.base.limits import KEY_BYTES_MAX
from dwd.base.work import Work
from dwd.objects.s3protocol.xml_read import (
    child_texts_by_name,
    children,
    find_child_text,
    malformed_xml_error,
    parse_document,
)
from dwd.objects.s3protocol.xml_write import collect_rows, document, element
from dwd.objects.values import Sighting

KEYS_MAX = 1_000
DOCUMENT_BYTES_MAX = KEYS_MAX * 8 * KEY_BYTES_MAX
"""A byte of a key takes up to six in XML, such as `&quot;`. The rest is for version IDs, conditions and markup."""


@frozen
class DeleteItem:
    key: str
    etag: str = ""
    """If set, the object is deleted only if its ETag matches."""
    version: str = ""
    seen: Sighting | None = None
    """Further preconditions: the modification time, the size, or a specific version's ETag."""


@frozen
class Batch:
    items: tuple[DeleteItem, ...]
    quiet: bool


@frozen
class Outcome:
    """The result for one key.

    `code` is empty if the object was deleted or did not exist. `marker` is the delete marker created or removed.
    """

    key: str
    version: str = ""
    """The version ID from the request."""
    marker: str = ""
    code: str = ""
    message: str = ""


def parse_delete_batch(data: bytes) -> Work[Batch]:
    """Parses the body of a DeleteObjects request. Raises InvalidArgument s3.malformed_xml, s3.invalid_argument."""
    tree = yield from parse_document(data, "Delete")
    objects = children(tree, "Object")
    if not 0 < len(objects) <= KEYS_MAX:
        raise malformed_xml_error(f"the request must contain 1 to {KEYS_MAX} Object elements")
    items = []
    for entry in objects:
        key = find_child_text(entry, "Key")
        if not key:
            raise malformed_xml_error("an Object has no Key")
        fields = child_texts_by_name(entry)
        etag, version = fields.get("ETag", "").strip().strip('"'), fields.get("VersionId", "")
        modified, size = fields.get("LastModifiedTime"), fields.get("Size")
        condition = None
        if modified is not None or size is not None or (version and etag):
            condition = parse_condition(etag or None, modified, size)
        items.append(DeleteItem(key=key, etag=etag, version=version, seen=condition))
    return Batch(items=tuple(items), quiet=find_child_text(tree, "Quiet") == "true")


def render_delete_result(outcomes: Iterable[Outcome], *, quiet: bool) -> Work[bytes]:
    """Renders a DeleteResult in request order."""
    content = yield from collect_rows(_render_outcome(outcome) for outcome in outcomes if outcome.code or not quiet)
    return document("DeleteResult", *content)


def _render_outcome(outcome: Outcome) -> str:
    content = element("Key", outcome.key) + (element("VersionId", outcome.version) if outcome.version else "")
    if outcome.code:
        return f"<Error>{content}{element('Code', outcome.code)}{element('Message', outcome.message)}</Error>"
    if outcome.marker:
        content += element("DeleteMarker", value=True) + element("DeleteMarkerVersionId", outcome.marker)
    return f"<Deleted>{content}</Deleted>"
