"""Works out the change that brings settings back to an earlier version. It is a new version like any other."""

from __future__ import annotations

from dwd.api.admin.context import AdminContext
from dwd.api.admin.points import NOT_ROLLED_BACK
from dwd.api.admin.settings.changes import Plan, check_edits
from dwd.api.admin.settings.names import key_words
from dwd.api.admin.settings.snapshot import Snapshot
from dwd.base.errors import NotFound
from dwd.base.settings.keys import split_key
from dwd.meta.core.control.settings.commands import SettingChangeRow

_SEE = "`dwctl settings history` shows the versions"


def plan_rollback(context: AdminContext, to: int | None, name: str, snapshot: Snapshot) -> Plan:
    """Undoes what came after version `to`, or else the last change. With a name it does so for that setting alone.

    Raises NotFound settings.no_such_version, settings.no_history; and what `judged` raises.
    """
    changes = [row for row in snapshot.changes if name in {"", split_key(row.key)[0]}]
    if to is None:
        if not changes:
            raise NotFound("settings.no_history", f"no change of {name or 'any setting'} is kept", hint=_SEE)
        to = changes[0].version - 1
    if not snapshot.oldest <= to <= snapshot.version:
        message = f"the history has versions {snapshot.oldest} to {snapshot.version}, not {to}"
        raise NotFound("settings.no_such_version", message, hint=_SEE)
    undone = [row for row in changes if row.version > to]
    switches = sorted({row.key for row in undone if any(stays(row.key) for stays in NOT_ROLLED_BACK.all())})
    undone = [row for row in undone if row.key not in switches]
    edits = {row.key: row.before for row in undone if _has_its_owner(context, row)}
    gone = sorted({row.key for row in undone} - edits.keys())
    return Plan(
        version=snapshot.version,
        proposal=check_edits(context, edits, snapshot),
        pinned=True,
        reason=f"rollback to version {to}",
        notes=(
            *(f"{key_words(context, key)} is left out: its owner was removed since." for key in gone),
            *(f"{key_words(context, key)} is left out: only `dwctl compliance` changes it." for key in switches),
        ),
    )


def _has_its_owner(context: AdminContext, row: SettingChangeRow) -> bool:
    """A bucket that was made later only has the name of the one that was meant."""
    view, (_, scope) = context.meta.view, split_key(row.key)
    if scope.bucket:
        bucket = view.bucket(scope.bucket)
        return bucket is not None and bucket.created <= row.changed
    return scope.node is None or view.topology().node(scope.node) is not None
