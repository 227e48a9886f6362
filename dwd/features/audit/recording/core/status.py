"""Describes whether a node's events reach the audit log."""

from __future__ import annotations

from dwd.base.errors import Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import AUDIT_GROUP
from dwd.meta.core.audit.commands import VERSION


@frozen
class RecorderStatus:
    exists: bool = True
    """The cluster has an audit log. It has none until all nodes run a release that supports it."""
    stalled: bool = False
    """The audit log exists, but has not accepted this node's batch for some seconds."""
    waiting: int = 0
    behind_seconds: float = 0.0
    """The number of events that wait on this node, and the age of the oldest."""
    lost: int = 0
    """The number of events lost since the daemon started."""


def unavailable(why: str = "its group does not answer", *, exists: bool = True) -> Unavailable:
    if not exists:
        return Unavailable(
            "audit.unavailable",
            f"the audit trail begins with version {VERSION} of the metadata, which is not active yet",
            hint="it becomes active once every node runs a daemon that knows it; see `dwctl raft status`",
        )
    hint = f"start the nodes that are missing; `dwctl raft status {AUDIT_GROUP}` names them"
    return Unavailable("audit.unavailable", f"the audit trail is unavailable: {why}", hint=hint)
