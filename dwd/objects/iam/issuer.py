"""Implements the STS API: checks whether a caller may get temporary credentials (a session), and issues them."""

import asyncio
import base64
import json
import secrets
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import AlreadyExists, InvalidArgument, PermissionDenied
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import CreateAccessKey, CreateUser, SetUserState
from dwd.meta.core.control.iam.details import may_assume
from dwd.meta.core.control.iam.entities import (
    CLAIMS,
    DISABLED,
    GENERATION,
    LDAP_DISABLED_AT,
    MINIO_USER,
    SECONDS_MAX,
    STS_USER,
    Attributes,
    Entity,
)
from dwd.meta.core.control.queries import ListAccessKeys
from dwd.meta.core.control.rows import Standing
from dwd.meta.view import ControlView
from dwd.net.keys.access_keys import PURPOSE, AccessKey, decrypt_secret, encrypt_secret, new_access_key
from dwd.net.keys.keyring import Keyring
from dwd.objects.access.patterns import Pattern, split_pattern
from dwd.objects.access.principals import parse_role_name
from dwd.objects.authentication import Credential
from dwd.objects.iam import session_groups
from dwd.objects.iam.claims import list_session_claims, read_claim
from dwd.objects.iam.directory import Directory, Person
from dwd.objects.iam.oidc import Claims, Provider, TokenVerifier
from dwd.objects.iam.sessions import (
    SESSION_PREFIX,
    Issued,
    Session,
    SessionRequest,
    compute_key_digest,
    encrypt_session,
)
from dwd.objects.iam.stored_policies import read_policy_to_store
from dwd.objects.settings import MINIO_COMPATIBLE

SECONDS_MIN, SECONDS_DEFAULT, SECONDS_LIMIT = 900, 3_600, 12 * 3_600
POLICY_CHARACTERS_MAX = 2_048
SUBJECT_CHARACTERS_MAX = 255


