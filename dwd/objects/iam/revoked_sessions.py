"""Lets an OIDC identity revoke all its temporary credentials.

Sessions are not stored. One replicated record lists the recent revocations.
"""

import hashlib

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.base.frozen import frozen
from dwd.base.units import HOUR_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.replicated.records import DEFAULT, RecordKind, ReplicatedRecords
from dwd.meta.replicated.release_1_4 import SessionAttributes
from dwd.meta.view import ControlView
from dwd.objects.iam.sessions import Session

KEPT_MS = 13 * HOUR_SECONDS * 1_000
"""Longer than any session lasts."""
REVOCATIONS_MAX = 1_000
ASK_ADMIN = "ask an administrator to revoke the sessions of your roles"
_IDENTITY_CHARACTERS = 32


@frozen
class Revocation:
    """Covers the sessions that one identity obtained up to a time."""

    identity: str
    """A digest of the OIDC identity."""
    until_unix_ms: int
    keys: tuple[str, ...] = ()
    """Unused, but release 1.5 requires the field."""


@frozen
class Revocations:
    entries: tuple[Revocation, ...] = ()


def _merge_revocations(earlier: Revocations, later: Revocations) -> Revocations:
    return Revocations(entries=tuple(dict.fromkeys(earlier.entries + later.entries)))


REVOCATIONS = RecordKind(
    name="session.revoked", shape=Revocations, merge=_merge_revocations, former=SessionAttributes()
)


async def revoke_sessions(meta: MetaClient, clock: Clock, session: Session) -> None:
    """Revokes this session, and all others that its OIDC identity has obtained so far."""
    now_ms, identity = clock.unix_ms(), _hash_identity(session)

    def add_revocation(old: Revocations | None) -> Revocations:
        recent = _select_recent(old, now_ms)
        own = [entry.until_unix_ms for entry in recent if entry.identity == identity]
        if not own and len(recent) >= REVOCATIONS_MAX:
            raise Busy("sts.revocations", "too many people have revoked their credentials today", hint=ASK_ADMIN)
        until_ms = max(now_ms, session.issued_unix_ms, *own)
        new = Revocation(identity=identity, until_unix_ms=until_ms)
        return Revocations(entries=(*(entry for entry in recent if entry.identity != identity), new))

    await ReplicatedRecords(REVOCATIONS, meta=meta, clock=clock).update(DEFAULT, add_revocation)


async def convert_revocations(meta: MetaClient, clock: Clock) -> None:
    """Adds to the record the revocations that only the form of release 1.4 has, unless their sessions have expired."""
    now_ms = clock.unix_ms()
    recorded, former = (
        set(_select_recent(REVOCATIONS.decode(stored), now_ms))
        for stored in REVOCATIONS.read_stored(meta.view, DEFAULT)
    )
    if former - recorded:
        records = ReplicatedRecords(REVOCATIONS, meta=meta, clock=clock)
        await records.update(DEFAULT, lambda old: Revocations(entries=tuple(_select_recent(old, now_ms))))


def is_session_revoked(view: ControlView, session: Session) -> bool:
    """Returns whether the OIDC identity of a session has revoked it."""
    identity, stored = _hash_identity(session), REVOCATIONS.find(view, DEFAULT) or Revocations()
    return any(entry.identity == identity and session.issued_unix_ms <= entry.until_unix_ms for entry in stored.entries)


def _select_recent(stored: Revocations | None, now_ms: int) -> list[Revocation]:
    return [entry for entry in stored.entries if now_ms - entry.until_unix_ms < KEPT_MS] if stored else []


def _hash_identity(session: Session) -> str:
    return hashlib.sha256(session.web_identity.encode()).hexdigest()[:_IDENTITY_CHARACTERS]
