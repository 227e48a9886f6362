"""Looks up access keys and sessions in this node's replica of the control Raft group, without a network call."""

from dataclasses import replace
from datetime import UTC, datetime

from dwd.base.clock import Clock
from dwd.base.errors import PermissionDenied, Unauthenticated
from dwd.meta.core.control.iam.details import IAM_API, PARENT, may_assume
from dwd.meta.core.control.iam.entities import (
    DOCUMENT,
    EXPIRES,
    GENERATION,
    ISSUER,
    LDAP_DISABLED_AT,
    LDAP_LOGIN,
    STS_USER,
    Attributes,
    Entity,
)
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.meta.core.control.state import Part
from dwd.meta.freshness import Freshness
from dwd.meta.view import ControlView
from dwd.net.keys.access_keys import PURPOSE, decrypt_secret
from dwd.net.keys.keyring import Keyring
from dwd.objects.access.context import UNVERIFIED_EMAIL
from dwd.objects.access.facts import Said
from dwd.objects.access.principals import ROLE
from dwd.objects.authentication import Credential
from dwd.objects.iam import sessions
from dwd.objects.iam.child_keys import is_parent_active
from dwd.objects.iam.directory import explain_suspension
from dwd.objects.iam.policies import PolicyReader
from dwd.objects.iam.revoked_sessions import is_session_revoked
from dwd.objects.iam.sessions import Session, invalid_token_error
from dwd.objects.revoked_links import is_revoked
from dwd.objects.values import Caller
from dwd.runtime.clock import SystemClock

OPENED_MAX = 10_000
_UNDATED_SESSION_MS = 12 * 3_600_000
"""The lifetime assumed for session tokens of release 1.2, which do not record when they were issued.

The issue time is estimated as the expiry time minus this value, the maximum lifetime. A token then never looks newer
than it is, so a policy that denies old tokens also applies to these tokens.
"""
_USERS = (Part.USERS,)
_WITHOUT_RULES = frozenset({IAM_API, GENERATION})
"""The attributes of an administrator that give policies nothing to evaluate."""


