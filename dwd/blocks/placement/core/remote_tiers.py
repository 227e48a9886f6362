"""Remote tiers: locations on other S3 servers that store the blocks of a storage class.

A tier's location is written as REMOTE/BUCKET or REMOTE/BUCKET/PREFIX. REMOTE is the name under which an operator
registered the server (`dwctl remote list`).

A block's metadata does not store the location. It stores a short name in the field that normally names the block's
redundancy scheme. This scheme name is "depot-" and 16 hex digits, derived only from the location. A cluster setting
with the scheme's name stores the location. A scheme name therefore always means the same location, and two operators
cannot define it differently.
"""

import hashlib
import re

from dwd.base.blocks import DEPOT_MARK
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen

SCHEME = re.compile(DEPOT_MARK + "[0-9a-f]{16}")
PREFIX_CHARACTERS_MAX = 128
_TEXT = re.compile(r"([a-zA-Z0-9][a-zA-Z0-9._-]{0,62})/([a-z0-9][a-z0-9.-]{1,61}[a-z0-9])(?:/([!-.0-~][!-~]*))?")


@frozen
class RemoteTier:
    """The location of a remote tier. `prefix` has no trailing slash."""

    remote: str
    bucket: str
    prefix: str = ""

    def __str__(self) -> str:
        return "/".join(part for part in (self.remote, self.bucket, self.prefix) if part)

    @property
    def scheme(self) -> str:
        """The short name that identifies this tier in the metadata of its blocks."""
        return f"{DEPOT_MARK}{hashlib.sha256(str(self).encode()).hexdigest()[:16]}"


def is_remote_tier(scheme: str) -> bool:
    return SCHEME.fullmatch(scheme) is not None


def parse_remote_tier(text: str) -> RemoteTier:
    """Parses REMOTE/BUCKET or REMOTE/BUCKET/PREFIX. Raises InvalidArgument blocks.depot."""
    match = _TEXT.fullmatch(text.rstrip("/"))
    if match is None or len(match[3] or "") > PREFIX_CHARACTERS_MAX:
        raise InvalidArgument(
            "blocks.depot",
            f"{text[:80]!r} is not a valid remote location",
            hint="use REMOTE/BUCKET or REMOTE/BUCKET/PREFIX; run `dwctl remote list` to list remotes",
        )
    return RemoteTier(remote=match[1], bucket=match[2], prefix=match[3] or "")
