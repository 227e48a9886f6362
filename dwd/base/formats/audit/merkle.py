"""Builds the Merkle tree of audit records, using their hashes directly as leaves.

Source: RFC 9162, section 2.1.1, which is the tree of RFC 6962.
"""

from collections.abc import Iterable
from hashlib import sha256


def hash_children(left: bytes, right: bytes) -> bytes:
    return sha256(b"\x01" + left + right).digest()


class Tree:
    """A tree that grows leaf by leaf. It keeps only its peaks: the roots of its full subtrees, the largest first."""

    def __init__(self, size: int = 0, peaks: Iterable[bytes] = ()) -> None:
        self.size = size
        self.peaks = list(peaks)

    def add(self, leaf: bytes) -> None:
        carry = self.size
        while carry & 1:
            leaf = hash_children(self.peaks.pop(), leaf)
            carry >>= 1
        self.peaks.append(leaf)
        self.size += 1

    def root(self) -> bytes:
        if not self.peaks:
            return sha256().digest()
        root = self.peaks[-1]
        for peak in reversed(self.peaks[:-1]):
            root = hash_children(peak, root)
        return root


def list_sibling_ranges(index: int, size: int) -> list[range]:
    """Returns the range of leaves that each hash in a leaf's inclusion proof covers, from the leaf upwards."""
    start, end, ranges = 0, size, []
    while end - start > 1:
        split = start + (1 << (end - start - 1).bit_length() - 1)
        ranges.append(range(split, end) if index < split else range(start, split))
        start, end = (start, split) if index < split else (split, end)
    return ranges[::-1]
