"""Encodes the payload of a CONFIGURATION entry. All numbers are big-endian.

The payload holds the whole configuration instead of a change, so a learner with an empty log needs only one entry.

    version u8 = 1 | count u16 | count x (node u64 | replica u64 | role u8 | priority u32)
    version u8 = 2 | as version 1 | outgoing u16 | that many replica u64 | leaving u16 | that many replica u64

Version 2 is written only for joint configurations and witnesses, which version 1 cannot express.
"""

import struct

from dwd.base.errors import Corrupt
from dwd.base.ids import NodeId, ReplicaId
from dwd.raft.core.types import Configuration, Member, MemberRole

PLAIN, JOINT = 1, 2
MEMBERS_MAX = 1_024
"""The maximum number of members in a group.

The limit is high because every node of a region is a member of the Raft group for cluster-wide state.
"""

_HEAD = struct.Struct(">BH")
_MEMBER = struct.Struct(">QQBI")
_COUNT = struct.Struct(">H")


def encode_configuration(configuration: Configuration) -> bytes:
    members = configuration.members
    plain = not configuration.is_joint and all(m.role is not MemberRole.WITNESS for m in members)
    head = _HEAD.pack(PLAIN if plain else JOINT, len(members))
    body = b"".join(_MEMBER.pack(m.node, m.replica, m.role, m.priority) for m in members)
    if plain:
        return head + body
    return head + body + _encode_ids(configuration.outgoing) + _encode_ids(configuration.leaving)


def decode_configuration(payload: bytes) -> Configuration:
    """Decodes the result of `encode_configuration`. Raises Corrupt."""
    try:
        version, count = _HEAD.unpack_from(payload)
        if version not in {PLAIN, JOINT}:
            raise Corrupt("raft.configuration", f"a configuration entry has unknown version {version}")
        end = _HEAD.size + count * _MEMBER.size
        members = tuple(
            Member(node=NodeId(node), replica=ReplicaId(replica), role=MemberRole(role), priority=priority)
            for node, replica, role, priority in _MEMBER.iter_unpack(payload[_HEAD.size : end])
        )
        outgoing: tuple[ReplicaId, ...] = ()
        leaving: tuple[ReplicaId, ...] = ()
        if version == JOINT:
            outgoing, end = _decode_ids(payload, end)
            leaving, end = _decode_ids(payload, end)
    except struct.error as error:
        raise Corrupt("raft.configuration", "a configuration entry has an invalid length") from error
    except ValueError as error:
        raise Corrupt("raft.configuration", "a configuration entry has an unknown role") from error
    if len(members) != count or len(payload) != end or max(count, len(outgoing), len(leaving)) > MEMBERS_MAX:
        raise Corrupt("raft.configuration", "a configuration entry has an invalid length")
    replicas = {member.replica for member in members}
    if len(replicas) != count or not replicas >= {*outgoing} >= {*leaving}:
        raise Corrupt("raft.configuration", "a configuration entry lists a non-member or duplicate replica")
    return Configuration(members=members, outgoing=outgoing, leaving=leaving)


def _encode_ids(replicas: tuple[ReplicaId, ...]) -> bytes:
    return struct.pack(f">H{len(replicas)}Q", len(replicas), *replicas)


def _decode_ids(payload: bytes, offset: int) -> tuple[tuple[ReplicaId, ...], int]:
    (count,) = _COUNT.unpack_from(payload, offset)
    offset += _COUNT.size
    replicas = struct.unpack_from(f">{count}Q", payload, offset)
    return tuple(ReplicaId(replica) for replica in replicas), offset + 8 * count
