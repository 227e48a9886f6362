"""Parses and renders a bucket's replication configuration. Each rule selects objects to replicate to one region.

Source: AWS PutBucketReplication, GetBucketReplication.
"""

import re

from dwd.base.errors import InvalidArgument
from dwd.base.replication import Rule
from dwd.base.work import Work
from dwd.objects.s3protocol.xml_read import Element, children, find_child_text, malformed_xml_error, parse_document
from dwd.objects.s3protocol.xml_write import document, element
from dwd.objects.values import EVERY_REGION

RULES_MAX, TAGS_MAX = 100, 10
_PRIORITY = re.compile(r"[0-9]{1,10}")
_DESTINATION = re.compile(r"arn:[^:]+:s3:([^:]*):[^:]*:([^:]+)")
_ALWAYS_ON = frozenset({"DeleteMarkerReplication", "ExistingObjectReplication"})
_RULE_ELEMENTS = _ALWAYS_ON | {"ID", "Priority", "Status", "Prefix", "Filter", "Destination"}
_ENABLED = element("Status", "Enabled")


def parse_replication_rules(data: bytes, bucket: str) -> Work[tuple[Rule, ...]]:
    """Parses a ReplicationConfiguration. Raises InvalidArgument s3.malformed_xml, s3.not_implemented."""
    tree = yield from parse_document(data, "ReplicationConfiguration")
    rules = children(tree, "Rule")
    if not 1 <= len(rules) <= RULES_MAX:
        raise malformed_xml_error(f"1 to {RULES_MAX} Rule elements are required")
    return tuple(_parse_rule(rule, bucket) for rule in rules)


def replication_document(bucket: str, rules: tuple[Rule, ...]) -> bytes:
    """Renders the rules as a ReplicationConfiguration."""
    elements = (
        f"<Rule>{element('ID', rule.name) if rule.name else ''}{element('Priority', rule.priority)}"
        f"{_ENABLED if rule.enabled else element('Status', 'Disabled')}<Filter>{_render_filter(rule)}</Filter>"
        f"<DeleteMarkerReplication>{_ENABLED}</DeleteMarkerReplication>"
        f"<Destination>{element('Bucket', f'arn:aws:s3:{rule.region}::{bucket}')}</Destination></Rule>"
        for rule in rules
    )
    return document("ReplicationConfiguration", "<Role></Role>", *elements)


def _render_filter(rule: Rule) -> str:
    parts = [element("Prefix", rule.prefix)] if rule.prefix else []
    parts += (f"<Tag>{element('Key', key)}{element('Value', value)}</Tag>" for key, value in rule.tags)
    return f"<And>{''.join(parts)}</And>" if len(parts) > 1 else "".join(parts)


def _parse_rule(rule: Element, bucket: str) -> Rule:
    status, priority = find_child_text(rule, "Status"), find_child_text(rule, "Priority") or "0"
    if status not in {"Enabled", "Disabled"} or not _PRIORITY.fullmatch(priority):
        raise malformed_xml_error("a Rule's Status must be Enabled or Disabled, and its Priority must be a number")
    _require_supported(rule)
    conditions = [*children(rule, "Prefix"), *(node for parent in children(rule, "Filter") for node in parent.children)]
    parts = [part for node in conditions for part in (node.children if node.name == "And" else [node])]
    if any(node.name == "Not" for node in parts):
        raise _unsupported_error("Not in a Filter", "name the Prefix and the Tag elements to include")
    prefixes = [node.text for node in parts if node.name == "Prefix"]
    tags = {
        find_child_text(node, "Key") or "": find_child_text(node, "Value") or "" for node in parts if node.name == "Tag"
    }
    if len(prefixes) > 1 or len(prefixes) + len(tags) != len(parts) or "" in tags or len(tags) > TAGS_MAX:
        raise malformed_xml_error(
            f"a Filter can have at most one Prefix and {TAGS_MAX} Tag elements, each with a unique Key"
        )
    return Rule(
        region=_parse_destination(rule, bucket),
        prefix="".join(prefixes),
        tags=tuple(sorted(tags.items())),
        enabled=status == "Enabled",
        name=find_child_text(rule, "ID") or "",
        priority=int(priority),
    )


def _require_supported(rule: Element) -> None:
    for child in rule.children:
        if child.name not in _RULE_ELEMENTS:
            raise _unsupported_error(child.name[:64], "omit it")
        if child.name in _ALWAYS_ON and find_child_text(child, "Status") != "Enabled":
            raise _unsupported_error(
                f"Disabling {child.name}", "regions keep shared data identical, so set it to Enabled"
            )


def _parse_destination(rule: Element, bucket: str) -> str:
    destinations = children(rule, "Destination")
    arn = _DESTINATION.fullmatch(find_child_text(destinations[0], "Bucket") or "") if len(destinations) == 1 else None
    if arn is None:
        raise malformed_xml_error(f"a Rule requires one Destination with the Bucket arn:aws:s3:REGION::{bucket}")
    if arn[2] != bucket:
        raise _unsupported_error(
            "A different destination bucket", f"specify a region, as in arn:aws:s3:REGION::{bucket}"
        )
    for child in destinations[0].children:
        if child.name != "Bucket":
            raise _unsupported_error(f"{child.name[:64]} in a Destination", "omit it")
    return arn[1] or EVERY_REGION


def _unsupported_error(what: str, instead: str) -> InvalidArgument:
    return InvalidArgument("s3.not_implemented", f"{what} is not implemented for replication: {instead}")