class ControlCredentials:
    """Looks up access keys and sessions for gateways, and caches them until a user or policy changes.

    `guests` are the access keys of this node's running self-test. The control group does not store them.
    """

    def __init__(
        self,
        view: ControlView,
        freshness: Freshness,
        keyring: Keyring,
        guests: dict[str, Credential] | None = None,
        clock: Clock | None = None,
    ) -> None:
        self.guests = {} if guests is None else guests
        self._view, self._freshness, self._clock = view, freshness, clock or SystemClock()
        self._keyring = keyring.for_purpose(PURPOSE)
        self._policies = PolicyReader(view)
        self._opened: dict[tuple[str, str], tuple[int, Credential]] = {}

    def is_revoked(self, signature: str, creator: str) -> bool:
        return is_revoked(self._view, signature, creator)

    async def find(self, access_key: str) -> Credential | None:
        return await self._find(access_key, "") or self.guests.get(access_key)

    async def find_session(self, access_key: str, token: str) -> Credential | None:
        return await self._find(access_key, token) if token else None

    async def _find(self, access_key: str, token: str) -> Credential | None:
        if not self._freshness.is_fresh():
            await self._freshness.ensure()
        revision = self._view.revision(_USERS)  # with no await since the check, so that its bound applies
        cached = self._opened.get((access_key, token))
        if cached is None or cached[0] != revision:
            loaded = await (self._load_session(access_key, token) if token else self._load_key(access_key))
            if loaded is None:
                return None
            if len(self._opened) >= OPENED_MAX:
                self._opened.clear()
            cached = self._opened[access_key, token] = revision, loaded
        credential = cached[1]
        if credential.expires_unix_ms and credential.expires_unix_ms <= self._clock.unix_ms():
            if token:
                raise PermissionDenied("s3.expired_token", "The provided token has expired.")
            raise Unauthenticated("s3.invalid_access_key", "The access key has expired.")
        return credential

    async def _load_key(self, access_key: str, session: Session | None = None) -> Credential | None:
        if self._view.access_key(access_key).key is None:  # the cache keeps guessers away from the database
            return None
        answer, limits, user_attributes = self._view.read_key_with_attributes(access_key)
        key, user = answer.key, answer.user
        if key is None or user is None or Standing.DISABLED in {key.standing, user.standing}:
            return None
        if PARENT in limits and not is_parent_active(self._view, limits[PARENT]):
            return None
        if explain_suspension(self._view, user.name):
            return None
        document = limits.get(DOCUMENT, "")
        if session is not None and session.role:
            if not may_assume(user_attributes, session.role, self._view.iam_attributes(Entity.ROLE, session.role)):
                raise _build_revoked_error()
            caller = await self._build_role_caller(access_key, session, user_attributes, document)
        else:
            limit, rights = session.policy if session else "", None
            if not user.admin or document or limit or user_attributes.keys() - _WITHOUT_RULES:
                rights = await self._policies.build_user_rights(user_attributes, key=document, session=limit)
            caller = Caller(user=user.name, access_key=access_key, admin=user.admin, rights=rights)
        return Credential(
            caller=caller,
            secret=self._decrypt_secret(key),
            expires_unix_ms=int(limits.get(EXPIRES, 0)),
            who=f"user/{user.name}",
        )

    async def _load_session(self, access_key: str, token: str) -> Credential:
        token_key = self._view.access_key(sessions.read_sealing_key_id(token)).key
        if token_key is None or token_key.user != STS_USER:
            raise invalid_token_error()
        session = sessions.decrypt_session(token, access_key, self._decrypt_secret(token_key))
        if token_key.standing is Standing.DISABLED:
            raise _build_revoked_error()
        if session.key:
            origin = await self._load_key(session.key, session)
            limits = self._view.iam_attributes(Entity.KEY, session.key)
            if origin is None or sessions.compute_key_digest(origin.secret, limits) != session.key_digest:
                raise _build_revoked_error()
            caller, who = origin.caller, origin.who
        elif session.user:
            caller, who = await self._build_person_caller(access_key, session), f"user/{session.user}"
        else:
            providers = Entity.PROVIDER.list_referenced(self._view.iam_attributes(Entity.ROLE, session.role))
            if session.provider not in providers or is_session_revoked(self._view, session):
                raise _build_revoked_error()
            caller, who = await self._build_role_caller(access_key, session, {}), session.web_identity
        caller = replace(caller, session_keys=self._list_condition_keys(session))
        return Credential(
            caller=caller, secret=session.secret, expires_unix_ms=session.expires_unix_ms, session=session, who=who
        )

    async def _build_person_caller(self, access_key: str, session: Session) -> Caller:
        """Returns the caller for a session from the directory. Raises PermissionDenied if the session has ended."""
        user, attributes = self._view.user(session.user), self._view.iam_attributes(Entity.USER, session.user)
        is_current = LDAP_LOGIN in attributes and attributes.get(LDAP_DISABLED_AT, "") == session.generation
        if (
            user is None
            or user.standing is Standing.DISABLED
            or not is_current
            or explain_suspension(self._view, user.name)
        ):
            raise _build_revoked_error()
        rights = await self._policies.build_user_rights(attributes, session=session.policy)
        return Caller(user=user.name, access_key=access_key, admin=user.admin, rights=rights)

    async def _build_role_caller(
        self, access_key: str, session: Session, user: Attributes, key_policy: str = ""
    ) -> Caller:
        """Returns the caller for a role's session. Raises PermissionDenied if the role's sessions were revoked."""
        if self._view.iam_attributes(Entity.ROLE, session.role).get(GENERATION) != session.generation:
            raise _build_revoked_error()
        rights = await self._policies.build_role_rights(session.role, user=user, key=key_policy, session=session.policy)
        return Caller(user=ROLE + session.role, access_key=access_key, admin=False, rights=rights)

    def _list_condition_keys(self, session: Session) -> Said:
        keys = {f"jwt:{name}": values for name, values in session.claims}
        if f"jwt:{UNVERIFIED_EMAIL}" in keys:
            del keys["jwt:email"]
        issued_unix_ms = session.issued_unix_ms or session.expires_unix_ms - _UNDATED_SESSION_MS
        keys["aws:tokenissuetime"] = (datetime.fromtimestamp(issued_unix_ms / 1_000, UTC).isoformat(),)
        if session.role:
            keys["aws:userid"] = (f"{session.role}:{session.name}",)
        if session.provider:
            issuer = self._view.iam_attributes(Entity.PROVIDER, session.provider).get(ISSUER, "").partition("://")[2]
            keys["aws:federatedprovider"] = (session.provider, issuer, f"arn:aws:iam:::oidc-provider/{issuer}")
        return keys

    def _decrypt_secret(self, key: AccessKeyRow) -> str:
        return decrypt_secret(self._keyring, key.access_key, key.sealed_secret)


def _build_revoked_error() -> PermissionDenied:
    """Returns the error for a revoked session.

    The error is PermissionDenied, because Unauthenticated counts toward a lockout for guessing credentials. A token
    that was once valid is not a guess.
    """
    return PermissionDenied("s3.invalid_token", "The session has been revoked. Request a new one.")
