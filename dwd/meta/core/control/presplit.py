"""Computes the key ranges of a cluster's initial metadata shards, by dividing the space of bucket names evenly.

Each boundary is a two-character prefix of a bucket name. An object's `shard_key` is its bucket name, a NUL and its key,
so a boundary never falls between two objects of one bucket. Each bucket therefore stays in one shard until that shard
is split.
"""

import string

from dwd.base.errors import InvalidArgument
from dwd.base.ids import FIRST_SHARD_GROUP, GroupId
from dwd.meta.core.control.rows import ShardRange

SHARDS_INITIAL_MAX = 1_024
_FIRST = "".join(sorted(string.digits + string.ascii_lowercase))
_LATER = "".join(sorted("-." + _FIRST))
_PREFIXES = tuple(first + second for first in _FIRST for second in _LATER)
"""All two-character prefixes of S3 bucket names, in order. A name starts with a digit or a letter."""


def initial_shards(count: int) -> tuple[ShardRange, ...]:
    """Returns `count` ranges that cover all keys, with consecutive group IDs. Raises InvalidArgument."""
    if not 1 <= count <= SHARDS_INITIAL_MAX:
        raise InvalidArgument("meta.initial_shards", f"a cluster begins with 1 to {SHARDS_INITIAL_MAX} shards")
    starts = [b"", *(_PREFIXES[len(_PREFIXES) * i // count].encode() for i in range(1, count))]
    return tuple(ShardRange(start=start, group=GroupId(FIRST_SHARD_GROUP + i)) for i, start in enumerate(starts))
