"""Lets a script remove a key and add it again at once, which scripts for MinIO do in order to be repeatable.

The secret stays revoked for everybody else. Nothing is stored, so no later start can bring it back.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from contextlib import contextmanager

from dwd.api.admin.context import AdminContext
from dwd.api.admin.deleted_keys import count_revocations
from dwd.base.frozen import frozen
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.net.keys.access_keys import PURPOSE, AccessKey, decrypt_secret
from dwd.objects.iam.stand_in import stands_in_for_minio

UNDO_SECONDS = 15.0


@frozen
class _Removal:
    row: AccessKeyRow
    caller: str
    revocations: int
    """The ID's number of revocations, including this one."""
    undo_until: float


class RecentRemovals:
    """The enabled keys that admin calls on this node have just removed, in a store that stands in for MinIO."""

    def __init__(self, context: AdminContext) -> None:
        self._context = context
        self._removals: dict[str, _Removal] = {}

    @contextmanager
    def record(self, caller: str, *rows: AccessKeyRow) -> Iterator[None]:
        """Wraps the removal of keys. `caller` is the ID of the key that asks for it."""
        view = self._context.meta.view
        enabled = [
            (row, count_revocations(view, row.access_key) + 1)
            for row in (rows if stands_in_for_minio(view) else ())
            if row.standing is Standing.ENABLED and (user := view.user(row.user)) and user.standing is Standing.ENABLED
        ]
        yield
        now = self._context.clock.monotonic()
        self._removals = {key: old for key, old in self._removals.items() if now < old.undo_until} | {
            row.access_key: _Removal(row=row, caller=caller, revocations=count, undo_until=now + UNDO_SECONDS)
            for row, count in enabled
        }

    def may_undo(self, caller: str, key: AccessKey) -> bool:
        """Returns whether this caller has just removed the key with this secret, and nobody has revoked it since."""
        context, removal = self._context, self._removals.get(key.id)
        if removal is None or removal.caller != caller or context.clock.monotonic() >= removal.undo_until:
            return False
        if removal.revocations != count_revocations(context.meta.view, key.id):
            return False
        secret = decrypt_secret(context.keyring().for_purpose(PURPOSE), key.id, removal.row.sealed_secret)
        return secrets.compare_digest(secret.encode(), key.secret.encode())
