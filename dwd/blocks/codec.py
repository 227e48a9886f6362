"""Encodes a block into fragments, and rebuilds missing fragments.

The erasure code is systematic, so data fragments are plain slices of the block. While they are available, nothing is
decoded, and a byte range of the block maps to a few fragment ranges. Short fragments are zero-padded to a common
length, but readers never receive the padding.

This module verifies no checksums. Callers verify each page when they read a fragment, and the whole block after
decoding. Encoding 4 MiB as 4+2 takes under 1 ms, which is about the cost of handing the work to a thread.
"""

from collections.abc import Mapping, Sequence

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen
from dwd.blocks.isal import FragmentMath, fragment_math
from dwd.blocks.placement.core.profiles import Kind, Profile
from dwd.runtime.files import Buffer


@frozen
class Piece:
    """Bytes [start, end) of data fragment `index`."""

    index: int
    start: int
    end: int


def encode(profile: Profile, block: Buffer, math: FragmentMath | None = None) -> list[Buffer]:
    """Returns the block's fragments in order. Replicas all share the input buffer, so nothing is copied."""
    if profile.kind is Kind.COPIES:
        return [block] * profile.fragments
    fragments = _split_block(profile, block)
    return fragments + (math or fragment_math()).parity(profile.data, profile.parity, fragments)


def rebuild(
    profile: Profile, have: Mapping[int, Buffer], want: Sequence[int], math: FragmentMath | None = None
) -> list[Buffer]:
    """Rebuilds the fragments whose indexes are in `want`.

    `have` must hold at least `profile.data` fragments: either whole fragments, or the same byte range of each.
    """
    if len(have) < profile.data:
        raise InvariantViolation("too few fragments to rebuild from", have=len(have), needed=profile.data)
    if profile.kind is Kind.COPIES:
        return [next(iter(have.values()))] * len(want)
    missing = [index for index in want if index not in have]
    rebuilt = (math or fragment_math()).rebuild(profile.data, profile.parity, have, missing) if missing else []
    by_index = dict(zip(missing, rebuilt, strict=True))
    return [have[i] if i in have else by_index[i] for i in want]


def map_range_to_fragments(profile: Profile, block_length: int, offset: int, length: int) -> list[Piece]:
    """Returns the data fragment ranges that hold bytes [offset, offset + length) of the block."""
    size, end = profile.fragment_length(block_length), min(block_length, offset + length)
    pieces = []
    while offset < end:
        index = offset // size
        stop = min(end, (index + 1) * size)
        pieces.append(Piece(index=index, start=offset - index * size, end=stop - index * size))
        offset = stop
    return pieces


def _split_block(profile: Profile, block: Buffer) -> list[Buffer]:
    view, size = memoryview(block).cast("B"), profile.fragment_length(len(block))
    fragments: list[Buffer] = []
    for index in range(profile.data):
        part = view[index * size : (index + 1) * size]
        fragments.append(part if len(part) == size else bytes(part) + bytes(size - len(part)))
    return fragments
