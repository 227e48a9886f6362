"""Computes the values of policy condition keys from a request.

Source: AWS IAM "Global condition context keys"; Amazon S3 "Condition keys".
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import field
from datetime import UTC, datetime
from types import MappingProxyType
from urllib.parse import parse_qsl, unquote_plus

from dwd.base.frozen import fast_dataclass
from dwd.base.units import DAY_MS
from dwd.objects.access.actions import Action
from dwd.objects.access.context import UNVERIFIED_ADDRESS, Context
from dwd.objects.access.keys import CLAIMS, LDAP_USERNAME
from dwd.objects.access.principals import ROLE, Principal, user_arn
from dwd.objects.access.values import read_date


@fast_dataclass
class RequestFacts:
    """The request attributes that policies can test. `headers` uses lowercase S3 names, whichever API was called."""

    address: str = ""
    """The client's IP address, without the port."""
    is_address_unverified: bool = False
    """Whether the request came through a proxy that is not trusted, so that `address` is not the client's."""
    tls_version: str = ""
    """The TLS version, such as 1.3. It is empty for plain HTTP."""
    proxy_tls: bool = False
    """Whether a trusted proxy reports that the client used TLS."""
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    query: Mapping[str, str] = field(default_factory=dict, repr=False)
    unix_ms: int = 0
    """When the request arrived."""
    auth_type: str = ""
    """REST-HEADER, REST-QUERY-STRING or POST; empty for an anonymous request."""
    signature_version: str = ""
    """AWS4-HMAC-SHA256 or AWS."""
    signed_at: str = ""
    """The signing time in ISO 8601 format, if the signature includes one."""
    region: str = ""
    """This node's S3 region. The signature's region is ignored, because the client chooses it."""
    location: str = ""
    """The location constraint of a new bucket."""
    bucket_tags: Mapping[str, str] | None = None
    """The tags of a new bucket."""


NO_FACTS = RequestFacts()
"""The empty request attributes that the cluster's internal requests use."""

Said = Mapping[str, tuple[str, ...]]
"""Condition key values that an operation supplies itself, such as those from a request body. Keys are lowercase."""
NOTHING_SAID: Said = MappingProxyType({})
NOT_CREATING: Said = MappingProxyType({"s3:objectcreationoperation": ("false",)})
"""Marks a request as not creating an object yet, because it only starts a multipart upload or adds a part."""


@fast_dataclass
class KeyInputs:
    """The inputs from which condition keys are computed."""

    facts: RequestFacts
    principal: Principal
    owner: str
    session: Said
    tags: Mapping[str, str] | None
    action: Action | None


Source = Callable[[KeyInputs, str], str | tuple[str, ...]]
"""A function that computes the value or values of a condition key. The result is empty if the request lacks the key."""


def build_condition_context(
    facts: RequestFacts,
    principal: Principal,
    owner: str,
    said: Said = NOTHING_SAID,
    *,
    session: Said = NOTHING_SAID,
    tags: Mapping[str, str] | None = None,
    action: Action | None = None,
    principal_keys: tuple[tuple[str, tuple[str, ...]], ...] = (),
) -> Context:
    """Returns a context that computes a request's condition keys on demand.

    `principal_keys` and `said` have explicit values, which override computed ones. `owner` is the bucket's owner, and
    `tags` are the existing object's tags.
    """

    def find(key: str) -> tuple[str, ...]:
        for name, values in principal_keys:
            if name == key:
                return values
        if key in said:
            return said[key]
        if (source := _find_source(key)) is None:
            return ()
        inputs = KeyInputs(facts=facts, principal=principal, owner=owner, session=session, tags=tags, action=action)
        value = source(inputs, key)
        return (value,) if value and isinstance(value, str) else tuple(value)

    return Context(find)


def list_absent_keys(keys: Iterable[str]) -> list[str]:
    """Returns the given lowercase condition keys that no request to dwd ever has, such as VPC keys."""
    return sorted({key for key in keys if _find_source(key) is None and not key.startswith("aws:principaltag/")})


def _find_source(key: str) -> Source | None:
    if key.startswith("jwt:"):  # a session also has claims that only dwd asks for
        return _read_session
    return SOURCES.get(key) or SOURCES.get(key.partition("/")[0] + "/")


