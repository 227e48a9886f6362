"""Reduces the equivalent spellings of an S3 document to one: its encoding, its root and its typed values.

Source: XML 1.0, appendix F (detecting encodings); XML Schema part 2 (white space, booleans, integers).
"""

from __future__ import annotations

import codecs
import re

_WIDE_STARTS = (
    ((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE), "utf-32"),
    ((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE), "utf-16"),
    *((("<".encode(name),), name) for name in ("utf-32-le", "utf-32-be", "utf-16-le", "utf-16-be")),
)
_DECLARED = re.compile(
    rb"""<\?xml\s[^>]{0,128}encoding\s{0,16}=\s{0,16}["']"""
    rb"""(iso[-_]?8859[-_]\d\d?|latin-?1|(?:windows-|cp)125\d|koi8-[ru]|shift_jis|euc-(?:jp|kr)|gb(?:k|2312|18030)|big5)""",
    re.IGNORECASE,
)
"""Only character sets are named here: some of Python's other codecs take quadratic time."""

ROOT_ALIASES = {
    "BucketLifecycleConfiguration": "LifecycleConfiguration",
    "CompletedMultipartUpload": "CompleteMultipartUpload",
    "ObjectLockLegalHold": "LegalHold",
    "ObjectLockRetention": "Retention",
}
"""Generated clients may name the root after its type in the API model."""
_BOOLEANS = {
    *("BlockPublicAcls", "BlockPublicPolicy", "BucketKeyEnabled", "ExpiredObjectDeleteMarker", "IgnorePublicAcls"),
    *("Quiet", "RestrictPublicBuckets"),
}
_INTEGERS = {
    *("Days", "DaysAfterInitiation", "MaxAgeSeconds", "NewerNoncurrentVersions", "NoncurrentDays"),
    *("ObjectSizeGreaterThan", "ObjectSizeLessThan", "PartNumber", "Priority", "Size", "Years"),
}
_TOKENS = {
    *("Bucket", "CloudFunction", "Date", "EncryptionType", "LastModifiedTime", "LocationConstraint", "MfaDelete"),
    *("Mode", "Name", "ObjectLockEnabled", "PartitionDateSource", "Queue", "RetainUntilDate", "Status", "StorageClass"),
    *("TargetBucket", "Tier", "Topic", "VersionId"),
}
TYPED = frozenset(_BOOLEANS | _INTEGERS | _TOKENS)
"""White space around these values means nothing. In keys, prefixes, tags and the ids of rules it counts."""


def as_utf8(data: bytes) -> bytes:
    """Returns the document in UTF-8, without a byte order mark. Raises ValueError, LookupError.

    A document of single bytes that declares UTF-16, as .NET writes it, is taken for UTF-8.
    """
    for starts, encoding in _WIDE_STARTS:
        if data.startswith(starts):
            return data.decode(encoding).encode()
    if declared := _DECLARED.match(data):
        return data.decode(declared[1].decode()).encode()
    return data.removeprefix(codecs.BOM_UTF8)


def canonical_value(name: str, text: str) -> str:
    """Returns the usual spelling of the text of an element in TYPED. An invalid value stays invalid."""
    text = text.strip(" \t\r\n")
    if name in _BOOLEANS:
        return {"1": "true", "0": "false"}.get(text, text.lower())
    return text.removeprefix("+") if name in _INTEGERS and text[1:].isdigit() else text
