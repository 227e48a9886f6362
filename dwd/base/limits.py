"""Limits that several packages share. A limit used by only one package is defined there."""

from dwd.base.errors import InvariantViolation
from dwd.base.units import GIB, KIB, MIB, TIB

COMMAND_BYTES_MAX = 1 * MIB
"""The maximum encoded size of a command in the Raft log."""
INLINE_BYTES_DEFAULT = 16 * KIB
"""By default, objects up to this size are stored with their metadata, as part of the PutObject Raft command."""
INLINE_BYTES_MAX = 256 * KIB
BUNDLED_BYTES_MAX = 1 * MIB
"""Objects up to this size may be bundled: stored together with other objects in one block."""
LIST_PART_ENTRIES_MAX, LIST_PART_BYTES_MAX = 8_192, 384 * KIB
"""The most entries, and bytes of their names, in one uploaded part of a list for `dwctl restore --only`."""
BLOCK_BYTES = 4 * MIB
"""Objects are cut into blocks of this size; the last one is shorter."""
PACKED_BLOCK_BYTES_MAX = BLOCK_BYTES + 4 * KIB
"""The maximum size of a block, including encryption overhead."""
SMALL_BLOCK_BYTES = 128 * KIB
"""Blocks below this size are replicated instead of erasure-coded.

If the bucket's Reed-Solomon code has M parity fragments, such a block gets M+1 full copies.
"""
BLOCKS_PER_ROW_MAX = 1_000
OBJECT_BYTES_MAX = 5 * TIB
ORPHAN_GRACE_SECONDS = 24 * 3600
"""The minimum age at which a fragment that no metadata refers to counts as an orphan, and may be deleted.

A new block must therefore be recorded in the metadata within half of this time.
"""
BLOCK_COPY_SECONDS_MAX = 180.0
"""The time limit for copying one block during a repair, a change of redundancy scheme or a rewrite.

The time starts when the read of the block starts. No fragment may be written after it expires.
"""
CALL_SECONDS = 10.0
"""The default deadline of one call to a Raft group or to another node."""
SLOW_LINK_SECONDS = 6 * 3600.0
"""The time limit for sending a block over a slow link, including queueing. A dead link is detected much sooner."""
SLOW_LINK_KEEPALIVE = (
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 60_000),
    ("grpc.http2.ping_timeout_ms", 120_000),
    ("grpc.http2.max_pings_without_data", 0),
)
"""The gRPC keepalive options for slow links, where a ping may be queued behind megabytes of data.

TCP drops the connection to an unreachable host after the keepalive timeout.
"""
KEY_BYTES_MAX = 1_024
LIST_PAGE_MAX = 1_000
MESSAGE_BYTES_MAX = 8 * MIB
"""The maximum size of a gRPC message in either direction."""
CHUNK_BYTES = 1 * MIB
"""The chunk size for streaming bodies, snapshots and fragments."""
BULK_OBJECTS_MAX = 256
BULK_BYTES_MAX = 4 * MIB
"""The maximum total size of the small objects in one call to the admin API's Bulk service."""

if not INLINE_BYTES_DEFAULT <= INLINE_BYTES_MAX < COMMAND_BYTES_MAX:
    raise InvariantViolation("inline objects must fit a command")
if not COMMAND_BYTES_MAX < PACKED_BLOCK_BYTES_MAX < MESSAGE_BYTES_MAX:
    raise InvariantViolation("a block and a command must fit one message")


def disk_reserve_bytes(total: int) -> int:
    """Returns the bytes of the data disk that stay free for the Raft groups and their logs."""
    return min(total // 8, max(256 * MIB, min(total // 100, 4 * GIB)))


def ballast_bytes(total: int) -> int:
    """Returns the size of the ballast: space that a node occupies on its metadata disk as a reserve.

    The node frees the ballast when another program fills the disk.
    """
    return min(disk_reserve_bytes(total) // 2, 128 * MIB)


PROCESS_BYTES = 512 * MIB
"""The peak memory of a daemon or gateway worker in docs/performance.md, rounded up."""
DEVICE_PROCESS_BYTES = 192 * MIB
"""The memory budget of a child process that serves a storage device.

It covers the memory of the idle process and its queues of reads and writes.
"""
SHARD_PROCESS_BYTES = 96 * MIB
"""The memory budget of a child process that runs metadata shards.

It excludes the shards' page caches, because the daemon would need that memory if it ran the shards itself.
"""
SQL_BYTES_MIN = 768 * MIB
"""The memory that one query and the SQL cache use with default settings."""
