"""Defines redundancy profiles: how a block is split into fragments, the space this takes, and the losses it survives.

A *profile* is what a bucket asks for. A *scheme* is how one block is actually stored (`StoredBlock.profile`). The two
differ in these cases:
* The profile's name is an alias, such as standard for rs-6-3, or raid6-4 for rs-4-2.
* The profile is `auto`, which `dwd.blocks.placement.core.choice` resolves.
* The block is smaller than `SMALL_BLOCK_BYTES`. A Reed-Solomon profile with M parity fragments then stores M+1 copies.
  They survive the same losses, but a write needs about half as many messages, and a read only one.
* The block is in a remote tier (another S3 server). Its scheme names that tier, and it has no fragments on this
  cluster's devices.
"""

import re
from enum import Enum
from functools import lru_cache

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.limits import SMALL_BLOCK_BYTES
from dwd.blocks.placement.core.remote_tiers import is_remote_tier

COPIES_MAX = 5
"""The maximum number of replicas that a bucket can request."""
DATA_FRAGMENTS_MAX = 20
PARITY_FRAGMENTS_MAX = 6
FRAGMENTS_MAX = DATA_FRAGMENTS_MAX + PARITY_FRAGMENTS_MAX
SCHEME_COPIES_MAX = max(COPIES_MAX, PARITY_FRAGMENTS_MAX + 1)
"""The maximum number of replicas for a small block under a Reed-Solomon profile."""

ALIASES = {
    "standard": "rs-6-3",
    "high-durability": "rs-8-4",
    "storage-optimised": "rs-10-2",
    "hyperscale": "rs-16-4",
}
"""Common names for Reed-Solomon profiles."""

_NAME = re.compile(r"(none)|replica-(\d{1,2})|rs-(\d{1,2})-(\d{1,2})|raid6-(\d{1,2})|raidz3-(\d{1,2})")


class Kind(Enum):
    COPIES = "copies"
    REED_SOLOMON = "reed-solomon"
    DEPOT = "depot"
    """Stored in a remote tier, without fragments. A bucket cannot request this kind as its profile."""


@frozen
class Profile:
    """A redundancy scheme with `data` data fragments and `parity` parity fragments.

    The data fragments come first, and are slices of the block. Any `data` fragments can rebuild the block.

    Replication is the case data = 1, where every fragment is the whole block.
    """

    name: str
    kind: Kind
    data: int
    parity: int

    @property
    def fragments(self) -> int:
        return self.data + self.parity

    @property
    def losses_survived(self) -> int:
        return self.parity

    @property
    def devices_min(self) -> int:
        return self.fragments

    @property
    def overhead(self) -> float:
        """The bytes stored on devices per byte of data."""
        return self.fragments / self.data

    @property
    def scheme(self) -> str:
        """The canonical name, free of aliases."""
        if self.kind is Kind.REED_SOLOMON:
            return f"rs-{self.data}-{self.parity}"
        if self.kind is Kind.DEPOT:
            return self.name
        return "none" if self.parity == 0 else f"replica-{self.fragments}"

    def fragment_length(self, block_length: int) -> int:
        """Returns the size of each fragment of a block of this length. The last data fragments are zero-padded."""
        return -(-block_length // self.data) if self.data else 0


@lru_cache(maxsize=512)
def parse_profile(name: str) -> Profile:
    """Parses a requested profile name other than `auto`. Raises InvalidArgument blocks.unknown_profile."""
    profile = _parse(name, copies_max=COPIES_MAX)
    if profile is None:
        raise InvalidArgument(
            "blocks.unknown_profile",
            f"unknown profile {name[:40]!r}",
            hint=(
                f"use none, replica-2..{COPIES_MAX}, rs-K-M (K 1..{DATA_FRAGMENTS_MAX}, M "
                f"1..{PARITY_FRAGMENTS_MAX}), raid6-K, raidz3-K (K >= 2), {', '.join(ALIASES)} or auto"
            ),
        )
    return profile


@lru_cache(maxsize=512)
def parse_scheme(name: str) -> Profile:
    """Parses the scheme of a stored block, including small-block copies and remote tiers. Raises InvalidArgument."""
    if is_remote_tier(name):
        return Profile(name=name, kind=Kind.DEPOT, data=0, parity=0)
    return _parse(name, copies_max=SCHEME_COPIES_MAX) or parse_profile(name)


@lru_cache(maxsize=512)
def _to_replicas(profile: Profile) -> Profile:
    return Profile(name=f"replica-{profile.parity + 1}", kind=Kind.COPIES, data=1, parity=profile.parity)


def scheme_for(profile: Profile, block_length: int, *, small_block_bytes: int = SMALL_BLOCK_BYTES) -> Profile:
    """Returns the scheme for a block of this length. Small blocks are replicated instead of erasure-coded."""
    if profile.kind is Kind.REED_SOLOMON and block_length < small_block_bytes:
        return _to_replicas(profile)
    return profile


def _parse(name: str, *, copies_max: int) -> Profile | None:
    match = _NAME.fullmatch(ALIASES.get(name, name))
    if match is None:
        return None
    none, copies, data, parity, raid6, raidz3 = match.groups()
    if none:
        return Profile(name=name, kind=Kind.COPIES, data=1, parity=0)
    if copies:
        count = int(copies)
        return Profile(name=name, kind=Kind.COPIES, data=1, parity=count - 1) if 2 <= count <= copies_max else None
    k, m, k_min = (int(data), int(parity), 1) if data else (int(raid6), 2, 2) if raid6 else (int(raidz3), 3, 2)
    if not (k_min <= k <= DATA_FRAGMENTS_MAX and 1 <= m <= PARITY_FRAGMENTS_MAX):
        return None
    return Profile(name=name, kind=Kind.REED_SOLOMON, data=k, parity=m)
