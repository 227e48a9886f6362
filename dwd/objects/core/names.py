"""Validates bucket names and object keys, and converts version IDs.

Source: AWS "Bucket naming rules", "Naming Amazon S3 objects".
"""

import re

from dwd.base.errors import InvalidArgument
from dwd.base.limits import KEY_BYTES_MAX
from dwd.base.validation.fields import Refusal, TextField, register_field
from dwd.base.validation.paths import STAYS_BELOW
from dwd.base.validation.rules import NO_NUL, UTF8, Rule, byte_length_rule, length_rule, pattern_rule
from dwd.base.versions import CURRENT, DISPLACED, LATEST, NULL_VERSION

_ADDRESS = re.compile(r"[0-9]{1,3}(?:\.[0-9]{1,3}){3}")
_RESERVED_STARTS = ("xn--", "sthree-", "amzn-s3-demo-")
_RESERVED_ENDS = ("-s3alias", "--ol-s3", ".mrap", "--x-s3", "--table-s3")

_BUCKET_RULES = (
    length_rule(3, 63),
    pattern_rule("a-z, 0-9, '-' and '.', starting and ending with a letter or digit", r"[a-z0-9][a-z0-9.-]*[a-z0-9]"),
    Rule(name="form", allowed="no consecutive dots", holds=lambda name: ".." not in name),
    Rule(name="form", allowed="no IP address", holds=lambda name: _ADDRESS.fullmatch(name) is None),
    Rule(
        name="reserved",
        allowed=f"no name that starts with {' '.join(_RESERVED_STARTS)} or ends with {' '.join(_RESERVED_ENDS)}",
        holds=lambda name: not name.startswith(_RESERVED_STARTS) and not name.endswith(_RESERVED_ENDS),
    ),
)
_BUCKET_REFUSAL = Refusal(
    code="objects.invalid_bucket_name", message="The specified bucket is not valid.", repeats_as="bucket"
)
BUCKET_NAME = register_field(
    TextField(
        name="bucket.name",
        about="The name of a bucket, in S3 and all other APIs.",
        rules=_BUCKET_RULES,
        refusal=_BUCKET_REFUSAL,
    )
)
NEW_BUCKET_NAME = register_field(
    TextField(
        name="bucket.new-name",
        about="The name of a new bucket. It must be usable in a host name.",
        rules=(
            *_BUCKET_RULES,
            Rule(name="form", allowed="no '-' next to a dot", holds=lambda name: ".-" not in name and "-." not in name),
        ),
        refusal=_BUCKET_REFUSAL,
    )
)
"""The stricter rules for new buckets. Buckets from earlier releases that break these rules remain usable."""
_RULES = (UTF8, byte_length_rule(KEY_BYTES_MAX), NO_NUL)
_REFUSAL = Refusal(code="objects.invalid_key")
_REFUSALS = {
    "length": Refusal(code="objects.key_too_long", message="Your key is too long."),
    "traversal": Refusal(code="objects.key_climbs", message="Couldn't parse the specified URI."),
}
KEY = register_field(
    TextField(
        name="object.key",
        about="The key used to look up an object.",
        rules=_RULES,
        refusal=_REFUSAL,
        refusals=_REFUSALS,
    )
)
NEW_KEY = register_field(
    TextField(
        name="object.new-key",
        about="The key under which an object is stored.",
        rules=(*_RULES, STAYS_BELOW),
        refusal=_REFUSAL,
        refusals=_REFUSALS,
    )
)
"""The stricter rules for new keys. Existing objects that break these rules can still be read and deleted."""
NULL = "null"
_STAMP = re.compile(r"[0-9a-f]{16}")


def version_name(version: int) -> str:
    """Returns the S3 version ID: "null", the timestamp as 16 hex digits, or "" in an unversioned bucket."""
    if version == CURRENT:
        return ""
    return NULL if version == NULL_VERSION else f"{version:016x}"


def parse_version(name: str) -> int:
    """Parses an S3 version ID. Raises InvalidArgument objects.invalid_version."""
    if name == NULL:
        return NULL_VERSION
    if _STAMP.fullmatch(name) is None or not LATEST < int(name, 16) < DISPLACED:
        raise InvalidArgument(
            "objects.invalid_version", "Invalid version id specified", hint="use a version id from a listing"
        )
    return int(name, 16)
