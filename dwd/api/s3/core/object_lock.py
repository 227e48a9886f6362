"""Parses and renders Object Lock data: a bucket's default retention, and a version's retention and legal hold.

Source: AWS PutObjectLockConfiguration, PutObjectRetention, PutObjectLegalHold; "Locking objects with Object Lock".
"""

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument
from dwd.base.versions import Lock, LockMode
from dwd.base.work import Work
from dwd.objects.core.object_lock import LockRule
from dwd.objects.s3protocol.dates import iso_date, parse_iso_date
from dwd.objects.s3protocol.xml_read import Element, children, find_child_text, malformed_xml_error, parse_document
from dwd.objects.s3protocol.xml_write import document, element

YEARS_MAX = 100
_COUNTS_MAX = {"Days": YEARS_MAX * 365, "Years": YEARS_MAX}
_MODES = {"GOVERNANCE": LockMode.GOVERNANCE, "COMPLIANCE": LockMode.COMPLIANCE}
_HOLDS = {"ON": True, "OFF": False}
_PREFIX = "x-amz-object-lock-"
_LOCK_HEADERS = tuple(_PREFIX + name for name in ("mode", "retain-until-date", "legal-hold"))


def read_rule(data: bytes) -> Work[LockRule]:
    """Parses an ObjectLockConfiguration. Raises InvalidArgument s3.malformed_xml, s3.invalid_retention_period."""
    tree = yield from parse_document(data, "ObjectLockConfiguration")
    if find_child_text(tree, "ObjectLockEnabled") != "Enabled":
        raise malformed_xml_error("ObjectLockEnabled must be Enabled")
    rules = children(tree, "Rule")
    if not rules:
        return LockRule()
    defaults = children(rules[0], "DefaultRetention")
    if len(rules) != 1 or len(defaults) != 1:
        raise malformed_xml_error("exactly one Rule with one DefaultRetention is required")
    _refuse_event_hold(defaults[0])
    mode = _MODES.get(find_child_text(defaults[0], "Mode") or "")
    periods = [(unit, text) for unit in _COUNTS_MAX if (text := find_child_text(defaults[0], unit)) is not None]
    if mode is None or len(periods) != 1:
        raise malformed_xml_error("DefaultRetention requires Mode and either Days or Years")
    unit, text = periods[0]
    return LockRule(mode=mode, count=_parse_period(unit, text), unit=unit.lower())


def _refuse_event_hold(retention: Element) -> None:
    if any("EventHold" in child.name for child in retention.children):
        raise InvalidArgument(
            "s3.not_implemented", "Event holds are not supported. Use a legal hold or a retention period."
        )


def _parse_period(unit: str, text: str) -> int:
    digits = text.strip().removeprefix("-")
    if not digits.isascii() or not digits.isdigit() or len(digits) > 9:
        raise malformed_xml_error(f"{unit} must be a number")
    count = int(text)
    if not 1 <= count <= _COUNTS_MAX[unit]:
        raise InvalidArgument(
            "s3.invalid_retention_period", f"Default retention {unit.lower()} must be 1 to {_COUNTS_MAX[unit]}"
        )
    return count


def render_lock_configuration(rule: LockRule) -> bytes:
    content = [element("ObjectLockEnabled", "Enabled")]
    if rule.mode is not LockMode.NONE:
        period = element(rule.unit.capitalize(), rule.count)
        content.append(f"<Rule><DefaultRetention>{element('Mode', rule.mode.name)}{period}</DefaultRetention></Rule>")
    return document("ObjectLockConfiguration", *content)


def read_retention(data: bytes) -> Work[Lock]:
    """Parses a Retention document. An empty one removes the retention. Raises InvalidArgument s3.malformed_xml."""
    tree = yield from parse_document(data, "Retention")
    _refuse_event_hold(tree)
    mode, until = find_child_text(tree, "Mode"), find_child_text(tree, "RetainUntilDate")
    if not mode and not until:
        return Lock()
    until_unix_ms = parse_iso_date(until or "")
    if mode not in _MODES or until_unix_ms is None:
        raise malformed_xml_error("Retention requires Mode and RetainUntilDate")
    return Lock(mode=_MODES[mode], until_unix_ms=until_unix_ms)


def retention_document(lock: Lock) -> bytes:
    if lock.mode is LockMode.NONE:
        return document("Retention")
    return document(
        "Retention", element("Mode", lock.mode.name), element("RetainUntilDate", iso_date(lock.until_unix_ms))
    )


def read_hold(data: bytes) -> Work[bool]:
    """Parses a LegalHold document. Raises InvalidArgument s3.malformed_xml."""
    tree = yield from parse_document(data, "LegalHold")
    hold = _HOLDS.get(find_child_text(tree, "Status") or "")
    if hold is None:
        raise malformed_xml_error("Status must be ON or OFF")
    return hold


def hold_document(lock: Lock) -> bytes:
    return document("LegalHold", element("Status", "ON" if lock.hold else "OFF"))


def parse_lock_headers(headers: Mapping[str, str], now_ms: int) -> Lock | None:
    """Returns the lock that an upload requests, if any. Raises InvalidArgument s3.invalid_argument."""
    mode, until, hold = map(headers.get, _LOCK_HEADERS)
    if mode is None and until is None and hold is None:
        return None
    if (mode is None) != (until is None):
        raise _argument_error(
            "retain-until-date", "x-amz-object-lock-retain-until-date and -mode must both be supplied"
        )
    if hold is not None and hold not in _HOLDS:
        raise _argument_error("legal-hold", "Legal hold must be either ON or OFF")
    held = hold == "ON"
    if mode is None:
        return Lock(hold=held)
    until_unix_ms = parse_iso_date(until or "")
    if mode not in _MODES:
        raise _argument_error("mode", "Unknown wormMode directive")
    if until_unix_ms is None or until_unix_ms <= now_ms:
        raise _argument_error("retain-until-date", "The retain until date must be in the future!")
    return Lock(mode=_MODES[mode], until_unix_ms=until_unix_ms, hold=held)


def lock_headers(lock: Lock) -> dict[str, str]:
    """Returns the response headers for a version that is or was locked."""
    headers = {_PREFIX + "legal-hold": "ON"} if lock.hold else {}
    if lock.mode is not LockMode.NONE:
        headers[_PREFIX + "mode"] = lock.mode.name
        headers[_PREFIX + "retain-until-date"] = iso_date(lock.until_unix_ms)
    return headers


def _argument_error(name: str, message: str) -> InvalidArgument:
    return InvalidArgument("s3.invalid_argument", message, argument_name=_PREFIX + name)
