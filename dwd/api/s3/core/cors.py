"""Parses a bucket's CORS rules and builds the response headers from them.

Source: AWS PutBucketCors, "Using cross-origin resource sharing"; the Fetch standard, "CORS protocol".
"""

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
from dwd.objects.s3protocol.xml_read import Element, children, find_child_text, malformed_xml_error, parse_document
from dwd.objects.s3protocol.xml_write import document, element

RULES_MAX = 100
METHODS = frozenset({"GET", "PUT", "POST", "DELETE", "HEAD"})
MAX_AGE_SECONDS_MAX = 2**31 - 1
_HEADER_NAME = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")


@frozen
class CorsRule:
    """A CORS rule. Each origin and header may contain one "*" wildcard."""

    rule_id: str = ""
    origins: tuple[str, ...]
    methods: tuple[str, ...]
    headers: tuple[str, ...] = ()
    exposed: tuple[str, ...] = ()
    max_age_seconds: int | None = None


def read_rules(data: bytes) -> Work[tuple[CorsRule, ...]]:
    """Parses a CORSConfiguration. Raises InvalidArgument s3.malformed_xml, s3.invalid_request."""
    tree = yield from parse_document(data, "CORSConfiguration")
    rules = [_parse_rule(child) for child in children(tree, "CORSRule")]
    if not 0 < len(rules) <= RULES_MAX:
        raise malformed_xml_error(f"1 to {RULES_MAX} CORSRule elements are required")
    return tuple(rules)


def _parse_rule(tree: Element) -> CorsRule:
    origins, methods = _read_texts(tree, "AllowedOrigin"), _read_texts(tree, "AllowedMethod")
    if not origins or not methods:
        raise malformed_xml_error("a CORSRule requires AllowedOrigin and AllowedMethod")
    for method in methods:
        if method not in METHODS:
            raise InvalidArgument(
                "s3.invalid_request",
                f"Found unsupported HTTP method in CORS config. Unsupported method is {method[:32]}",
            )
    headers = _read_texts(tree, "AllowedHeader")
    for text in (*origins, *headers):
        if text.count("*") > 1:
            raise InvalidArgument("s3.invalid_request", f'"{text[:128]}" can not have more than one wildcard.')
    exposed = _read_texts(tree, "ExposeHeader")
    for text in exposed:
        if _HEADER_NAME.fullmatch(text) is None:
            raise InvalidArgument("s3.invalid_request", f'ExposeHeader "{text[:128]}" is not a valid header name.')
    age = find_child_text(tree, "MaxAgeSeconds")
    seconds = None if age is None else parse_number(age)
    if age is not None and (seconds is None or seconds > MAX_AGE_SECONDS_MAX):
        raise malformed_xml_error("MaxAgeSeconds must be a number of seconds")
    return CorsRule(
        rule_id=(find_child_text(tree, "ID") or "")[:255],
        origins=origins,
        methods=methods,
        headers=headers,
        exposed=exposed,
        max_age_seconds=seconds,
    )


def _read_texts(tree: Element, name: str) -> tuple[str, ...]:
    return tuple(child.text.strip() for child in children(tree, name))


def rules_document(rules: Sequence[CorsRule]) -> bytes:
    return document("CORSConfiguration", *(_render_rule(rule) for rule in rules))


def _render_rule(rule: CorsRule) -> str:
    content = [element("ID", rule.rule_id)] if rule.rule_id else []
    content += [element("AllowedOrigin", origin) for origin in rule.origins]
    content += [element("AllowedMethod", method) for method in rule.methods]
    content += [element("AllowedHeader", header) for header in rule.headers]
    content += [element("ExposeHeader", header) for header in rule.exposed]
    if rule.max_age_seconds is not None:
        content.append(element("MaxAgeSeconds", rule.max_age_seconds))
    return f"<CORSRule>{''.join(content)}</CORSRule>"


def encode_rules(rules: Sequence[CorsRule]) -> bytes:
    """Encodes the rules for storage."""
    return json.dumps([asdict(rule) for rule in rules], separators=(",", ":")).encode()


@lru_cache(maxsize=256)
def decode_rules(kept: bytes) -> tuple[CorsRule, ...]:
    """Decodes stored rules. Empty input means no rules. Raises Corrupt."""
    try:
        return tuple(_decode_rule(fields) for fields in json.loads(kept or b"[]"))
    except (ValueError, TypeError, AttributeError) as error:
        raise Corrupt("s3.cors_damaged", "the bucket's CORS configuration is corrupt") from error


def _decode_rule(fields: dict[str, Any]) -> CorsRule:
    values: dict[str, Any] = {
        name: tuple(value) if isinstance(value, list) else value for name, value in fields.items()
    }
    return CorsRule(**values)


def build_cors_headers(rules: Sequence[CorsRule], method: str, headers: Mapping[str, str]) -> dict[str, str] | None:
    """Returns the CORS response headers for a request with `headers`, or None if no rule allows it."""
    origin = headers.get("origin", "")
    header_list = headers.get("access-control-request-headers", "")
    requested = [name.strip().lower() for name in header_list.split(",") if name.strip()]
    for rule in rules:
        matching = next((pattern for pattern in rule.origins if _matches(pattern, origin)), None)
        if matching is None or method not in rule.methods:
            continue
        if not all(any(_matches(pattern.lower(), name) for pattern in rule.headers) for name in requested):
            continue
        response = {
            "Access-Control-Allow-Origin": "*" if matching == "*" else origin,
            "Access-Control-Allow-Methods": ", ".join(rule.methods),
            "Vary": "Origin, Access-Control-Request-Headers, Access-Control-Request-Method",
        }
        if matching != "*":
            response["Access-Control-Allow-Credentials"] = "true"
        if requested:
            response["Access-Control-Allow-Headers"] = ", ".join(requested)
        if rule.exposed:
            response["Access-Control-Expose-Headers"] = ", ".join(rule.exposed)
        if rule.max_age_seconds is not None:
            response["Access-Control-Max-Age"] = str(rule.max_age_seconds)
        return response
    return None


def _matches(pattern: str, text: str) -> bool:
    before, starred, after = pattern.partition("*")
    if not starred:
        return pattern == text
    return len(text) >= len(before) + len(after) and text.startswith(before) and text.endswith(after)
