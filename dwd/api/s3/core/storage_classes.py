"""Storage classes in requests and answers.

Archives are read at once here, also those that are kept on a remote. Clients that know AWS ask for a restored copy
first, and look whether there is one: so objects of archive classes always tell of one, and of its end where it has one.
Source: AWS PutObject, HeadObject (x-amz-restore), RestoreObject.
"""

from __future__ import annotations

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument
from dwd.base.numbers import parse_number
from dwd.base.work import Work
from dwd.blocks.placement.core.classes import STANDARD, check_class
from dwd.objects.core.lifecycle_actions import LATEST_MS
from dwd.objects.s3protocol.dates import http_date, iso_date
from dwd.objects.s3protocol.xml_read import malformed, parse_document, text_of
from dwd.objects.s3protocol.xml_write import element
from dwd.objects.values import ObjectHeaders

HEADER = "x-amz-storage-class"
ARCHIVES = frozenset({"GLACIER", "DEEP_ARCHIVE"})
DAYS_DEFAULT = 1
_OPTIONAL_ATTRIBUTES = "x-amz-optional-object-attributes"


def wanted_class(headers: Mapping[str, str]) -> str:
    """Of what is to be stored; empty: the standard one. Raises InvalidArgument objects.invalid_storage_class."""
    name = headers.get(HEADER, STANDARD)
    return "" if check_class(name) == STANDARD else name


def class_headers(given: ObjectHeaders) -> dict[str, str]:
    """Of an object; nothing of the standard class, as AWS has it."""
    if not given.storage_class:
        return {}
    if given.storage_class not in ARCHIVES:
        return {HEADER: given.storage_class}
    ends = http_date((given.restored_until_ms or LATEST_MS) // 1_000)
    return {HEADER: given.storage_class, "x-amz-restore": f'ongoing-request="false", expiry-date="{ends}"'}


def class_element(storage_class: str) -> str:
    return element("StorageClass", storage_class or STANDARD)


def wants_restore_status(headers: Mapping[str, str]) -> bool:
    """Returns whether a listing asks for RestoreStatus. Raises InvalidArgument for any other attribute."""
    wanted = headers.get(_OPTIONAL_ATTRIBUTES)
    if wanted and wanted != "RestoreStatus":
        raise InvalidArgument(
            "s3.invalid_argument", "The only optional attribute is RestoreStatus.", argument_name=_OPTIONAL_ATTRIBUTES
        )
    return bool(wanted)


def restore_element(given: ObjectHeaders) -> str:
    """Returns for a listing what x-amz-restore says of the object."""
    if given.storage_class not in ARCHIVES:
        return ""
    ends = element("RestoreExpiryDate", iso_date(given.restored_until_ms or LATEST_MS))
    return f"<RestoreStatus>{element('IsRestoreInProgress', value=False)}{ends}</RestoreStatus>"


def read_restore(data: bytes) -> Work[int]:
    """For how many days a RestoreRequest wants a copy. Raises InvalidArgument s3.malformed_xml, s3.not_implemented
    (queries by it).
    """
    if not data:
        return DAYS_DEFAULT
    tree = yield from parse_document(data, "RestoreRequest")
    if any(one.name in {"Type", "SelectParameters", "OutputLocation"} for one in tree.children):
        raise InvalidArgument("s3.not_implemented", "Restore requests that query objects are not supported")
    days = text_of(tree, "Days")
    if days is None:
        return DAYS_DEFAULT
    wanted = parse_number(days.strip())
    if not wanted:
        raise malformed("Days must be a positive integer")
    return wanted
