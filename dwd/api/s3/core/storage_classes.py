"""Parses and renders storage classes and restore status.

In dwd, archived objects are readable immediately, even if their data was moved to external storage. But AWS clients
check for a restored copy before they read. So an archived object is always reported as restored. The reported expiry
time is that of the restored copy if one really exists, and otherwise is far in the future.

Source: AWS PutObject, HeadObject (x-amz-restore), RestoreObject.
"""

from collections.abc import Mapping
from functools import lru_cache

from dwd.base.errors import InvalidArgument
from dwd.base.numbers import parse_number
from dwd.base.work import Work
from dwd.blocks.placement.core.classes import STANDARD, check_class
from dwd.objects.core.lifecycle_actions import LATEST_MS
from dwd.objects.s3protocol.dates import http_date, iso_date
from dwd.objects.s3protocol.xml_read import find_child_text, malformed_xml_error, parse_document
from dwd.objects.s3protocol.xml_write import element
from dwd.objects.values import ObjectHeaders

HEADER = "x-amz-storage-class"
ARCHIVES = frozenset({"GLACIER", "DEEP_ARCHIVE"})
DAYS_DEFAULT = 1
_OPTIONAL_ATTRIBUTES = "x-amz-optional-object-attributes"


def parse_storage_class(headers: Mapping[str, str]) -> str:
    """Returns the requested class, or "" for STANDARD. Raises InvalidArgument objects.invalid_storage_class."""
    name = headers.get(HEADER, STANDARD)
    return "" if check_class(name) == STANDARD else name


def storage_class_headers(given: ObjectHeaders) -> dict[str, str]:
    """Returns an object's storage class and restore headers. As on AWS, STANDARD has none."""
    if not given.storage_class:
        return {}
    if given.storage_class not in ARCHIVES:
        return {HEADER: given.storage_class}
    expiry = http_date((given.restored_until_ms or LATEST_MS) // 1_000)
    return {HEADER: given.storage_class, "x-amz-restore": f'ongoing-request="false", expiry-date="{expiry}"'}


@lru_cache(maxsize=64)
def render_storage_class(storage_class: str) -> str:
    return element("StorageClass", storage_class or STANDARD)


def wants_restore_status(headers: Mapping[str, str]) -> bool:
    """Returns whether a listing asks for RestoreStatus. Raises InvalidArgument for any other attribute."""
    attribute = headers.get(_OPTIONAL_ATTRIBUTES)
    if attribute and attribute != "RestoreStatus":
        raise InvalidArgument(
            "s3.invalid_argument", "The only optional attribute is RestoreStatus.", argument_name=_OPTIONAL_ATTRIBUTES
        )
    return bool(attribute)


def render_restore_status(given: ObjectHeaders) -> str:
    """Renders a listing's RestoreStatus element, the equivalent of x-amz-restore."""
    if given.storage_class not in ARCHIVES:
        return ""
    expiry = element("RestoreExpiryDate", iso_date(given.restored_until_ms or LATEST_MS))
    return f"<RestoreStatus>{element('IsRestoreInProgress', value=False)}{expiry}</RestoreStatus>"


def parse_restore_days(data: bytes) -> Work[int]:
    """Parses a RestoreRequest and returns its number of days.

    Raises InvalidArgument s3.malformed_xml, or s3.not_implemented for a SELECT request.
    """
    if not data:
        return DAYS_DEFAULT
    tree = yield from parse_document(data, "RestoreRequest")
    if any(child.name in {"Type", "SelectParameters", "OutputLocation"} for child in tree.children):
        raise InvalidArgument("s3.not_implemented", "Restore requests that query objects are not supported")
    days = find_child_text(tree, "Days")
    if days is None:
        return DAYS_DEFAULT
    day_count = parse_number(days.strip())
    if not day_count:
        raise malformed_xml_error("Days must be a positive integer")
    return day_count
