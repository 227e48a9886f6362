"""Defines the types of identifiers, and formats and parses them.

Node, group, replica and device IDs are unique across regions. They are 63-bit integers, so they fit SQLite's signed
64-bit integers. People see node and device IDs as 16 hex digits.
"""

import re
from typing import NewType

from dwd.base.errors import InvalidArgument

NodeId = NewType("NodeId", int)
GroupId = NewType("GroupId", int)
ReplicaId = NewType("ReplicaId", int)
DeviceId = NewType("DeviceId", int)
SessionId = NewType("SessionId", int)
Term = NewType("Term", int)
LogIndex = NewType("LogIndex", int)
LayoutEpoch = NewType("LayoutEpoch", int)
ShardEpoch = NewType("ShardEpoch", int)
JobId = NewType("JobId", int)
"""A job's ID, displayed like j142. It is the log index of the command that created the job, so IDs increase."""
RegionId = NewType("RegionId", int)
"""A region's number, starting at 1, among the clusters that replicate data to each other. It is never reused."""
ClusterId = NewType("ClusterId", str)
"""A cluster's ID: 32 lowercase hex digits, generated once by `dwd init`."""
BlockId = NewType("BlockId", bytes)
"""8 bytes of big-endian timestamp, so IDs sort by age, then 8 random bytes.

The first two random bytes decide the block's placement.
"""
Stamp = NewType("Stamp", int)
"""Hybrid logical clock: 48 bits of Unix milliseconds, 16 bits of counter. Kulkarni et al. 2014."""

CONTROL_GROUP = GroupId(0)
FIRST_SHARD_GROUP = GroupId(1)
AUDIT_GROUP = GroupId(1_000_000)
"""The ID of the Raft group that stores the audit log. No metadata shard is given this ID."""

ID_BITS = 63
BLOCK_ID_BYTES = 16
STAMP_COUNTER_BITS = 16

_JOB = re.compile(r"j([1-9][0-9]{0,18})")
_EVENT = re.compile(r"e([1-9][0-9]{0,17})")
_HEX16 = re.compile(r"[0-9a-f]{16}")


def group_kind(group: int) -> str:
    """Returns "control", "audit" or "shard"."""
    return "control" if group == CONTROL_GROUP else "audit" if group == AUDIT_GROUP else "shard"


def hex_id(value: int) -> str:
    """Formats an ID as 16 lowercase hex digits."""
    return f"{value:016x}"


def parse_hex_id(text: str) -> int:
    """The inverse of `hex_id`. Raises InvalidArgument for anything but 16 hex digits."""
    if _HEX16.fullmatch(text) is None:
        raise InvalidArgument("id.malformed", f"not an id of 16 hex digits: {text[:40]!r}")
    return int(text, 16)


def job_name(job: int) -> str:
    """Formats a job ID for display, such as j142."""
    return f"j{job}"


def parse_job_name(text: str) -> JobId:
    """The inverse of `job_name`. Raises InvalidArgument."""
    match = _JOB.fullmatch(text)
    if match is None or int(match[1]) >= 1 << ID_BITS:
        raise InvalidArgument("id.malformed", f"invalid job ID: {text[:40]!r}", hint="use an ID like j142")
    return JobId(int(match[1]))


def event_name(event: int) -> str:
    """Formats an event number for display, such as e142."""
    return f"e{event}"


def parse_event_name(text: str) -> int:
    """The inverse of `event_name`. Raises InvalidArgument."""
    match = _EVENT.fullmatch(text)
    if match is None:
        raise InvalidArgument("id.malformed", f"invalid event ID: {text[:40]!r}", hint="use an ID like e142")
    return int(match[1])


def stamp_from_unix_ms(unix_ms: int) -> Stamp:
    """Returns the smallest hybrid logical timestamp in the given millisecond."""
    return Stamp(unix_ms << STAMP_COUNTER_BITS)


def stamp_ms(stamp: Stamp) -> int:
    """Converts a hybrid logical timestamp to Unix milliseconds."""
    return stamp >> STAMP_COUNTER_BITS
