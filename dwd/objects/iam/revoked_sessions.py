"""Lets an OIDC identity revoke all its temporary credentials.

Sessions are not stored. A revocation is an attribute of STS_USER, so it reaches every region that has the sealing keys.
It is named `revoked:IDENTITY:UNIX_MS`, and covers the sessions issued up to that time. With the time in the name, no
concurrent edit can overwrite or remove a later revocation. Its value lists the sealing keys of those sessions.
"""

from __future__ import annotations

import hashlib

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.base.ids import CONTROL_GROUP
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import HOUR_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.core.control.commands import ChangeIam
from dwd.meta.core.control.iam.entities import STS_USER, Entity, build_edit
from dwd.meta.core.control.queries import ListAccessKeys
from dwd.meta.core.control.rows import Standing
from dwd.meta.view import ControlView
from dwd.objects.iam.sessions import Session

VERSION = 21
KEPT_MS = 13 * HOUR_SECONDS * 1_000
"""Longer than any session lasts."""
REVOCATIONS_MAX = 1_000
ASK_ADMIN = "ask an administrator to revoke the sessions of your roles"
_PREFIX = "revoked:"


async def revoke_sessions(meta: MetaClient, clock: Clock, session: Session) -> None:
    """Revokes this session, and all others that its OIDC identity has obtained so far."""
    if meta.version(CONTROL_GROUP) < VERSION:
        raise version_needed_error("revoking your temporary credentials", VERSION)
    deadline = clock.monotonic() + CALL_SECONDS
    keys = (await meta.read(ListAccessKeys(user=STS_USER), deadline=deadline)).keys
    now_ms, prefix = clock.unix_ms(), _build_prefix(session)
    stored, own = _read_times(meta.view, _PREFIX), _read_times(meta.view, prefix)
    changes = {name: "" for name, unix_ms in stored.items() if name in own or now_ms - unix_ms >= KEPT_MS}
    if not own and len(stored) - len(changes) >= REVOCATIONS_MAX:
        raise Busy("sts.revocations", "too many people have revoked their credentials today", hint=ASK_ADMIN)
    until_ms = max(now_ms, session.issued_unix_ms, *own.values())
    changes[f"{prefix}{until_ms}"] = " ".join(row.access_key for row in keys)
    await meta.control(ChangeIam(edits=(build_edit(Entity.USER, STS_USER, changes),)), deadline=deadline)
    await meta.refresh_view(deadline=deadline)


def is_session_revoked(view: ControlView, session: Session) -> bool:
    """Returns whether the OIDC identity of a session has revoked it."""
    return any(session.issued_unix_ms <= unix_ms for unix_ms in _read_times(view, _build_prefix(session)).values())


def list_keys_of_revoked_sessions(view: ControlView, now_ms: int) -> list[str]:
    """Returns the sealing keys with which a release before VERSION would still accept revoked sessions."""
    attributes = view.iam_attributes(Entity.USER, STS_USER)
    recent = (name for name, unix_ms in _read_times(view, _PREFIX).items() if now_ms - unix_ms < KEPT_MS)
    keys = {key for name in recent for key in attributes.get(name, "").split()}
    return sorted(key for key in keys if (row := view.access_key(key).key) and row.standing is Standing.ENABLED)


def _read_times(view: ControlView, prefix: str) -> dict[str, int]:
    names = view.iam_attributes(Entity.USER, STS_USER)
    return {name: int(name.rpartition(":")[2]) for name in names if name.startswith(prefix)}


def _build_prefix(session: Session) -> str:
    return f"{_PREFIX}{hashlib.sha256(session.web_identity.encode()).hexdigest()[:32]}:"
