"""Lets an OIDC identity revoke all its temporary credentials in this region.

Sessions are not stored, so one record per identity has the time up to which they are revoked.
"""

from __future__ import annotations

import hashlib

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.json_form import from_json
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_MS
from dwd.meta.client import MetaClient
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.records import Records
from dwd.meta.view import ControlView
from dwd.objects.iam.sessions import Session

VERSION = 21
REVOKED_SESSIONS = "sts.revoked"
KEPT_MS = DAY_MS
"""Longer than any session lasts."""


@frozen
class Revocation:
    unix_ms: int


async def revoke_sessions(meta: MetaClient, clock: Clock, session: Session) -> None:
    """Revokes this session, and all others that its OIDC identity has obtained so far."""
    if meta.version(CONTROL_GROUP) < VERSION:
        raise version_needed_error("revoking your temporary credentials", VERSION)
    records, now_ms = Records(REVOKED_SESSIONS, Revocation, meta=meta, clock=clock), clock.unix_ms()
    await records.put(_build_name(session), Revocation(unix_ms=max(now_ms, session.issued_unix_ms)))
    await meta.refresh_view(deadline=clock.monotonic() + CALL_SECONDS)
    await records.trim(0, spare=lambda revocation: now_ms - revocation.unix_ms < KEPT_MS)


def is_session_revoked(view: ControlView, session: Session) -> bool:
    if not (session.provider and view.has_records(REVOKED_SESSIONS)):
        return False
    rows = view.records(f"{REVOKED_SESSIONS}/{_build_name(session)}")
    return any(session.issued_unix_ms <= from_json(Revocation, row.body).unix_ms for row in rows)


def _build_name(session: Session) -> str:
    return hashlib.sha256(session.web_identity.encode()).hexdigest()
