"""Reads the audit log's state from its database: the head of the log, the Merkle roots, the size and the voters."""

from dataclasses import dataclass

from dwd.base.formats.audit.records import GENESIS
from dwd.base.formats.audit.roots import Root
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, NodeId
from dwd.meta.core.tx import Reader
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.types import MemberRole


@dataclass(slots=True)
class AuditLogRow:
    """The columns of the table `trail`. The defaults describe an empty audit log."""

    first: int = 1
    last: int = 0
    hash: bytes = GENESIS
    stamp: int = 0
    cut: int = 0
    peaks: bytes = b""
    signed: int = 0


@frozen
class AuditLogSize:
    """The used and free bytes of one audit log replica, and the voters that have a replica."""

    used: int = 0
    reusable: int = 0
    voters: tuple[NodeId, ...] = ()


def audit_log_size(reader: Reader) -> AuditLogSize:
    """Returns the size of this replica. Replicas differ in size, so no command may depend on it."""
    (pages,), (free,) = reader.row("PRAGMA page_count") or (0,), reader.row("PRAGMA freelist_count") or (0,)
    (page_bytes,) = reader.row("PRAGMA page_size") or (0,)
    return AuditLogSize(used=(pages - free) * page_bytes, reusable=free * page_bytes, voters=read_voters(reader))


def read_voters(reader: Reader) -> tuple[NodeId, ...]:
    (members,) = reader.row("SELECT configuration FROM position") or (b"",)
    return tuple(member.node for member in decode_configuration(members).members if member.role is MemberRole.VOTER)


def read_audit_log_row(reader: Reader) -> AuditLogRow:
    return AuditLogRow(*(reader.row("SELECT first, last, hash, stamp, cut, peaks, signed FROM trail") or ()))


def read_cluster_id(reader: Reader) -> ClusterId:
    return ClusterId((reader.row("SELECT cluster FROM position") or ("",))[0])


def count_roots(reader: Reader) -> int:
    return int((reader.row("SELECT coalesce(max(number), 0) FROM roots") or (0,))[0])


def roots_between(reader: Reader, first: int, last: int) -> tuple[Root, ...]:
    cluster = read_cluster_id(reader)
    rows = reader.rows("SELECT * FROM roots WHERE number BETWEEN ? AND ? ORDER BY number", (first, last))
    return tuple(
        Root(
            cluster=cluster,
            number=number,
            first=start,
            last=end,
            stamp=stamp,
            tree=tree,
            head=head,
            previous=previous,
            signature=signature,
        )
        for number, start, end, stamp, tree, head, previous, signature in rows
    )


def find_root(reader: Reader, number: int) -> Root | None:
    return next(iter(roots_between(reader, number, number)), None)
