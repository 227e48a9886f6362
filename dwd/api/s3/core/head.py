"""Parses a request line and headers into S3's method, bucket, key, query and headers.

Invariants: `raw_path` and `raw_query` are exactly the bytes that the client sent, because the signature covers those
bytes. `key` is the percent-decoded path, and is never normalized: "a//b" and "a/../b" are distinct keys.
Source: AWS "Virtual hosting of buckets", RFC 9112 section 3.2 (request target forms).
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import fast_dataclass
from dwd.base.validation.rules import UTF8
from dwd.objects.s3protocol.encoding import decode

QUERY_PAIRS_MAX = 128
_UTF8_HEADER_PREFIXES = ("x-amz-", "if-")
"""Prefixes of the headers that must be valid UTF-8, because their values end up in Raft commands and XML."""


@fast_dataclass
class RequestHead:
    """A parsed request line and headers, not yet validated. `bucket` and `key` are empty if the URL names none."""

    method: str
    raw_path: str
    raw_query: str
    bucket: str
    key: str
    pairs: tuple[tuple[str, str], ...]
    """Decoded query parameters in the order sent, including repeated ones."""
    query: Mapping[str, str]
    """The query parameters by name. If a name is repeated, its first value is used."""
    headers: Mapping[str, str]
    """The headers by lowercase name. A repeated header's values are joined by commas, as signing requires."""
    sent_headers: Mapping[str, str] | None = None
    """The headers that the client sent. Set only if `headers` has gained query parameters or lost empty ones."""
    sent_key: str = ""
    """The key as the client wrote it, if MinIO compatibility has rewritten `key`. Otherwise empty."""


def parse_head(method: str, target: str, headers: Mapping[str, str], domains: tuple[str, ...] = ()) -> RequestHead:
    """Parses the request target into bucket, key and query. Raises InvalidArgument s3.invalid_uri."""
    raw_path, raw_query = split_target(target)
    path = decode(raw_path) if "%" in raw_path or not raw_path.isascii() else raw_path
    pairs = parse_query(raw_query) if raw_query else ()
    bucket = bucket_of_host(headers.get("host", ""), domains) if domains else ""
    if bucket:
        key = path[1:]
    else:
        bucket, _, key = path[1:].partition("/")
    query: dict[str, str] = {}
    for name, value in pairs:
        query.setdefault(name, value)
    return RequestHead(
        method=method,
        raw_path=raw_path,
        raw_query=raw_query,
        bucket=bucket,
        key=key,
        pairs=pairs,
        query=query,
        headers=headers,
    )


def parse_website_head(method: str, target: str, headers: Mapping[str, str], domain: str) -> RequestHead | None:
    """Parses a website request, or returns None for other hosts. Query parameters and credentials are ignored."""
    if not domain or not bucket_of_host(headers.get("host", ""), (domain,)):
        return None
    path, query = split_target(target)
    filtered = {
        name: value for name, value in headers.items() if name != "authorization" and not name.startswith("x-amz-")
    }
    return replace(parse_head(method, path, filtered, (domain,)), raw_query=query)


def check_headers(headers: Mapping[str, str]) -> None:
    """Raises InvalidArgument s3.invalid_argument if an x-amz-* or If-* value is not UTF-8. Others are unchecked."""
    if "".join(headers.values()).isascii():
        return
    for name, value in headers.items():
        if not value.isascii() and name.startswith(_UTF8_HEADER_PREFIXES) and not UTF8.holds(value):
            raise InvalidArgument(
                "s3.invalid_argument", "The value of a header is not UTF-8", argument_name=name[:64], rule=UTF8.name
            )


def split_target(target: str) -> tuple[str, str]:
    """Returns the raw path and query of an origin-form or absolute-form request target."""
    if not target.startswith("/"):
        scheme, separator, rest = target.partition("://")
        if not separator or scheme.lower() not in {"http", "https"}:
            raise InvalidArgument("s3.invalid_uri", "Couldn't parse the specified URI.")
        slash, question_mark = rest.find("/"), rest.find("?")
        if slash < 0 or 0 <= question_mark < slash:
            slash = question_mark
        target = rest[slash:] if slash >= 0 else "/"
        if not target.startswith("/"):
            target = "/" + target
    path, _, query = target.partition("?")
    return path, query.partition("#")[0]


def parse_query(raw: str) -> tuple[tuple[str, str], ...]:
    """Returns decoded (name, value) pairs; a "+" means a space, as in HTML forms."""
    pairs: list[tuple[str, str]] = []
    for item in raw.split("&"):
        if not item:
            continue
        if len(pairs) == QUERY_PAIRS_MAX:
            raise InvalidArgument("s3.invalid_uri", f"More than {QUERY_PAIRS_MAX} query parameters.")
        name, _, value = item.partition("=")
        pairs.append((_decode_query(name), _decode_query(value)))
    return tuple(pairs)


def bucket_of_host(host: str, domains: Iterable[str]) -> str:
    """Returns the bucket of a virtual-hosted request under one of `domains`, or "" for a path-style request."""
    name = host.rpartition(":")[0] if ":" in host and not host.endswith("]") else host
    name = name.lower()
    for domain in domains:
        if name.endswith("." + domain):
            return name[: -len(domain) - 1]
    return ""


def _decode_query(text: str) -> str:
    if "+" in text:
        text = text.replace("+", " ")
    return decode(text) if "%" in text or not text.isascii() else text
