"""What a request says of itself, as the condition keys of policies ask for it.

Source: AWS IAM "Global condition context keys"; Amazon S3 "Condition keys".
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field
from datetime import UTC, datetime
from types import MappingProxyType
from urllib.parse import parse_qsl, unquote_plus

from dwd.base.frozen import fast_dataclass
from dwd.base.units import DAY_MS
from dwd.objects.access.context import Context
from dwd.objects.access.principals import ROLE, Principal, user_arn
from dwd.objects.access.values import read_date


@fast_dataclass
class RequestFacts:
    """`headers` is keyed by lower-case name. Other APIs translate their headers to the S3 names."""

    address: str = ""
    """Of the client, without its port."""
    tls_version: str = ""
    """1.3; empty for plain HTTP."""
    proxy_tls: bool = False
    """A trusted proxy says that the client has used TLS."""
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    query: Mapping[str, str] = field(default_factory=dict, repr=False)
    unix_ms: int = 0
    """When it came."""
    auth_type: str = ""
    """REST-HEADER, REST-QUERY-STRING or POST; empty for an anonymous one."""
    signature_version: str = ""
    """AWS4-HMAC-SHA256 or AWS."""
    signed_at: str = ""
    """ISO 8601, where the signature says."""


NO_FACTS = RequestFacts()
"""Of requests that come from the cluster itself."""

Said = Mapping[str, tuple[str, ...]]
"""Condition keys in lower case and their values: what is known of a request beside its head."""
NOTHING_SAID: Said = MappingProxyType({})


def context_of(facts: RequestFacts, principal: Principal, owner: str, said: Said = NOTHING_SAID) -> Context:
    """`owner`: of the bucket. What is `said` goes before what the head of the request has."""

    def find(key: str) -> tuple[str, ...]:
        if key in said:
            return said[key]
        if key in _OF_OWNER:
            return _one(owner)
        reader = _OF_PRINCIPAL.get(key)
        return _of_request(facts, key) if reader is None else _one(reader(principal))

    return Context(find)


def request_tag_keys(tags: Mapping[str, str]) -> dict[str, tuple[str, ...]]:
    """Tags that a request gives an object, for `context_of`."""
    return {"s3:requestobjecttagkeys": tuple(tags), **_by_tag("s3:requestobjecttag/", tags)}


def existing_tag_keys(tags: Mapping[str, str]) -> dict[str, tuple[str, ...]]:
    """Tags that an object has, for `context_of`."""
    return _by_tag("s3:existingobjecttag/", tags)


def retention_keys(mode: str, until_unix_ms: int, unix_ms: int) -> Said:
    """What a request for retention says in its body, for `context_of`."""
    until = datetime.fromtimestamp(until_unix_ms / 1_000, UTC).isoformat()
    return {
        "s3:object-lock-mode": (mode,),
        "s3:object-lock-retain-until-date": (until,),
        "s3:object-lock-remaining-retention-days": (str((until_unix_ms - unix_ms) // DAY_MS),),
    }


def legal_hold_keys(*, hold: bool) -> Said:
    """The same of a legal hold."""
    return {"s3:object-lock-legal-hold": ("ON" if hold else "OFF",)}


def _by_tag(prefix: str, tags: Mapping[str, str]) -> dict[str, tuple[str, ...]]:
    """Names of keys have no case: two tags that differ in nothing else are two values of one key."""
    found: dict[str, tuple[str, ...]] = {}
    for name, value in tags.items():
        key = prefix + name.lower()
        found[key] = (*found.get(key, ()), value)
    return found


def _of_request(facts: RequestFacts, key: str) -> tuple[str, ...]:
    reader = _OF_REQUEST.get(key)
    if reader is not None:
        return _one(reader(facts))
    name = key.partition(":")[2]
    if name.startswith("requestobjecttag"):
        tags = facts.headers.get("x-amz-tagging", "")
        return request_tag_keys(dict(parse_qsl(tags, keep_blank_values=True))).get(key, ())
    if name in _PARAMETERS:
        return (facts.query[name],) if name in facts.query else ()
    header = f"x-amz-{name}" if name.startswith("object-lock-") else name
    told = key.startswith("s3:") and header.startswith(_HEADERS) and header in facts.headers
    return (facts.headers[header],) if told else ()


def remaining_days(until: str, unix_ms: int) -> str:
    """The value of s3:object-lock-remaining-retention-days for a date that a request names; empty for none."""
    seconds = read_date(until) if until else None
    return "" if seconds is None else str((int(seconds * 1_000) - unix_ms) // DAY_MS)


def _age(signed_at: str, unix_ms: int) -> str:
    seconds = read_date(signed_at) if signed_at else None
    return "" if seconds is None else str(unix_ms - int(seconds * 1_000))


def _copy_source(header: str) -> str:
    """Leaves out what follows the version. The copy ignores that, so it must not help to match a pattern."""
    path, mark, version = header.partition("?versionId=")
    return unquote_plus(path + mark + version.partition("&")[0]).removeprefix("/")


def _type_of(principal: Principal) -> str:
    if principal.user:
        return "AssumedRole" if principal.user.startswith(ROLE) else "User"
    return "Service" if principal.service else "Anonymous"


def _one(value: str) -> tuple[str, ...]:
    return (value,) if value else ()


_OF_OWNER = frozenset({"aws:resourceaccount", "s3:resourceaccount"})
_PARAMETERS = frozenset({"delimiter", "max-keys", "prefix"})
_HEADERS = ("x-amz-", "if-match", "if-none-match")
"""No others are looked at: who sends a header `SourceVpc` is not in one by that."""
_OF_PRINCIPAL: dict[str, Callable[[Principal], str]] = {
    "aws:principalaccount": lambda one: one.user,
    "aws:principalarn": lambda one: user_arn(one.user) if one.user else "",
    "aws:principalisawsservice": lambda one: "true" if one.service else "false",
    "aws:principalservicename": lambda one: one.service,
    "aws:principaltype": _type_of,
    "aws:userid": lambda one: one.user,
    "aws:username": lambda one: "" if one.user.startswith(ROLE) else one.user,
}
_OF_REQUEST: dict[str, Callable[[RequestFacts], str]] = {
    "aws:currenttime": lambda one: datetime.fromtimestamp(one.unix_ms / 1_000, UTC).isoformat(),
    "aws:epochtime": lambda one: str(one.unix_ms // 1_000),
    "aws:referer": lambda one: one.headers.get("referer", ""),
    "aws:securetransport": lambda one: "true" if one.tls_version or one.proxy_tls else "false",
    "aws:sourceip": lambda one: one.address,
    "aws:useragent": lambda one: one.headers.get("user-agent", ""),
    "s3:authtype": lambda one: one.auth_type,
    "s3:object-lock-remaining-retention-days": lambda one: remaining_days(
        one.headers.get("x-amz-object-lock-retain-until-date", ""), one.unix_ms
    ),
    "s3:signatureage": lambda one: _age(one.signed_at, one.unix_ms),
    "s3:signatureversion": lambda one: one.signature_version,
    "s3:tlsversion": lambda one: one.tls_version,
    "s3:x-amz-copy-source": lambda one: _copy_source(one.headers.get("x-amz-copy-source", "")),
}
"""Other keys of S3 are headers or parameters of their own name; what no request here can have is absent."""
