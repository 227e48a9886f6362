"""Stores console sessions and one-time sign-in links in the memory of one node.

Only hashes of session cookies and link codes are kept.

Invariants:
* A session that has ended never becomes valid again.
* A link works only once.
* No function here blocks or awaits.
"""

import hashlib
import math
import secrets
from collections.abc import Callable
from dataclasses import dataclass, field

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, PermissionDenied, Unauthenticated
from dwd.base.units import DAY_SECONDS
from dwd.meta.core.control.rows import Role
from dwd.net.pki.peers import Peer

SESSIONS_MAX = 256
SESSIONS_PER_PERSON_MAX = 16
"""The most sessions per user.

At this limit, a new session evicts the same user's least recently used session, never another user's.
"""
LIFE_SECONDS = DAY_SECONDS
"""The maximum lifetime of a session, even if it is in constant use."""
LINKS_MAX = 256
LINKS_PER_PERSON_MAX = 16
LINK_SECONDS = 120
SECRET_BYTES = 32
SIGN_IN_AGAIN = "sign in again; run `dwctl console` to get a link"
SIGNED_OUT = "you signed out"
_log = structlog.get_logger("dwd.console")

RoleOf = Callable[[Peer], Role]
"""Returns a peer's current role. Raises PermissionDenied if it was revoked."""


@dataclass(slots=True, kw_only=True, eq=False)
class Session:
    """One browser that has signed in. `began` and `used` are monotonic seconds."""

    peer: Peer
    name: str
    digest: bytes = field(repr=False)
    csrf_token: str = field(repr=False)
    began: float
    used: float
    ended: str = ""
    """Why the session ended, worded to follow "the session ended because". It is empty until then."""


class Sessions:
    """The sessions of one node."""

    def __init__(
        self,
        clock: Clock,
        role_of: RoleOf,
        idle_seconds: Callable[[], float],
        caller_idle_seconds: Callable[[str], float] = lambda _: math.inf,
    ) -> None:
        self._clock = clock
        self._role_of = role_of
        self._idle_seconds = idle_seconds
        self._caller_idle_seconds = caller_idle_seconds
        self._open: dict[bytes, Session] = {}

    def __len__(self) -> int:
        return len(self._open)

    def begin(self, peer: Peer, name: str) -> str:
        """Opens a session and returns the secret for its cookie. Raises Busy and PermissionDenied."""
        _ = self._role_of(peer)
        for session in list(self._open.values()):
            _ = self._revalidate(session)
        existing = [entry for entry in self._open.values() if str(entry.peer) == str(peer)]
        if len(existing) >= SESSIONS_PER_PERSON_MAX:
            self.end(min(existing, key=lambda entry: entry.used), "you opened too many other sessions")
        if len(self._open) >= SESSIONS_MAX:
            raise Busy(
                "console.sessions",
                f"this node has reached its limit of {SESSIONS_MAX} sessions",
                hint="use another node's console",
            )
        secret, now = secrets.token_urlsafe(SECRET_BYTES), self._clock.monotonic()
        token = secrets.token_urlsafe(SECRET_BYTES)
        session = Session(peer=peer, name=name, digest=hash_secret(secret), csrf_token=token, began=now, used=now)
        self._open[session.digest] = session
        _log.info("console session started", who=str(peer))
        return secret

    def find(self, secret: str) -> Session | None:
        """Returns the cookie's session if it is still valid. This does not reset its idle timer."""
        session = self._open.get(hash_secret(secret))
        return session if session is not None and self._revalidate(session) is not None else None

    def role(self, session: Session) -> Role:
        """Returns the session's current role. Raises Unauthenticated once it has ended."""
        role = self._revalidate(session)
        if role is None:
            raise Unauthenticated("console.ended", f"the session ended because {session.ended}", hint=SIGN_IN_AGAIN)
        return role

    def require_download_allowed(self, session: Session) -> None:
        """Checks that a running download may continue. An idle timeout does not stop it.

        Raises Unauthenticated or PermissionDenied.
        """
        if session.ended == SIGNED_OUT or self._clock.unix_ms() >= session.peer.expires_unix_ms:
            _ = self.role(session)
        _ = self._role_of(session.peer)

    def touch(self, session: Session) -> None:
        """Resets the session's idle timer."""
        session.used = self._clock.monotonic()

    def end(self, session: Session, why: str) -> None:
        session.ended = why
        if self._open.pop(session.digest, None) is not None:
            _log.info("console session ended", who=str(session.peer), why=why)

    def _revalidate(self, session: Session) -> Role | None:
        """Returns the role of a valid session. Otherwise it ends the session and returns None."""
        now = self._clock.monotonic()
        if session.ended:
            return None
        if now - session.used >= min(self._idle_seconds(), self._caller_idle_seconds(str(session.peer))):
            self.end(session, "it was idle for too long")
        elif now - session.began >= LIFE_SECONDS:
            self.end(session, "it reached the limit of one day")
        elif self._clock.unix_ms() >= session.peer.expires_unix_ms:
            self.end(session, "its certificate or token expired")
        else:
            try:
                return self._role_of(session.peer)
            except PermissionDenied:
                self.end(session, "its operator or token was revoked")
        return None


class Links:
    """The one-time links that this node has made and nobody has used yet."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._open: dict[bytes, tuple[Peer, float]] = {}

    def make(self, peer: Peer) -> str:
        """Creates a one-time link that signs `peer` in, and returns the link's secret code. Raises Busy."""
        now = self._clock.monotonic()
        self._open = {digest: link for digest, link in self._open.items() if link[1] > now}
        own = [digest for digest, (maker, _) in self._open.items() if str(maker) == str(peer)]
        if len(own) >= LINKS_PER_PERSON_MAX:
            del self._open[own[0]]
        if len(self._open) >= LINKS_MAX:
            raise Busy("console.links", f"too many unused sign-in links ({LINKS_MAX})", hint="retry in two minutes")
        code = secrets.token_urlsafe(SECRET_BYTES)
        self._open[hash_secret(code)] = peer, now + LINK_SECONDS
        return code

    def redeem(self, code: str) -> Peer:
        """Consumes a link and returns its creator. Raises Unauthenticated."""
        link = self._open.pop(hash_secret(code), None)
        if link is None or link[1] <= self._clock.monotonic():
            message = "this link was already used, has expired, or belongs to another node"
            raise Unauthenticated("console.bad_link", message, hint="run `dwctl console` to get a new link")
        return link[0]


def hash_secret(secret: str) -> bytes:
    return hashlib.sha256(secret.encode(errors="replace")).digest()
