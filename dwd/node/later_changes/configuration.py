"""Lists the later changes of buckets, users, keys and settings in a control group that was set aside.

Each is described by its command and the name that it concerns. No value is shown, because values may be secret.
"""

import re
from collections.abc import Iterator
from typing import LiteralString

from dwd.base.ids import NodeId, stamp_from_unix_ms, stamp_ms
from dwd.meta.codec import decode_envelope
from dwd.meta.core.control import read
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.tx import Reader
from dwd.node.later_changes.files import ChangeKind, LaterChange
from dwd.raft.core.types import EntryKind
from dwd.raft.ports import RecoveredLog

DOWN_MARGIN_MS = 300_000
"""How long a node may have been silent before it was marked as down."""
_COMMAND_NAMES = """
AddNode RemoveNode CreateBucket SetBucketAtRest FinishDeleteBucket ReviveBucket SetBucketPolicy SetBucketDocument
SetQuota CreateUser SetUserState DeleteUser CreateAccessKey SetAccessKeyState DeleteAccessKey CreateNamedKey
SetNamedKeyState RotateKeyring AddOperator RevokeOperator CreateApiToken RevokeApiToken SetRemote RemoveRemote
ChangeSettings ChangeIam
"""
_COMMANDS = frozenset(_COMMAND_NAMES.split())
"""The commands that people cause. The cluster's own bookkeeping is no reason for an alert."""
_CREATIONS: tuple[tuple[str, LiteralString], ...] = (
    ("create bucket", "SELECT name, created FROM buckets"),
    ("create user", "SELECT name, created FROM users"),
    ("create access key", "SELECT access_key, created FROM access_keys"),
    ("create named key", "SELECT name, created FROM named_keys"),
)


def list_logged_changes(log: RecoveredLog, after_index: int) -> Iterator[LaterChange]:
    """Yields the changes that are still in the log. Raises Corrupt."""
    for entry in log.entries:
        if entry.index > after_index and entry.kind is EntryKind.COMMAND:
            command = decode_envelope(entry.payload).command
            if type(command).__name__ in _COMMANDS:
                what = f"{' '.join(re.findall('[A-Z][a-z]*', type(command).__name__)).lower()} {_name_target(command)}"
                yield LaterChange(kind=ChangeKind.CONFIGURATION, unix_ms=stamp_ms(entry.stamp), what=what.strip())


def list_compacted_changes(reader: Reader, log: RecoveredLog, survivor: NodeId | None) -> Iterator[LaterChange]:
    """Yields what was created between the time when `survivor` went down and the start of the log."""
    node = read.topology(reader).node(survivor) if survivor else None
    down_ms = stamp_ms(node.liveness_since) if node is not None and node.liveness is Liveness.DOWN else 0
    span = (stamp_from_unix_ms(max(0, down_ms - DOWN_MARGIN_MS)), log.compacted.stamp)
    for verb, statement in _CREATIONS:
        for name, created in reader.rows(f"{statement} WHERE created BETWEEN ? AND ?", span):
            yield LaterChange(kind=ChangeKind.CONFIGURATION, unix_ms=stamp_ms(created), what=f"{verb} {name}")


def _name_target(command: object) -> str:
    if edits := getattr(command, "edits", ()):
        return ", ".join(dict.fromkeys(str(getattr(edit, "name", "")) for edit in edits))
    names = (getattr(command, field, None) for field in ("name", "bucket", "access_key", "token"))
    return next((name for name in names if isinstance(name, str)), "")
