"""Which pages of other origins may use a bucket from a browser, and how they are told.

Source: AWS PutBucketCors, "Using cross-origin resource sharing"; the Fetch standard, "CORS protocol".
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from functools import lru_cache
from typing import Any

from dwd.base.errors import Corrupt, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.base.work import Work
from dwd.objects.s3protocol.xml_read import Element, children, malformed, parse_document, text_of
from dwd.objects.s3protocol.xml_write import document, element

RULES_MAX = 100
METHODS = frozenset({"GET", "PUT", "POST", "DELETE", "HEAD"})
MAX_AGE_SECONDS_MAX = 2**31 - 1
_HEADER_NAME = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")


@frozen
class CorsRule:
    """Origins and headers may have one "*" each, for any text."""

    rule_id: str = ""
    origins: tuple[str, ...]
    methods: tuple[str, ...]
    headers: tuple[str, ...] = ()
    exposed: tuple[str, ...] = ()
    max_age_seconds: int | None = None


def read_rules(data: bytes) -> Work[tuple[CorsRule, ...]]:
    """Of a CORSConfiguration. Raises InvalidArgument s3.malformed_xml, s3.invalid_request."""
    tree = yield from parse_document(data, "CORSConfiguration")
    rules = [_rule(one) for one in children(tree, "CORSRule")]
    if not 0 < len(rules) <= RULES_MAX:
        raise malformed(f"1 to {RULES_MAX} CORSRule elements are required")
    return tuple(rules)


def _rule(tree: Element) -> CorsRule:
    origins, methods = _texts(tree, "AllowedOrigin"), _texts(tree, "AllowedMethod")
    if not origins or not methods:
        raise malformed("a CORSRule requires AllowedOrigin and AllowedMethod")
    for method in methods:
        if method not in METHODS:
            raise InvalidArgument(
                "s3.invalid_request",
                f"Found unsupported HTTP method in CORS config. Unsupported method is {method[:32]}",
            )
    headers = _texts(tree, "AllowedHeader")
    for text in (*origins, *headers):
        if text.count("*") > 1:
            raise InvalidArgument("s3.invalid_request", f'"{text[:128]}" can not have more than one wildcard.')
    exposed = _texts(tree, "ExposeHeader")
    for text in exposed:
        if _HEADER_NAME.fullmatch(text) is None:
            raise InvalidArgument("s3.invalid_request", f'ExposeHeader "{text[:128]}" is not a valid header name.')
    age = text_of(tree, "MaxAgeSeconds")
    seconds = None if age is None else parse_number(age)
    if age is not None and (seconds is None or seconds > MAX_AGE_SECONDS_MAX):
        raise malformed("MaxAgeSeconds must be a number of seconds")
    return CorsRule(
        rule_id=(text_of(tree, "ID") or "")[:255],
        origins=origins,
        methods=methods,
        headers=headers,
        exposed=exposed,
        max_age_seconds=seconds,
    )


def _texts(tree: Element, name: str) -> tuple[str, ...]:
    return tuple(one.text.strip() for one in children(tree, name))


def rules_document(rules: Sequence[CorsRule]) -> bytes:
    return document("CORSConfiguration", *(_shown(rule) for rule in rules))


def _shown(rule: CorsRule) -> str:
    content = [element("ID", rule.rule_id)] if rule.rule_id else []
    content += [element("AllowedOrigin", one) for one in rule.origins]
    content += [element("AllowedMethod", one) for one in rule.methods]
    content += [element("AllowedHeader", one) for one in rule.headers]
    content += [element("ExposeHeader", one) for one in rule.exposed]
    if rule.max_age_seconds is not None:
        content.append(element("MaxAgeSeconds", rule.max_age_seconds))
    return f"<CORSRule>{''.join(content)}</CORSRule>"


def encode_rules(rules: Sequence[CorsRule]) -> bytes:
    """As a bucket keeps them."""
    return json.dumps([asdict(rule) for rule in rules], separators=(",", ":")).encode()


@lru_cache(maxsize=256)
def decode_rules(kept: bytes) -> tuple[CorsRule, ...]:
    """The inverse of `encode_rules`; none of what is empty. Raises Corrupt."""
    try:
        return tuple(_kept(one) for one in json.loads(kept or b"[]"))
    except (ValueError, TypeError, AttributeError) as error:
        raise Corrupt("s3.cors_damaged", "the bucket's CORS configuration is corrupt") from error


def _kept(fields: dict[str, Any]) -> CorsRule:
    values: dict[str, Any] = {name: tuple(one) if isinstance(one, list) else one for name, one in fields.items()}
    return CorsRule(**values)


def allowing_headers(rules: Sequence[CorsRule], method: str, headers: Mapping[str, str]) -> dict[str, str] | None:
    """What tells a browser that a page may see the answer; None where no rule allows it. `headers`: of the request."""
    origin = headers.get("origin", "")
    asked = headers.get("access-control-request-headers", "")
    wanted = [name.strip().lower() for name in asked.split(",") if name.strip()]
    for rule in rules:
        matching = next((one for one in rule.origins if _matches(one, origin)), None)
        if matching is None or method not in rule.methods:
            continue
        if not all(any(_matches(one.lower(), name) for one in rule.headers) for name in wanted):
            continue
        answer = {
            "Access-Control-Allow-Origin": "*" if matching == "*" else origin,
            "Access-Control-Allow-Methods": ", ".join(rule.methods),
            "Vary": "Origin, Access-Control-Request-Headers, Access-Control-Request-Method",
        }
        if matching != "*":
            answer["Access-Control-Allow-Credentials"] = "true"
        if wanted:
            answer["Access-Control-Allow-Headers"] = ", ".join(wanted)
        if rule.exposed:
            answer["Access-Control-Expose-Headers"] = ", ".join(rule.exposed)
        if rule.max_age_seconds is not None:
            answer["Access-Control-Max-Age"] = str(rule.max_age_seconds)
        return answer
    return None


def _matches(pattern: str, text: str) -> bool:
    before, starred, after = pattern.partition("*")
    if not starred:
        return pattern == text
    return len(text) >= len(before) + len(after) and text.startswith(before) and text.endswith(after)
