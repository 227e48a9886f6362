"""Parses and renders LifecycleConfiguration documents.

Unlike AWS, dwd allows a transition of objects that are less than 30 days old, because no storage class is billed
monthly. dwd also accepts several filter conditions outside an <And> element, and requires all of them to match.

Source: AWS PutBucketLifecycleConfiguration, GetBucketLifecycleConfiguration.
"""

import hashlib
from collections.abc import Iterator, Set
from dataclasses import replace

from dwd.api.s3.core.lifecycle_checks import argument_error, check_rule, check_rules
from dwd.base.errors import InvalidArgument
from dwd.base.numbers import parse_number
from dwd.base.units import DAY_MS
from dwd.base.work import Work
from dwd.objects.core.lifecycle_actions import Due
from dwd.objects.core.lifecycle_rules import Filter, Move, Rule, Rules, SmallObjects, Tag, When
from dwd.objects.s3protocol.dates import http_date, iso_date, parse_iso_date
from dwd.objects.s3protocol.encoding import encode
from dwd.objects.s3protocol.xml_read import Element, children, find_child_text, malformed_xml_error, parse_document
from dwd.objects.s3protocol.xml_write import document, element

SMALL_OBJECTS = "x-amz-transition-default-minimum-object-size"
"""The header that controls transitions of small objects."""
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
_IDLE_IN_MINIO = frozenset({("ExpiredObjectAllVersions", "false"), ("NewerNoncurrentVersions", "0")})
_KNOWN = _ACTIONS | {"ID", "Status", "Prefix", "Filter"}


def read_lifecycle(data: bytes, *, as_minio: bool = False) -> Work[tuple[Rule, ...]]:
    """Parses and validates a LifecycleConfiguration. With `as_minio`, a rule without a filter covers the bucket.

    Raises InvalidArgument s3.malformed_xml, s3.invalid_argument, s3.invalid_request.
    """
    tree = yield from parse_document(data, "LifecycleConfiguration")
    rules: list[Rule] = []
    for child in tree.children:
        if child.name != "Rule":
            raise malformed_xml_error(
                f"a LifecycleConfiguration can contain only Rule elements, not {child.name[:128]}"
            )
        rules.append(_parse_rule(child, len(rules), as_minio=as_minio))
        if not len(rules) % RULES_A_PIECE:
            yield
    yield from check_rules(rules)
    return tuple(rules)


def parse_transition_minimum(text: str | None) -> SmallObjects:
    """Parses the SMALL_OBJECTS header. Raises InvalidArgument s3.invalid_request."""
    try:
        return SmallObjects(text or "")
    except ValueError:
        raise InvalidArgument("s3.invalid_request", f"{SMALL_OBJECTS} has an unknown value: {text}"[:200]) from None


