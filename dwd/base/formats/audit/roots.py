"""Defines roots: signed checkpoints that each cover a range of audit records. These bytes are signed with Ed25519:

    "dwd audit root 1", newline | 32 bytes cluster | u64 number | u64 first | u64 last | u64 stamp
    | 32 bytes tree | 32 bytes head | 32 bytes previous                                    numbers are big-endian

Invariant: roots leave no gaps. Each root starts right after the previous root's range, and includes that root's digest.
"""

import struct
from hashlib import sha256

from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, Stamp
from dwd.base.signatures import is_valid_signature

ROOT_RECORDS_MAX = 1 << 18
"""The maximum number of records under one signed root, so a busy hour has several roots.

This bounds the size of a proof or an archived segment.
"""

ROOT_PREFIX = b"dwd audit root 1\n"
_NUMBERS = struct.Struct(">QQQQ")


@frozen
class Root:
    cluster: ClusterId
    number: int
    """The root's sequence number, starting at 1."""
    first: int
    last: int
    """`first` and `last` are the sequence numbers of the first and the last record that this root covers."""
    stamp: Stamp
    """The timestamp of the last record."""
    tree: bytes
    """The root of the Merkle tree over the hashes of these records."""
    head: bytes
    """The hash of the last record."""
    previous: bytes
    """The digest of the previous root, or 32 zero bytes (GENESIS) for the first root."""
    signature: bytes = b""

    @property
    def message(self) -> bytes:
        """The bytes that are signed."""
        numbers = _NUMBERS.pack(self.number, self.first, self.last, self.stamp)
        return b"".join((ROOT_PREFIX, self.cluster.encode(), numbers, self.tree, self.head, self.previous))

    @property
    def digest(self) -> bytes:
        return sha256(self.message).digest()

    def is_signed_by(self, public_key: bytes) -> bool:
        """Returns whether the root's signature is valid for `public_key`, which is 32 raw Ed25519 bytes."""
        return is_valid_signature(public_key, self.signature, self.message)
