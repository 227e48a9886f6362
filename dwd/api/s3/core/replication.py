"""The replication configuration of a bucket: each rule names a region, and the objects that it gets.

Source: AWS PutBucketReplication, GetBucketReplication.
"""

from __future__ import annotations

import re

from dwd.base.errors import InvalidArgument
from dwd.base.replication import Rule
from dwd.base.work import Work
from dwd.objects.s3protocol.xml_read import Element, children, malformed, parse_document, text_of
from dwd.objects.s3protocol.xml_write import document, element
from dwd.objects.values import EVERY_REGION

RULES_MAX, TAGS_MAX = 100, 10
_PRIORITY = re.compile(r"[0-9]{1,10}")
_DESTINATION = re.compile(r"arn:[^:]+:s3:([^:]*):[^:]*:([^:]+)")
_ALWAYS_ON = frozenset({"DeleteMarkerReplication", "ExistingObjectReplication"})
_OF_RULES = _ALWAYS_ON | {"ID", "Priority", "Status", "Prefix", "Filter", "Destination"}
_ENABLED = element("Status", "Enabled")


def read_destinations(data: bytes, bucket: str) -> Work[tuple[Rule, ...]]:
    """Returns the rules. Raises InvalidArgument s3.malformed_xml, s3.not_implemented."""
    tree = yield from parse_document(data, "ReplicationConfiguration")
    rules = children(tree, "Rule")
    if not 1 <= len(rules) <= RULES_MAX:
        raise malformed(f"1 to {RULES_MAX} Rule elements are required")
    return tuple(_rule(rule, bucket) for rule in rules)


def replication_document(bucket: str, rules: tuple[Rule, ...]) -> bytes:
    """Returns the configuration."""
    written = (
        f"<Rule>{element('ID', rule.name) if rule.name else ''}{element('Priority', rule.priority)}"
        f"{_ENABLED if rule.enabled else element('Status', 'Disabled')}<Filter>{_filter_elements(rule)}</Filter>"
        f"<DeleteMarkerReplication>{_ENABLED}</DeleteMarkerReplication>"
        f"<Destination>{element('Bucket', f'arn:aws:s3:{rule.region}::{bucket}')}</Destination></Rule>"
        for rule in rules
    )
    return document("ReplicationConfiguration", "<Role></Role>", *written)


def _filter_elements(rule: Rule) -> str:
    parts = [element("Prefix", rule.prefix)] if rule.prefix else []
    parts += (f"<Tag>{element('Key', key)}{element('Value', value)}</Tag>" for key, value in rule.tags)
    return f"<And>{''.join(parts)}</And>" if len(parts) > 1 else "".join(parts)


def _rule(rule: Element, bucket: str) -> Rule:
    status, priority = text_of(rule, "Status"), text_of(rule, "Priority") or "0"
    if status not in {"Enabled", "Disabled"} or not _PRIORITY.fullmatch(priority):
        raise malformed("a Rule's Status must be Enabled or Disabled, and its Priority must be a number")
    _require_offered(rule)
    outer = [*children(rule, "Prefix"), *(one for within in children(rule, "Filter") for one in within.children)]
    parts = [part for one in outer for part in (one.children if one.name == "And" else [one])]
    prefixes = [one.text for one in parts if one.name == "Prefix"]
    tags = {text_of(one, "Key") or "": text_of(one, "Value") or "" for one in parts if one.name == "Tag"}
    if len(prefixes) > 1 or len(prefixes) + len(tags) != len(parts) or "" in tags or len(tags) > TAGS_MAX:
        raise malformed(f"a Filter can have at most one Prefix and {TAGS_MAX} Tag elements, each with a unique Key")
    return Rule(
        region=_destination(rule, bucket),
        prefix="".join(prefixes),
        tags=tuple(sorted(tags.items())),
        enabled=status == "Enabled",
        name=text_of(rule, "ID") or "",
        priority=int(priority),
    )


def _require_offered(rule: Element) -> None:
    for one in rule.children:
        if one.name not in _OF_RULES:
            raise _not_offered(one.name[:64], "omit it")
        if one.name in _ALWAYS_ON and text_of(one, "Status") != "Enabled":
            raise _not_offered(f"Disabling {one.name}", "regions keep shared data identical, so set it to Enabled")


def _destination(rule: Element, bucket: str) -> str:
    found = children(rule, "Destination")
    named = _DESTINATION.fullmatch(text_of(found[0], "Bucket") or "") if len(found) == 1 else None
    if named is None:
        raise malformed(f"a Rule requires one Destination with the Bucket arn:aws:s3:REGION::{bucket}")
    if named[2] != bucket:
        raise _not_offered("A different destination bucket", f"specify a region, as in arn:aws:s3:REGION::{bucket}")
    for one in found[0].children:
        if one.name != "Bucket":
            raise _not_offered(f"{one.name[:64]} in a Destination", "omit it")
    return named[1] or EVERY_REGION


def _not_offered(what: str, instead: str) -> InvalidArgument:
    return InvalidArgument("s3.not_implemented", f"{what} is not implemented for replication: {instead}")
