"""Computes Merkle digests that show whether and where two regions' data differ.

A key's hash assigns it to one of `LEAVES` leaves, so regions agree on the leaves even if their shard boundaries differ.
A leaf's digest is the sum of the digests of its object versions. A write can therefore update it without reading other
versions, and the sums of several shards can be added. Tombstones are excluded, because regions garbage-collect them at
different times.

Hazard: sums detect accidental differences, but not a malicious region.

Source: Bellare and Micciancio 1997, "A new paradigm for collision-free hashing" (AdHash).
"""

import hashlib
import json
import zlib

from dwd.base.crdt.register import Register

FANOUT = 64
LEAVES = FANOUT * FANOUT
DIGEST_BYTES = 16
MODULUS = 1 << 8 * DIGEST_BYTES


def leaf_of(key: bytes) -> int:
    """Returns the index of an object key's leaf, from 0 to LEAVES - 1."""
    return zlib.crc32(key) % LEAVES


def digest_of(key: bytes, slot: int, register: Register, etag: str) -> int:
    """Returns the digest that one object version adds to its Merkle leaf. It is below MODULUS."""
    if register.deleted:
        return 0
    encoded = json.dumps([slot, register.dot, register.notes.seen, etag]).encode()
    return int.from_bytes(hashlib.blake2b(encoded + key, digest_size=DIGEST_BYTES).digest())
