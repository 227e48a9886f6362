"""Lists the optional S3 features, and chooses the conditional headers that a server supports."""

import re
from enum import StrEnum

from dwd.objects.s3client.core.answers import quote_etag
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.values import Precondition


class Feature(StrEnum):
    """An optional S3 feature. The values are stored, and shown by `dwctl remote list`."""

    IF_NONE_MATCH = "if-none-match"
    IF_MATCH = "if-match"
    IF_MATCH_UNQUOTED = "if-match-unquoted"
    TAGS = "tags"
    CONTENT_MD5 = "content-md5"
    """The server refuses an upload that does not match its Content-MD5."""
    OBJECT_LOCK = "object-lock"
    SSE_S3 = "sse-s3"
    """The server encrypts an upload only on request. A request would override a bucket's default, such as SSE-KMS."""
    ENCRYPTED = "encrypted"
    """The server encrypts every upload without a request."""
    KMS_CHECKSUM = "kms-checksum"
    """The server encrypts with SSE-KMS, so its ETags are no digests. It returns the CRC32 of an upload that has one."""


Features = frozenset[Feature]
ASSUMED: Features = frozenset(Feature) - {Feature.CONTENT_MD5, Feature.SSE_S3, Feature.ENCRYPTED, Feature.KMS_CHECKSUM}
"""The features assumed for a server that was not probed. Each counts as supported until the server rejects it."""
PROBE_NAME = ".dwd-probe-"
EXTENSION = re.compile(r"\.[0-9A-Za-z+-]{1,24}\Z")
_PROBE_KEY = re.compile(rf"(?:^|/){re.escape(PROBE_NAME)}[0-9a-f]{{16}}(?:\Z|{EXTENSION.pattern})")


def is_probe(key: str) -> bool:
    """Returns whether the key names a test object from feature detection, and so is not user data."""
    return PROBE_NAME in key and _PROBE_KEY.search(key) is not None


def choose_condition_feature(precondition: Precondition, features: Features) -> Feature | None:
    """Returns the feature with which the server can check the precondition, or None if it supports none."""
    candidates = (Feature.IF_MATCH, Feature.IF_MATCH_UNQUOTED) if precondition.if_match else (Feature.IF_NONE_MATCH,)
    return next((feature for feature in candidates if feature in features), None)


def conditional_headers(precondition: Precondition, feature: Feature = Feature.IF_MATCH) -> dict[str, str]:
    """Returns the headers of a conditional write."""
    headers, bare = {}, feature is Feature.IF_MATCH_UNQUOTED
    for name, etags in (("if-match", precondition.if_match), ("if-none-match", precondition.if_none_match)):
        if etags:
            headers[name] = ", ".join(etag if bare or etag == "*" else quote_etag(etag) for etag in etags)
    return headers


def is_precondition_met(precondition: Precondition, found: RemoteObject | None) -> bool:
    """Returns whether the precondition holds for the existing object, which is None if absent."""
    names = set() if found is None else {"*", found.etag}
    if precondition.if_match and names.isdisjoint(precondition.if_match):
        return False
    return names.isdisjoint(precondition.if_none_match or ())