class SessionIssuer:
    """Issues STS sessions. Its methods raise InvalidArgument, PermissionDenied sts.access_denied and Unavailable."""

    def __init__(self, meta: MetaClient, keyring: Keyring, clock: Clock, directory: Directory | None = None) -> None:
        self.directory = directory
        self._meta, self._keyring, self._clock = meta, keyring, clock
        self._verifier = TokenVerifier(clock)
        self._groups = session_groups.GroupSelector(meta.view)
        self._cached_key: AccessKey | None = None
        self._key_lock = asyncio.Lock()

    async def issue_for_key(self, origin: Credential, request: SessionRequest) -> Issued:
        """Issues a session to the holder of an access key. The session expires no later than the key."""
        if origin.session is not None:
            raise PermissionDenied("sts.access_denied", "Temporary credentials cannot be used to get another session.")
        if request.role_arn and is_placeholder_role(self._meta.view, origin.caller.user, request.role_arn):
            request = replace(request, role_arn="")
        name, role = await self._load_role(request) if request.role_arn else ("", {})
        if name and not may_assume(self._meta.view.iam_attributes(Entity.USER, origin.caller.user), name, role):
            raise _build_role_denial(request)
        session = await self._build_session(request, name, role)
        expires_unix_ms = min(session.expires_unix_ms, origin.expires_unix_ms or session.expires_unix_ms)
        key = origin.caller.access_key
        digest = compute_key_digest(origin.secret, self._meta.view.iam_attributes(Entity.KEY, key))
        return await self._issue(replace(session, key=key, key_digest=digest, expires_unix_ms=expires_unix_ms))

    async def issue_for_web_identity(self, token: str, request: SessionRequest) -> Issued:
        """Issues a session for an OIDC token. Also raises what `TokenVerifier.verify` raises."""
        name, role = await self._load_role(request)
        (provider,) = Entity.PROVIDER.list_referenced(role)[-1:] or [""]
        if not (attributes := self._meta.view.iam_attributes(Entity.PROVIDER, provider)):
            raise _build_role_denial(request)
        claims = await self._verifier.verify(Provider.from_attributes(attributes), token.strip())
        subject = claims["sub"]
        is_usable = 0 < len(subject) <= SUBJECT_CHARACTERS_MAX and subject.isprintable()
        if not is_usable or not matches_claims(claims, json.loads(role[CLAIMS])):
            raise _build_role_denial(request)
        session_claims = list_session_claims(claims)
        session = replace(await self._build_session(request, name, role), provider=provider, claims=session_claims)
        try:
            return await self._issue(session)
        except InvalidArgument as error:
            if error.code != "sts.too_large":
                raise
        return await self._issue(await self._groups.reduce_groups(session))

    async def issue_for_person(self, person: Person, request: SessionRequest) -> Issued:
        """Issues a session to somebody whom the directory has authenticated."""
        if not person.has_s3_access:
            raise PermissionDenied("sts.access_denied", "The account's groups give it no access to S3.")
        generation = self._meta.view.iam_attributes(Entity.USER, person.user).get(LDAP_DISABLED_AT, "")
        session = await self._build_session(request, "", {})
        return await self._issue(replace(session, user=person.user, generation=generation))

    async def _load_role(self, request: SessionRequest) -> tuple[str, Attributes]:
        if not (name := parse_role_name(request.role_arn)):
            raise InvalidArgument("sts.validation", "RoleArn must have the form arn:aws:iam:::role/NAME.")
        freshness = self._meta.freshness
        if not freshness.is_fresh():
            await freshness.ensure()
        role = self._meta.view.iam_attributes(Entity.ROLE, name[:255])
        if not role or DISABLED in role:
            raise _build_role_denial(request)
        return name, role

    async def _build_session(self, request: SessionRequest, name: str, role: Attributes) -> Session:
        seconds_max = int(role.get(SECONDS_MAX, SECONDS_LIMIT))
        seconds = min(SECONDS_DEFAULT, seconds_max) if request.seconds is None else request.seconds
        if not SECONDS_MIN <= seconds <= seconds_max:
            raise InvalidArgument("sts.validation", f"DurationSeconds must be between {SECONDS_MIN} and {seconds_max}.")
        if len(policy := request.policy.strip()) > POLICY_CHARACTERS_MAX:
            raise InvalidArgument("sts.validation", f"Policy must have at most {POLICY_CHARACTERS_MAX} characters.")
        if request.policy:
            await read_policy_to_store(self._meta, policy.encode(), None)
        return Session(
            secret=secrets.token_hex(20),
            expires_unix_ms=(self._clock.unix_ms() // 1_000 + seconds) * 1_000,
            issued_unix_ms=self._clock.unix_ms(),
            name=request.name,
            policy=policy,
            role=name,
            generation=role.get(GENERATION, ""),
        )

    async def _issue(self, session: Session) -> Issued:
        access_key = SESSION_PREFIX + base64.b32encode(secrets.token_bytes(10)).decode()
        return Issued(
            access_key=access_key,
            token=encrypt_session(session, access_key, await self._load_sealing_key()),
            session=session,
        )

    async def _load_sealing_key(self) -> AccessKey:
        async with self._key_lock:
            row = self._meta.view.access_key(self._cached_key.id).key if self._cached_key else None
            if self._cached_key is None or row is None or row.standing is Standing.DISABLED:
                self._cached_key = await ensure_sealing_key(
                    self._meta, self._keyring, self._clock.monotonic() + CALL_SECONDS
                )
            return self._cached_key


async def ensure_sealing_key(meta: MetaClient, keyring: Keyring, deadline: float) -> AccessKey:
    """Returns a key that encrypts session tokens, creating it if needed. Nodes that race may each create a key."""
    keys = (await meta.read(ListAccessKeys(user=STS_USER), deadline=deadline)).keys
    if enabled_keys := [row for row in keys if row.standing is Standing.ENABLED]:
        secret = decrypt_secret(keyring.for_purpose(PURPOSE), enabled_keys[0].access_key, enabled_keys[0].sealed_secret)
        key = AccessKey(id=enabled_keys[0].access_key, secret=secret)
    else:
        with suppress(AlreadyExists):
            await meta.control(CreateUser(name=STS_USER), deadline=deadline)
        await meta.control(SetUserState(name=STS_USER, standing=Standing.DISABLED), deadline=deadline)
        key = new_access_key()
        command = CreateAccessKey(access_key=key.id, user=STS_USER, sealed_secret=encrypt_secret(keyring, key))
        await meta.control(command, deadline=deadline)
    await meta.refresh_view(deadline=deadline)
    return key


def matches_claims(claims: Claims, conditions: Mapping[str, list[str]]) -> bool:
    """Returns whether each named claim has a value that matches one of its patterns."""
    return all(
        any(
            Pattern(split_pattern(pattern)).matches(value) for pattern in patterns for value in read_claim(claims, name)
        )
        for name, patterns in conditions.items()
    )


def _build_role_denial(request: SessionRequest) -> PermissionDenied:
    """Returns an error that does not reveal whether the role exists."""
    return PermissionDenied("sts.access_denied", f"Not authorized to assume the role {request.role_arn[:128]}.")


def is_placeholder_role(view: ControlView, user: str, role_arn: str) -> bool:
    """Returns whether AssumeRole ignores the ARN, and issues a session with the user's own rights.

    MinIO ignores RoleArn, but SDKs require it. Clients written for MinIO therefore send an arbitrary value.

    The ARN is never ignored for a user who has a role, because a typo must not give the session wider rights.
    """
    attributes = view.iam_attributes(Entity.USER, user)
    if Entity.ROLE.list_referenced(attributes) or not (
        MINIO_USER in attributes or MINIO_COMPATIBLE.effective_value(view.topology())
    ):
        return False
    name = parse_role_name(role_arn)
    return not (name and view.iam_attributes(Entity.ROLE, name[:255]))
