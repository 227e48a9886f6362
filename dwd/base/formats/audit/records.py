"""Defines audit records. A record is an audit event with its position in the hash chain.

    u8 version = 1 | u64 sequence | u64 stamp | u64 node | 32 bytes previous | the event    numbers are big-endian

A record's hash is the SHA-256 of a zero byte and these bytes. So it covers every field, and it is the record's leaf in
the Merkle tree as well.

Source: RFC 9162, section 2.1.1, for the zero byte.
"""

import struct
from dataclasses import field
from hashlib import sha256

from dwd.base.formats.audit.events import AuditEvent, decode_event
from dwd.base.frozen import fast_dataclass
from dwd.base.ids import NodeId, Stamp

VERSION = 1
HASH_BYTES = 32
GENESIS = bytes(HASH_BYTES)
"""The `previous` hash of the first record, and of the first signed root (a checkpoint over a range of records)."""

_LEAF_HEAD = struct.Struct(">xBQQQ32s")


@fast_dataclass
class Record:
    sequence: int
    """The record's position in the log. The numbering starts at 1 and has no gaps."""
    stamp: Stamp
    """The timestamp at which the audit log accepted the record. Unlike event times, it never decreases."""
    node: NodeId
    """The node that reported the event."""
    previous: bytes
    body: bytes
    """The event, as encoded by `encode_event`."""
    hash: bytes
    _act: AuditEvent | None = field(default=None, init=False, compare=False, repr=False)

    @property
    def act(self) -> AuditEvent:
        """The audit event, which is decoded from `body` on first use. Raises Corrupt."""
        if (act := self._act) is None:
            object.__setattr__(self, "_act", act := decode_event(self.body))
        return act


def hash_record(sequence: int, stamp: int, node: int, previous: bytes, body: bytes) -> bytes:
    return sha256(_LEAF_HEAD.pack(VERSION, sequence, stamp, node, previous) + body).digest()


def build_chained_record(sequence: int, stamp: Stamp, node: NodeId, previous: bytes, body: bytes) -> Record:
    """Returns the record of these fields, with its hash."""
    digest = hash_record(sequence, stamp, node, previous, body)
    return Record(sequence=sequence, stamp=stamp, node=node, previous=previous, body=body, hash=digest)


def decode_record(encoded: bytes, digest: bytes) -> Record:
    """Decodes a record from the bytes that its hash covers. `digest` is that hash, which must be verified already."""
    _, sequence, stamp, node, previous = _LEAF_HEAD.unpack_from(encoded)
    body = encoded[_LEAF_HEAD.size :]
    return Record(sequence=sequence, stamp=stamp, node=node, previous=previous, body=body, hash=digest)
