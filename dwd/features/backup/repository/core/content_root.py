"""Computes the content root: a digest of a set of object versions that any cluster can recompute from its own data.

It is the sum of the versions' SHA-256 digests, modulo 2**256. Order therefore does not matter, and a job can save a
partial sum and resume from it. The digest leaves out what a restore changes: the names of stored blocks, wrapped keys,
and headers.

Hazard: a sum detects accidents, but not deliberate collisions. The separate Merkle root in each backup's manifest
guards against forgery.
"""

import hashlib
import struct
from collections.abc import Iterable

from dwd.features.backup.core.saved import SavedVersion
from dwd.features.backup.repository.core.rows import join_fields, sort_key

EMPTY_ROOT = "0" * 64


def content_root(versions: Iterable[SavedVersion], start: str = EMPTY_ROOT) -> str:
    """Adds the digests of these versions to the running sum `start`, and returns the new sum."""
    return sum_of_roots((start, sum_of_roots(map(_digest, versions))))


def sum_of_roots(roots: Iterable[str]) -> str:
    """Returns the root of the union of sets that have no version in common."""
    return f"{sum(int(root, 16) for root in roots) % (1 << 256):064x}"


def _digest(version: SavedVersion) -> str:
    content = version.content
    facts = struct.pack(">QQ?", content.size, content.modified, content.marker)
    blocks = b"".join(struct.pack(">II", block.length, block.crc32c) for block in version.blocks)
    texts = (content.etag.encode(), content.checksum.encode())
    fields = (sort_key(version.name), facts, *texts, version.inline or b"", blocks)
    return hashlib.sha256(join_fields(fields)).hexdigest()
