"""Translates MinIO's lifecycle rules one by one, so that an unsupported rule does not block the others.

The XML is handled as plain text. That is safe because MinIO writes these documents itself, without namespace prefixes,
attributes or comments.

Invariant: a translated rule never deletes what MinIO would keep, and never deletes anything sooner than MinIO would.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field

_IDLE = re.compile(r"<ExpiredObjectAllVersions>false</\w+>|<(?:NoncurrentDays|NewerNoncurrentVersions)>0</\w+>")
_EXTENSION = re.compile(r"<(ExpiredObjectAllVersions|DelMarkerExpiration|AllVersionsExpiration)>.*?</\1>", re.DOTALL)
_TRANSITION = re.compile(r"<(\w*Transition)>.*?<StorageClass>([^<]*)<.*?</\1>", re.DOTALL)
_EMPTY = re.compile(r"<(Prefix|Filter|\w*Expiration)(?:/>|>(?:<Prefix></Prefix>)?</\1>)")
_ACTION = re.compile(r"<(\w*Expiration|\w*Transition|AbortIncompleteMultipartUpload)>")


@dataclass(slots=True)
class LifecycleTranslation:
    """The translated lifecycle rules. `document` is empty if no rule remains."""

    document: str = ""
    notes: list[str] = field(default_factory=list)
    omissions: list[str] = field(default_factory=list)


def translate_lifecycle(
    document: str, classes: Collection[str], find_problem: Callable[[str], str]
) -> LifecycleTranslation:
    """Translates a MinIO lifecycle document into rules that dwd accepts.

    `classes` names the storage classes that exist in dwd. `find_problem` returns why dwd would reject a document, or an
    empty string.
    """
    result, rules = LifecycleTranslation(), list[tuple[str, str]]()
    if document.strip() and not document.rstrip().endswith("</LifecycleConfiguration>"):
        return LifecycleTranslation(omissions=["its lifecycle rules, which cannot be read"])
    for number, given in enumerate(re.findall(r"<Rule>(.*?)</Rule>", document, re.DOTALL), start=1):
        label = f"lifecycle rule {_find_element_content(given, 'ID') or number}"
        if _ACTION.search(rule := _rewrite_rule(given, label, classes, result)):
            rules.append((label, rule))
    accepted = [rule for _, rule in rules]
    if accepted and find_problem(_join_rules(accepted)):
        accepted = []
        for label, rule in rules:
            if problem := find_problem(_join_rules([*accepted, rule])):
                result.omissions.append(f"{label}, which dwd cannot express: {problem}")
            else:
                accepted.append(rule)
    result.document = _join_rules(accepted) if accepted else ""
    return result


def _rewrite_rule(rule: str, label: str, classes: Collection[str], result: LifecycleTranslation) -> str:
    rule = rule.replace("MaxNoncurrentVersions>", "NewerNoncurrentVersions>")
    for name in ("Expiration", "NoncurrentVersionExpiration"):
        content = _find_element_content(rule, name)
        wanted = _IDLE.sub("", content)
        if "<Days>" in wanted or "<Date>" in wanted:
            wanted = wanted.replace("<ExpiredObjectDeleteMarker>false</ExpiredObjectDeleteMarker>", "")
        if "<NewerNoncurrentVersions>" in wanted and "<NoncurrentDays>" not in wanted:
            wanted += "<NoncurrentDays>1</NoncurrentDays>"
            result.notes.append(f"{label} deletes surplus versions after a day, not at once")
        rule = rule.replace(f"<{name}>{content}</", f"<{name}>{wanted}</")
    result.omissions += [f"{name} in {label}" for name in _EXTENSION.findall(rule)]
    for transition in _TRANSITION.finditer(rule):
        if transition[2] not in classes:
            result.omissions.append(f"the transition in {label}, because there is no storage class {transition[2]}")
            rule = rule.replace(transition[0], "")
    rule = _EMPTY.sub("", _EXTENSION.sub("", rule))
    if "<Filter>" in rule:
        return rule
    prefix = f"<Prefix>{_find_element_content(rule, 'Prefix')}</Prefix>"
    return f"{rule.replace(prefix, '')}<Filter>{prefix}</Filter>"


def _find_element_content(text: str, name: str) -> str:
    element = re.search(rf"<{name}>(.*?)</{name}>", text, re.DOTALL)
    return element[1] if element else ""


def _join_rules(rules: Iterable[str]) -> str:
    content = "".join(f"<Rule>{rule}</Rule>" for rule in rules)
    return f"<LifecycleConfiguration>{content}</LifecycleConfiguration>"
