"""Parses and renders the XML of notification rules. Source: AWS PutBucketNotificationConfiguration."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from dwd.base.errors import InvalidArgument
from dwd.base.notifications import OFFERED, Rule
from dwd.base.work import Work
from dwd.objects.s3protocol.xml_read import Element, children, find_child_text, malformed_xml_error, parse_document
from dwd.objects.s3protocol.xml_write import document, element

RULES_MAX = 100
WEBHOOK = "arn:dwd:webhook:::"
"""The ARN prefix of a notification destination.

It is followed by the name of a remote, which is an external server that an operator registered. The webhook's URL path
on that server may follow the name.
"""
_TARGET = re.compile(rf"{WEBHOOK}[a-zA-Z0-9._-]{{1,63}}(/[!-~]{{0,400}})?")
_MINIO_TARGET = re.compile(r"arn:minio:sqs:[^:]*:([^:]+):webhook")
_MINIO_ID = "minio-rule"
"""The prefix of the ID generated for a rule whose destination was given as a MinIO ARN.

Responses show such a rule with the MinIO ARN again, because MinIO's client `mc` finds rules by their ARN.
"""
_FORMS = {"TopicConfiguration": "Topic", "QueueConfiguration": "Queue", "CloudFunctionConfiguration": "CloudFunction"}


def read_rules(data: bytes, *, as_minio: bool = False) -> Work[tuple[Rule, ...]]:
    """Parses a NotificationConfiguration. An empty one removes all rules. Raises InvalidArgument.

    With `as_minio`, events for reads are left out of a rule that has others. `mc event add` asks for them by default.
    """
    tree = yield from parse_document(data, "NotificationConfiguration")
    if children(tree, "EventBridgeConfiguration"):
        raise InvalidArgument("s3.not_implemented", "EventBridge is not supported", parameter="EventBridge")
    taken_ids = {find_child_text(child, "Id") or "" for child in tree.children}
    rules = [
        _parse_rule(child, number, taken_ids, as_minio=as_minio)
        for number, child in enumerate(tree.children[: RULES_MAX + 1], start=1)
    ]
    if len(rules) > RULES_MAX or len({rule.rule_id for rule in rules}) < len(rules):
        raise malformed_xml_error(f"at most {RULES_MAX} configurations are allowed, each with a unique Id")
    return _drop_duplicate_minio_rules(rules)


def _drop_duplicate_minio_rules(rules: Sequence[Rule]) -> tuple[Rule, ...]:
    """Removes duplicate MinIO rules. `mc event add` appends its rule on every run, which would multiply events."""
    unique: dict[Rule, Rule] = {}
    for rule in rules:
        unique.setdefault(replace(rule, rule_id="") if rule.rule_id.startswith(_MINIO_ID) else rule, rule)
    return tuple(unique.values())


def _parse_rule(tree: Element, number: int, taken_ids: set[str], *, as_minio: bool) -> Rule:
    if tree.name not in _FORMS:
        raise malformed_xml_error(f"{tree.name[:64]} is not a valid notification configuration")
    target = find_child_text(tree, _FORMS[tree.name]) or ""
    if minio_target := _MINIO_TARGET.fullmatch(target):
        target = WEBHOOK + minio_target[1]
    if _TARGET.fullmatch(target) is None:
        raise InvalidArgument(
            "s3.invalid_argument",
            "Unable to validate the following destination configurations",
            argument_name=target[:128],
            hint=f"use {WEBHOOK}NAME or {WEBHOOK}NAME/PATH, where NAME is a remote of this cluster",
        )
    events = tuple(child.text.strip() for child in children(tree, "Event"))
    if as_minio:
        events = tuple(event for event in events if not event.startswith("s3:ObjectAccessed:")) or events
    unknown = next((event for event in events if event not in OFFERED), None)
    if unknown is not None or not events:
        advice = ". With mc, pass --event put,delete" if minio_target else ""
        raise InvalidArgument(
            "s3.invalid_argument", f"The event is not supported: {(unknown or '')[:64]}{advice}", argument_name="Event"
        )
    filters = list(_parse_key_filters(tree))
    affixes = dict(filters)
    if len(affixes) < len(filters):
        raise InvalidArgument(
            "s3.invalid_argument", "A filter can have at most one prefix and one suffix", argument_name="FilterRule"
        )
    return Rule(
        rule_id=(find_child_text(tree, "Id") or _reserve_id(_MINIO_ID if minio_target else "rule", number, taken_ids))[
            :255
        ],
        form=tree.name,
        webhook=target.removeprefix(WEBHOOK),
        events=events,
        prefix=affixes.get("prefix", ""),
        suffix=affixes.get("suffix", ""),
    )


def _reserve_id(prefix: str, number: int, taken_ids: set[str]) -> str:
    while (rule_id := f"{prefix}-{number}") in taken_ids:
        number += 1
    taken_ids.add(rule_id)
    return rule_id


def _parse_key_filters(tree: Element) -> Iterator[tuple[str, str]]:
    """Yields each key filter as ("prefix" or "suffix", value)."""
    for filter_element in children(tree, "Filter"):
        for key_element in children(filter_element, "S3Key"):
            for filter_rule in children(key_element, "FilterRule"):
                name = (find_child_text(filter_rule, "Name") or "").lower()
                if name not in {"prefix", "suffix"}:
                    raise InvalidArgument(
                        "s3.invalid_argument", "filter rule name must be either prefix or suffix", argument_name="Name"
                    )
                yield name, find_child_text(filter_rule, "Value") or ""


def rules_document(rules: Sequence[Rule]) -> bytes:
    return document("NotificationConfiguration", *(_render_rule(rule) for rule in rules))


def _render_rule(rule: Rule) -> str:
    is_minio = rule.rule_id.startswith(_MINIO_ID) and ":" not in rule.webhook
    target = f"arn:minio:sqs::{rule.webhook}:webhook" if is_minio else WEBHOOK + rule.webhook
    content = [element("Id", rule.rule_id), element(_FORMS[rule.form], target)]
    content += [element("Event", event) for event in rule.events]
    filters = "".join(
        f"<FilterRule>{element('Name', name)}{element('Value', value)}</FilterRule>"
        for name, value in (("prefix", rule.prefix), ("suffix", rule.suffix))
        if value
    )
    if filters:
        content.append(f"<Filter><S3Key>{filters}</S3Key></Filter>")
    return f"<{rule.form}>{''.join(content)}</{rule.form}>"