def request_tag_keys(tags: Mapping[str, str]) -> dict[str, tuple[str, ...]]:
    """Returns the condition keys for the tags that a request sets."""
    return {"s3:requestobjecttagkeys": tuple(tags), **_build_tag_keys("s3:requestobjecttag/", tags)}


def existing_tag_keys(tags: Mapping[str, str]) -> dict[str, tuple[str, ...]]:
    """Returns the condition keys for an object's existing tags."""
    return _build_tag_keys("s3:existingobjecttag/", tags)


def principal_tag_keys(tags: Mapping[str, str]) -> dict[str, tuple[str, ...]]:
    """Returns the condition keys for the tags of the calling user or role."""
    return _build_tag_keys("aws:principaltag/", tags)


def retention_keys(mode: str, until_unix_ms: int, unix_ms: int) -> Said:
    """Returns the condition keys for the retention in a request's body."""
    until = datetime.fromtimestamp(until_unix_ms / 1_000, UTC).isoformat()
    return {
        "s3:object-lock-mode": (mode,),
        "s3:object-lock-retain-until-date": (until,),
        "s3:object-lock-remaining-retention-days": (str((until_unix_ms - unix_ms) // DAY_MS),),
    }


def legal_hold_keys(*, hold: bool) -> Said:
    """Returns the condition key for the legal hold in a request's body."""
    return {"s3:object-lock-legal-hold": ("ON" if hold else "OFF",)}


def _build_tag_keys(prefix: str, tags: Mapping[str, str]) -> dict[str, tuple[str, ...]]:
    """Converts tags to condition keys. Tags whose names differ only in case become values of the same key."""
    values_by_key: dict[str, tuple[str, ...]] = {}
    for name, value in tags.items():
        key = prefix + name.lower()
        values_by_key[key] = (*values_by_key.get(key, ()), value)
    return values_by_key


def _read_header(inputs: KeyInputs, key: str) -> tuple[str, ...]:
    name = key.removeprefix("s3:")
    value = inputs.facts.headers.get(f"x-amz-{name}" if name.startswith("object-lock-") else name)
    return () if value is None else (value,)


def _read_query_parameter(inputs: KeyInputs, key: str) -> tuple[str, ...]:
    value = inputs.facts.query.get(key.removeprefix("s3:"))
    return () if value is None else (value,)


def _read_request_tags(inputs: KeyInputs, key: str) -> tuple[str, ...]:
    tags = parse_qsl(inputs.facts.headers.get("x-amz-tagging", ""), keep_blank_values=True)
    return request_tag_keys(dict(tags)).get(key, ())


def _read_session(inputs: KeyInputs, key: str) -> tuple[str, ...]:
    return inputs.session.get(key, ())


def remaining_days(until: str, unix_ms: int) -> str:
    """Returns the days from `unix_ms` to the date `until`, or an empty string if the date is missing or invalid.

    This is the value of the condition key s3:object-lock-remaining-retention-days.
    """
    seconds = read_date(until) if until else None
    return "" if seconds is None else str((int(seconds * 1_000) - unix_ms) // DAY_MS)


def _compute_signature_age_ms(signed_at: str, unix_ms: int) -> str:
    seconds = read_date(signed_at) if signed_at else None
    return "" if seconds is None else str(unix_ms - int(seconds * 1_000))


def _parse_copy_source(header: str) -> str:
    """Decodes the x-amz-copy-source header, and drops any parameters after the version ID.

    The copy operation ignores those parameters, so policies must ignore them too.
    """
    path, mark, version = header.partition("?versionId=")
    return unquote_plus(path + mark + version.partition("&")[0]).removeprefix("/")


def _classify_principal(principal: Principal) -> str:
    if principal.user:
        return "AssumedRole" if principal.user.startswith(ROLE) else "User"
    return "Service" if principal.service else "Anonymous"


SOURCES: Mapping[str, Source] = {
    # The caller. `dwd.objects.access.caller_names` has the other forms of its names.
    "aws:principalaccount": lambda inputs, _: inputs.principal.user,
    "aws:principalarn": lambda inputs, _: inputs.principal.user and user_arn(inputs.principal.user),
    "aws:principalisawsservice": lambda inputs, _: "true" if inputs.principal.service else "false",
    "aws:principaltype": lambda inputs, _: _classify_principal(inputs.principal),
    "aws:userid": lambda inputs, key: inputs.session.get(key) or inputs.principal.user,
    "aws:username": lambda inputs, _: "" if inputs.principal.user.startswith(ROLE) else inputs.principal.user,
    "aws:viaawsservice": lambda _inputs, _: "false",
    LDAP_USERNAME: lambda _inputs, _: "",  # a person has it in `Rights.principal_keys`
    # Its session.
    "aws:federatedprovider": _read_session,
    "aws:multifactorauthpresent": lambda inputs, _: "false" if inputs.session else "",
    "aws:tokenissuetime": _read_session,
    **{f"jwt:{claim}": _read_session for claim in sorted(CLAIMS)},
    # The node, the connection and the signature.
    "aws:currenttime": lambda inputs, _: datetime.fromtimestamp(inputs.facts.unix_ms / 1_000, UTC).isoformat(),
    "aws:epochtime": lambda inputs, _: str(inputs.facts.unix_ms // 1_000),
    "aws:requestedregion": lambda inputs, _: inputs.facts.region,
    "aws:securetransport": lambda inputs, _: "true" if inputs.facts.tls_version or inputs.facts.proxy_tls else "false",
    "aws:sourceip": lambda inputs, _: (
        UNVERIFIED_ADDRESS if inputs.facts.is_address_unverified else inputs.facts.address
    ),
    "s3:authtype": lambda inputs, _: inputs.facts.auth_type,
    "s3:signatureage": lambda inputs, _: _compute_signature_age_ms(inputs.facts.signed_at, inputs.facts.unix_ms),
    "s3:signatureversion": lambda inputs, _: inputs.facts.signature_version,
    "s3:tlsversion": lambda inputs, _: inputs.facts.tls_version,
    # The bucket, the object and the operation.
    "aws:requesttag/": lambda inputs, key: _build_tag_keys("aws:requesttag/", inputs.facts.bucket_tags or {}).get(
        key, ()
    ),
    "aws:resourceaccount": lambda inputs, _: inputs.owner,
    "aws:tagkeys": lambda inputs, _: tuple(inputs.facts.bucket_tags or ()),
    "s3:existingobjecttag/": lambda inputs, key: existing_tag_keys(inputs.tags or {}).get(key, ()),
    "s3:locationconstraint": lambda inputs, _: inputs.facts.location,
    "s3:objectcreationoperation": lambda inputs, _: "true" if inputs.action is Action.PUT_OBJECT else "",
    "s3:resourceaccount": lambda inputs, _: inputs.owner,
    "s3:versionid": lambda _inputs, _: "",  # an operation on a version passes it in `said`
    # Parameters and headers.
    "aws:referer": lambda inputs, _: inputs.facts.headers.get("referer", ""),
    "aws:useragent": lambda inputs, _: inputs.facts.headers.get("user-agent", ""),
    "s3:delimiter": _read_query_parameter,
    "s3:max-keys": _read_query_parameter,
    "s3:prefix": _read_query_parameter,
    "s3:object-lock-remaining-retention-days": lambda inputs, _: remaining_days(
        inputs.facts.headers.get("x-amz-object-lock-retain-until-date", ""), inputs.facts.unix_ms
    ),
    "s3:requestobjecttag/": _read_request_tags,
    "s3:requestobjecttagkeys": _read_request_tags,
    "s3:x-amz-copy-source": lambda inputs, _: _parse_copy_source(inputs.facts.headers.get("x-amz-copy-source", "")),
    "s3:if-match": _read_header,
    "s3:if-none-match": _read_header,
    "s3:object-lock-legal-hold": _read_header,
    "s3:object-lock-mode": _read_header,
    "s3:object-lock-retain-until-date": _read_header,
    "s3:x-amz-acl": _read_header,
    "s3:x-amz-content-sha256": _read_header,
    "s3:x-amz-grant-full-control": _read_header,
    "s3:x-amz-grant-read": _read_header,
    "s3:x-amz-grant-read-acp": _read_header,
    "s3:x-amz-grant-write": _read_header,
    "s3:x-amz-grant-write-acp": _read_header,
    "s3:x-amz-metadata-directive": _read_header,
    "s3:x-amz-server-side-encryption": _read_header,
    "s3:x-amz-server-side-encryption-aws-kms-key-id": _read_header,
    "s3:x-amz-server-side-encryption-customer-algorithm": _read_header,
    "s3:x-amz-storage-class": _read_header,
    "s3:x-amz-website-redirect-location": _read_header,
}
"""Maps each supported condition key to the function that computes its value.

A key that ends in a slash is a prefix for tag names.
"""
