"""Stores the sessions of S3 users in the memory of one node, apart from those of operators.

Invariant: a session has no rights of its own. It holds S3 credentials, which are looked up again on every request.
"""

import secrets
from collections import OrderedDict
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from dwd.api.console.sessions import LIFE_SECONDS, SECRET_BYTES, SESSIONS_PER_PERSON_MAX, hash_secret
from dwd.base.clock import Clock
from dwd.base.errors import Busy, PermissionDenied, Unauthenticated
from dwd.base.frozen import frozen
from dwd.net.middleware.request import Request
from dwd.objects.authentication import Credential, Credentials
from dwd.objects.s3client.core.requests import Keys

SESSIONS_MAX = 5_000


@frozen
class Login:
    """An authenticated user. `roles` has credentials for each role that an OIDC identity may assume."""

    name: str
    keys: Keys
    roles: Mapping[str, Keys] = field(default_factory=dict)


@dataclass(slots=True, kw_only=True, eq=False)
class UserSession:
    """One browser that has signed in. `began` and `used` are monotonic seconds."""

    login: Login
    who: str
    person: str
    """The access key or identity against whose limit the session counts."""
    digest: bytes = field(repr=False)
    csrf_token: str = field(repr=False)
    began: float
    used: float
    is_closed: bool = False
    """Whether it was signed out or revoked. A timeout does not set this, so that running transfers finish."""


class UserSessions:
    def __init__(self, clock: Clock, credentials: Credentials, idle_seconds: Callable[[], float]) -> None:
        self._clock, self._credentials, self._idle_seconds = clock, credentials, idle_seconds
        self._open: OrderedDict[bytes, UserSession] = OrderedDict()
        """The least recently used session comes first."""

    def begin(self, login: Login, credential: Credential) -> str:
        """Opens a session and returns the secret for its cookie. Raises Busy."""
        while self._open and self._has_timed_out(oldest := next(iter(self._open.values()))):
            del self._open[oldest.digest]
        person = credential.who if credential.session else login.keys.access_key
        own = [session for session in self._open.values() if session.person == person]
        if len(own) >= SESSIONS_PER_PERSON_MAX:
            self.end(own[0])
        if len(self._open) >= SESSIONS_MAX:
            message = f"this node has reached its limit of {SESSIONS_MAX:,} users' sessions"
            raise Busy("console.sessions", message, hint="try again later")
        secret, token = secrets.token_urlsafe(SECRET_BYTES), secrets.token_urlsafe(SECRET_BYTES)
        digest, now = hash_secret(secret), self._clock.monotonic()
        self._open[digest] = UserSession(
            login=login, who=credential.who, person=person, digest=digest, csrf_token=token, began=now, used=now
        )
        return secret

    def find(self, secret: str) -> UserSession | None:
        session = self._open.get(hash_secret(secret))
        if session is not None and self._has_timed_out(session):
            del self._open[session.digest]
            return None
        return session

    async def authenticate(self, session: UserSession) -> Credential:
        """Returns the session's current rights. Raises Unavailable, and Unauthenticated once it has ended."""
        credential = None if session.is_closed else await find_credential(self._credentials, session.login.keys)
        if credential is None:
            self.end(session)
            raise Unauthenticated("console.ended", "the session has ended", hint="sign in again")
        return credential

    def touch(self, session: UserSession) -> None:
        """Resets the session's idle timer, unless it has already run out."""
        if session.digest in self._open and not self._has_timed_out(session):
            session.used = self._clock.monotonic()
            self._open.move_to_end(session.digest)

    def end(self, session: UserSession) -> None:
        session.is_closed = True
        self._open.pop(session.digest, None)

    def _has_timed_out(self, session: UserSession) -> bool:
        now = self._clock.monotonic()
        return now - session.used >= self._idle_seconds() or now - session.began >= LIFE_SECONDS


async def find_credential(credentials: Credentials, keys: Keys) -> Credential | None:
    """Returns None if the keys are wrong, expired or revoked. Raises Unavailable."""
    try:
        if keys.session_token:
            credential = await credentials.find_session(keys.access_key, keys.session_token)
        else:
            credential = await credentials.find(keys.access_key)
    except Unauthenticated, PermissionDenied:
        return None
    if credential is None or not secrets.compare_digest(hash_secret(credential.secret), hash_secret(keys.secret_key)):
        return None
    return credential


def record_user(request: Request, credential: Credential) -> None:
    """Names the caller for the middleware, as an S3 request does."""
    request.who, request.credential = credential.who, credential.caller.access_key
    request.role = "admin" if credential.caller.admin else "user"