def expiry_headers(due: Due | None) -> dict[str, str]:
    """Returns the x-amz-expiration header, or nothing if the object does not expire."""
    if due is None:
        return {}
    date, rule = http_date(due.at_ms // 1_000), encode(due.rule)
    return {"x-amz-expiration": f'expiry-date="{date}", rule-id="{rule}"'}


def lifecycle_document(rules: Rules) -> Work[bytes]:
    """Renders the configuration as the client sent it, with an ID on every rule."""
    content: list[str] = []
    for rule in rules.rules:
        content.append(f"<Rule>{''.join(_render_rule(rule))}</Rule>")
        if not len(content) % RULES_A_PIECE:
            yield
    return document("LifecycleConfiguration", *content)


def _parse_rule(node: Element, position: int, *, as_minio: bool) -> Rule:
    if as_minio:
        node = Element("Rule", children=list(_translate_minio_actions(node)))
    _reject_minio_options(node)
    _reject_unknown(node, _KNOWN)
    names = {child.name for child in node.children}
    status, prefix, filters = find_child_text(node, "Status"), find_child_text(node, "Prefix"), children(node, "Filter")
    if status not in _STATUS:
        raise malformed_xml_error("the Status of a Rule must be Enabled or Disabled")
    if as_minio and prefix is None and not filters:
        filters = [Element("Filter")]
    if len(filters) + (prefix is not None) != 1:
        raise malformed_xml_error("a Rule requires exactly one Filter or Prefix")
    if not _ACTIONS & names:
        raise InvalidArgument("s3.invalid_request", "At least one action needs to be specified in a rule")
    expiration, noncurrent = _find_single(node, "Expiration"), _find_single(node, "NoncurrentVersionExpiration")
    abort = _find_single(node, "AbortIncompleteMultipartUpload")
    rule = Rule(
        id=find_child_text(node, "ID") or "",
        enabled=_STATUS[status],
        filter=_parse_filter(filters[0]) if filters else Filter(prefix=prefix),
        old_form=prefix is not None,
        expires=None if expiration is None else _parse_expiration(expiration),
        sweeps_markers=None if expiration is None else _parse_delete_marker_flag(expiration),
        moves=tuple(_parse_transition(child) for child in children(node, "Transition")),
        noncurrent_days=None if noncurrent is None else _parse_count(noncurrent, "NoncurrentDays", lowest=1),
        noncurrent_kept=0 if noncurrent is None else _parse_newer_versions(noncurrent),
        noncurrent_moves=tuple(
            _parse_noncurrent_transition(child) for child in children(node, "NoncurrentVersionTransition")
        ),
        abort_days=None if abort is None else _parse_count(abort, "DaysAfterInitiation", lowest=1),
    )
    check_rule(rule)
    return rule if rule.id else replace(rule, id=_generate_id(rule, position))


def _translate_minio_actions(rule: Element) -> Iterator[Element]:
    """Yields a rule's elements in AWS's form. The result never deletes sooner than MinIO would."""
    for action in rule.children:
        if action.name not in {"Expiration", "NoncurrentVersionExpiration"}:
            yield action
            continue
        options = [option for option in action.children if (option.name, option.text) not in _IDLE_IN_MINIO]
        if [option.name for option in options] == ["NewerNoncurrentVersions"]:
            options.append(Element("NoncurrentDays", text="1"))
        yield Element(action.name, children=options)


def _reject_unknown(node: Element, known: Set[str]) -> None:
    for child in node.children:
        if child.name not in known:
            raise malformed_xml_error(f"{node.name} has the unknown element {child.name[:128]}")


def _reject_minio_options(rule: Element) -> None:
    for option in (part for action in rule.children for part in (action, *action.children)):
        if option.name in _MINIO_OPTIONS:
            raise malformed_xml_error(f"MinIO's {option.name} is not supported; expire versions with NoncurrentDays")


def _generate_id(rule: Rule, position: int) -> str:
    """Generates a deterministic ID for a rule that has none."""
    return hashlib.sha256(f"{position} {rule}".encode()).hexdigest()[:48]


def _parse_filter(node: Element) -> Filter:
    parts = [*node.children, *(item for conjunction in children(node, "And") for item in conjunction.children)]
    flattened = Element("Filter", children=[item for item in parts if item.name != "And"])
    _reject_unknown(flattened, {"Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan"})
    prefixes = {item.text for item in children(flattened, "Prefix")}
    # Two prefixes can match the same key only if one starts with the other.
    longest = max(prefixes, key=len, default=None)
    if longest is not None and not all(longest.startswith(item) for item in prefixes):
        raise malformed_xml_error("a Filter can have only one Prefix")
    return Filter(
        prefix=longest,
        tags=tuple(
            Tag(key=find_child_text(item, "Key") or "", value=find_child_text(item, "Value") or "")
            for item in children(flattened, "Tag")
        ),
        larger_than=_parse_size(flattened, "ObjectSizeGreaterThan"),
        smaller_than=_parse_size(flattened, "ObjectSizeLessThan"),
    )


def _parse_size(node: Element, name: str) -> int | None:
    text = find_child_text(node, name)
    size = None if text is None else parse_number(text.strip())
    if text is not None and size is None:
        raise malformed_xml_error(f"{name} is not a number")
    return size


def _parse_expiration(node: Element) -> When | None:
    """Parses an Expiration's time, or returns None if it concerns only expired delete markers."""
    names = {child.name for child in node.children}
    _reject_unknown(node, {"Days", "Date", "ExpiredObjectDeleteMarker"})
    if len(node.children) != 1:
        raise malformed_xml_error("an Expiration requires one of Days, Date or ExpiredObjectDeleteMarker")
    return None if "ExpiredObjectDeleteMarker" in names else _parse_time(node, lowest=1)


def _parse_delete_marker_flag(node: Element) -> bool | None:
    text = find_child_text(node, "ExpiredObjectDeleteMarker")
    if text is None:
        return None
    if text not in _FLAG:
        raise malformed_xml_error("ExpiredObjectDeleteMarker must be true or false")
    return _FLAG[text]


def _parse_transition(node: Element) -> Move:
    return Move(when=_parse_time(node, lowest=0), storage_class=find_child_text(node, "StorageClass") or "")


def _parse_noncurrent_transition(node: Element) -> Move:
    days = _parse_count(node, "NoncurrentDays", lowest=0)
    return Move(
        when=When(days=days),
        storage_class=find_child_text(node, "StorageClass") or "",
        kept=_parse_newer_versions(node),
    )


def _parse_newer_versions(node: Element) -> int:
    return (
        0
        if find_child_text(node, "NewerNoncurrentVersions") is None
        else _parse_count(node, "NewerNoncurrentVersions", lowest=1)
    )


def _parse_time(node: Element, *, lowest: int) -> When:
    date = find_child_text(node, "Date")
    if (date is None) == (find_child_text(node, "Days") is None):
        raise malformed_xml_error("either Days or Date is required")
    return When(days=_parse_count(node, "Days", lowest=lowest)) if date is None else When(unix_ms=_parse_date_ms(date))


def _parse_count(node: Element, name: str, *, lowest: int) -> int:
    text = (find_child_text(node, name) or "").strip()
    number = parse_number(text.removeprefix("-"))
    if number is None or number > DAYS_MAX:
        raise malformed_xml_error(f"{name} is not a number or is too large")
    if number < lowest or text.startswith("-"):
        sign = "a positive" if lowest else "a nonnegative"
        raise argument_error(name, f"'{name}' for {node.name} action must be {sign} integer")
    return number


def _parse_date_ms(text: str) -> int:
    unix_ms = parse_iso_date(text)
    if unix_ms is None:
        raise malformed_xml_error("Date must be in ISO 8601 format")
    if unix_ms % DAY_MS:
        raise argument_error("Date", "'Date' must be at midnight GMT")
    return unix_ms


def _find_single(node: Element, name: str) -> Element | None:
    matches = children(node, name)
    if len(matches) > 1:
        raise malformed_xml_error(f"a Rule can have only one {name}")
    return matches[0] if matches else None


def _render_rule(rule: Rule) -> Iterator[str]:
    yield element("ID", rule.id)
    yield element("Prefix", rule.filter.prefix or "") if rule.old_form else _render_filter(rule.filter)
    yield element("Status", "Enabled" if rule.enabled else "Disabled")
    if rule.expires is not None:
        yield f"<Expiration>{_render_time(rule.expires)}</Expiration>"
    elif rule.sweeps_markers is not None:
        yield f"<Expiration>{element('ExpiredObjectDeleteMarker', rule.sweeps_markers)}</Expiration>"
    for move in rule.moves:
        yield f"<Transition>{_render_time(move.when)}{element('StorageClass', move.storage_class)}</Transition>"
    if rule.noncurrent_days is not None:
        retained = _render_newer_versions(rule.noncurrent_kept)
        yield (
            f"<NoncurrentVersionExpiration>{element('NoncurrentDays', rule.noncurrent_days)}{retained}"
            "</NoncurrentVersionExpiration>"
        )
    for move in rule.noncurrent_moves:
        yield (
            f"<NoncurrentVersionTransition>{element('NoncurrentDays', move.when.days or 0)}"
            f"{_render_newer_versions(move.kept)}{element('StorageClass', move.storage_class)}"
            "</NoncurrentVersionTransition>"
        )
    if rule.abort_days is not None:
        days = element("DaysAfterInitiation", rule.abort_days)
        yield f"<AbortIncompleteMultipartUpload>{days}</AbortIncompleteMultipartUpload>"


def _render_filter(criteria: Filter) -> str:
    parts = [] if criteria.prefix is None else [element("Prefix", criteria.prefix)]
    parts += [f"<Tag>{element('Key', tag.key)}{element('Value', tag.value)}</Tag>" for tag in criteria.tags]
    if criteria.larger_than is not None:
        parts.append(element("ObjectSizeGreaterThan", criteria.larger_than))
    if criteria.smaller_than is not None:
        parts.append(element("ObjectSizeLessThan", criteria.smaller_than))
    return f"<Filter><And>{''.join(parts)}</And></Filter>" if len(parts) > 1 else f"<Filter>{''.join(parts)}</Filter>"


def _render_time(when: When) -> str:
    return element("Days", when.days) if when.days is not None else element("Date", iso_date(when.unix_ms or 0))


def _render_newer_versions(count: int) -> str:
    return element("NewerNoncurrentVersions", count) if count else ""
