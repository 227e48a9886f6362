"""LifecycleConfiguration: read as AWS reads it, and written as it was read.

Two things are taken that AWS refuses: a transition may come sooner than after 30 days, for no class is billed by the
month here; and a filter may name several conditions without an And, which all count.
Source: AWS PutBucketLifecycleConfiguration, GetBucketLifecycleConfiguration.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from dataclasses import replace

from dwd.api.s3.core.lifecycle_checks import check_rule, check_rules, invalid
from dwd.base.errors import InvalidArgument
from dwd.base.numbers import parse_number
from dwd.base.units import DAY_MS
from dwd.base.work import Work
from dwd.objects.core.lifecycle_actions import Due
from dwd.objects.core.lifecycle_rules import Filter, Move, Rule, Rules, SmallObjects, Tag, When
from dwd.objects.s3protocol.dates import http_date, iso_date, parse_iso_date
from dwd.objects.s3protocol.encoding import encode
from dwd.objects.s3protocol.xml_read import Element, children, malformed, parse_document, text_of
from dwd.objects.s3protocol.xml_write import document, element

SMALL_OBJECTS = "x-amz-transition-default-minimum-object-size"
"""The header that speaks of transitions of small objects."""
RULES_A_PIECE = 16
DAYS_MAX = 2**31 - 1
_STATUS = {"Enabled": True, "Disabled": False}
_FLAG = {"true": True, "false": False}
_ACTIONS = frozenset(
    {
        "Expiration",
        "Transition",
        "NoncurrentVersionExpiration",
        "NoncurrentVersionTransition",
        "AbortIncompleteMultipartUpload",
    }
)
_MINIO_OPTIONS = frozenset(
    {"AllVersionsExpiration", "DelMarkerExpiration", "ExpiredObjectAllVersions", "MaxNoncurrentVersions"}
)
_KNOWN = _ACTIONS | {"ID", "Status", "Prefix", "Filter"}


def read_lifecycle(data: bytes) -> Work[tuple[Rule, ...]]:
    """Raises InvalidArgument s3.malformed_xml, s3.invalid_argument, s3.invalid_request."""
    tree = yield from parse_document(data, "LifecycleConfiguration")
    found: list[Rule] = []
    for one in tree.children:
        if one.name != "Rule":
            raise malformed("a LifecycleConfiguration can contain only Rule elements")
        found.append(_rule(one, len(found)))
        if not len(found) % RULES_A_PIECE:
            yield
    yield from check_rules(found)
    return tuple(found)


def read_small_objects(text: str | None) -> SmallObjects:
    """What the header asks for. Raises InvalidArgument s3.invalid_request."""
    try:
        return SmallObjects(text or "")
    except ValueError:
        raise InvalidArgument("s3.invalid_request", f"{SMALL_OBJECTS} has an unknown value: {text}"[:200]) from None


def expiry_headers(due: Due | None) -> dict[str, str]:
    """What answers about an object that expires say of it."""
    if due is None:
        return {}
    date, rule = http_date(due.at_ms // 1_000), encode(due.rule)
    return {"x-amz-expiration": f'expiry-date="{date}", rule-id="{rule}"'}


def lifecycle_document(rules: Rules) -> Work[bytes]:
    """The configuration as its client sent it, each rule with an id."""
    content: list[str] = []
    for rule in rules.rules:
        content.append(f"<Rule>{''.join(_written(rule))}</Rule>")
        if not len(content) % RULES_A_PIECE:
            yield
    return document("LifecycleConfiguration", *content)


def _rule(found: Element, position: int) -> Rule:
    _reject_minio_options(found)
    names = {one.name for one in found.children}
    status, prefix, filters = text_of(found, "Status"), text_of(found, "Prefix"), children(found, "Filter")
    if not names <= _KNOWN or status not in _STATUS:
        raise malformed("a Rule has an unknown element, or its Status is not Enabled or Disabled")
    if len(filters) + (prefix is not None) != 1:
        raise malformed("a Rule requires exactly one Filter or Prefix")
    if not _ACTIONS & names:
        raise InvalidArgument("s3.invalid_request", "At least one action needs to be specified in a rule")
    expiration, noncurrent = _only(found, "Expiration"), _only(found, "NoncurrentVersionExpiration")
    abort = _only(found, "AbortIncompleteMultipartUpload")
    rule = Rule(
        id=text_of(found, "ID") or "",
        enabled=_STATUS[status],
        filter=_filter(filters[0]) if filters else Filter(prefix=prefix),
        old_form=prefix is not None,
        expires=None if expiration is None else _expires(expiration),
        sweeps_markers=None if expiration is None else _sweeps_markers(expiration),
        moves=tuple(_move(one) for one in children(found, "Transition")),
        noncurrent_days=None if noncurrent is None else _days(noncurrent, "NoncurrentDays", lowest=1),
        noncurrent_kept=0 if noncurrent is None else _kept(noncurrent),
        noncurrent_moves=tuple(_noncurrent_move(one) for one in children(found, "NoncurrentVersionTransition")),
        abort_days=None if abort is None else _days(abort, "DaysAfterInitiation", lowest=1),
    )
    check_rule(rule)
    return rule if rule.id else replace(rule, id=_id_of(rule, position))


def _reject_minio_options(rule: Element) -> None:
    for option in (part for action in rule.children for part in (action, *action.children)):
        if option.name in _MINIO_OPTIONS:
            raise malformed(f"MinIO's {option.name} is not supported; expire versions with NoncurrentDays")


def _id_of(rule: Rule, position: int) -> str:
    """For a rule that came without one: the same again for the same configuration."""
    return hashlib.sha256(f"{position} {rule}".encode()).hexdigest()[:48]


def _filter(found: Element) -> Filter:
    parts = [*found.children, *(one for both in children(found, "And") for one in both.children)]
    held = Element("Filter", children=[one for one in parts if one.name != "And"])
    if not {one.name for one in held.children} <= {"Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan"}:
        raise malformed("a Filter has an unknown element")
    prefixes = {one.text for one in children(held, "Prefix")}
    # Of two prefixes one has to begin the other, or no key has both.
    longest = max(prefixes, key=len, default=None)
    if longest is not None and not all(longest.startswith(one) for one in prefixes):
        raise malformed("a Filter can have only one Prefix")
    return Filter(
        prefix=longest,
        tags=tuple(
            Tag(key=text_of(one, "Key") or "", value=text_of(one, "Value") or "") for one in children(held, "Tag")
        ),
        larger_than=_size(held, "ObjectSizeGreaterThan"),
        smaller_than=_size(held, "ObjectSizeLessThan"),
    )


def _size(found: Element, name: str) -> int | None:
    text = text_of(found, name)
    size = None if text is None else parse_number(text.strip())
    if text is not None and size is None:
        raise malformed(f"{name} is not a number")
    return size


def _expires(found: Element) -> When | None:
    """None where only delete markers are swept."""
    given = {one.name for one in found.children}
    if len(given) != 1 or len(found.children) != 1 or not given <= {"Days", "Date", "ExpiredObjectDeleteMarker"}:
        raise malformed("an Expiration requires one of Days, Date or ExpiredObjectDeleteMarker")
    return None if "ExpiredObjectDeleteMarker" in given else _when(found, lowest=1)


def _sweeps_markers(found: Element) -> bool | None:
    text = text_of(found, "ExpiredObjectDeleteMarker")
    if text is None:
        return None
    if text not in _FLAG:
        raise malformed("ExpiredObjectDeleteMarker must be true or false")
    return _FLAG[text]


def _move(found: Element) -> Move:
    return Move(when=_when(found, lowest=0), storage_class=text_of(found, "StorageClass") or "")


def _noncurrent_move(found: Element) -> Move:
    days = _days(found, "NoncurrentDays", lowest=0)
    return Move(when=When(days=days), storage_class=text_of(found, "StorageClass") or "", kept=_kept(found))


def _kept(found: Element) -> int:
    return 0 if text_of(found, "NewerNoncurrentVersions") is None else _days(found, "NewerNoncurrentVersions", lowest=1)


def _when(found: Element, *, lowest: int) -> When:
    date = text_of(found, "Date")
    if (date is None) == (text_of(found, "Days") is None):
        raise malformed("either Days or Date is required")
    return When(days=_days(found, "Days", lowest=lowest)) if date is None else When(unix_ms=_date_ms(date))


def _days(found: Element, name: str, *, lowest: int) -> int:
    text = (text_of(found, name) or "").strip()
    number = parse_number(text.removeprefix("-"))
    if number is None or number > DAYS_MAX:
        raise malformed(f"{name} is not a number or is too large")
    if number < lowest or text.startswith("-"):
        sign = "a positive" if lowest else "a nonnegative"
        raise invalid(name, f"'{name}' for {found.name} action must be {sign} integer")
    return number


def _date_ms(text: str) -> int:
    unix_ms = parse_iso_date(text)
    if unix_ms is None:
        raise malformed("Date must be in ISO 8601 format")
    if unix_ms % DAY_MS:
        raise invalid("Date", "'Date' must be at midnight GMT")
    return unix_ms


def _only(found: Element, name: str) -> Element | None:
    of_name = children(found, name)
    if len(of_name) > 1:
        raise malformed(f"a Rule can have only one {name}")
    return of_name[0] if of_name else None


def _written(rule: Rule) -> Iterator[str]:
    yield element("ID", rule.id)
    yield element("Prefix", rule.filter.prefix or "") if rule.old_form else _written_filter(rule.filter)
    yield element("Status", "Enabled" if rule.enabled else "Disabled")
    if rule.expires is not None:
        yield f"<Expiration>{_written_when(rule.expires)}</Expiration>"
    elif rule.sweeps_markers is not None:
        yield f"<Expiration>{element('ExpiredObjectDeleteMarker', rule.sweeps_markers)}</Expiration>"
    for move in rule.moves:
        yield f"<Transition>{_written_when(move.when)}{element('StorageClass', move.storage_class)}</Transition>"
    if rule.noncurrent_days is not None:
        kept = _written_kept(rule.noncurrent_kept)
        yield (
            f"<NoncurrentVersionExpiration>{element('NoncurrentDays', rule.noncurrent_days)}{kept}"
            "</NoncurrentVersionExpiration>"
        )
    for move in rule.noncurrent_moves:
        yield (
            f"<NoncurrentVersionTransition>{element('NoncurrentDays', move.when.days or 0)}{_written_kept(move.kept)}"
            f"{element('StorageClass', move.storage_class)}</NoncurrentVersionTransition>"
        )
    if rule.abort_days is not None:
        days = element("DaysAfterInitiation", rule.abort_days)
        yield f"<AbortIncompleteMultipartUpload>{days}</AbortIncompleteMultipartUpload>"


def _written_filter(given: Filter) -> str:
    parts = [] if given.prefix is None else [element("Prefix", given.prefix)]
    parts += [f"<Tag>{element('Key', tag.key)}{element('Value', tag.value)}</Tag>" for tag in given.tags]
    if given.larger_than is not None:
        parts.append(element("ObjectSizeGreaterThan", given.larger_than))
    if given.smaller_than is not None:
        parts.append(element("ObjectSizeLessThan", given.smaller_than))
    return f"<Filter><And>{''.join(parts)}</And></Filter>" if len(parts) > 1 else f"<Filter>{''.join(parts)}</Filter>"


def _written_when(when: When) -> str:
    return element("Days", when.days) if when.days is not None else element("Date", iso_date(when.unix_ms or 0))


def _written_kept(kept: int) -> str:
    return element("NewerNoncurrentVersions", kept) if kept else ""
