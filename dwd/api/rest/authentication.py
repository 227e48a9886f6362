"""Authenticates bearer tokens against the local replica of the control Raft group, which stores them.

The node confirms every second that its replica is up to date (`dwd.meta.freshness`). So a revoked token is refused
within five seconds.

While the replica is stale, tokens are accepted only for status and recovery operations, because these must work without
a quorum. `dwd.api.plugins.access` makes the same exception for operators' certificates.
"""

from dataclasses import replace
from typing import Protocol

from dwd.api.admin.context import OPERATOR
from dwd.api.rest.principal import Principal
from dwd.api.s3.core.head import RequestHead
from dwd.base.clock import Clock
from dwd.base.errors import PermissionDenied, Unauthenticated
from dwd.meta.core.control.api_tokens import SINGLE_SIGN_ON
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.rows import ApiTokenRow, Standing, UserRow
from dwd.meta.freshness import Freshness
from dwd.meta.view import ControlView
from dwd.net.http.proxies import Sender
from dwd.net.keys.api_tokens import matches_token_digest, parse_token_id
from dwd.net.pki.peers import Peer, PeerKind
from dwd.objects.access.facts import RequestFacts
from dwd.objects.access.rights import Rights
from dwd.objects.iam.directory import explain_suspension
from dwd.objects.iam.policies import PolicyReader
from dwd.objects.values import Caller

UNKNOWN_TOKEN = "rest.unknown_token"  # noqa: S105 - the code of an error


class Tokens(Protocol):
    """Looks up API tokens and their users."""

    async def find(self, token: str, *, fresh: bool) -> tuple[ApiTokenRow | None, UserRow | None]:
        """Returns a token and its user. With `fresh`, raises Unavailable if the local data is stale."""
        ...

    async def rights_of(self, user: str) -> Rights | None:
        """Returns the user's policies. Call it right after `find`."""
        ...


class ControlTokens:
    """Looks up API tokens and their users in the local replica of the control group. Implements `Tokens`."""

    def __init__(self, view: ControlView, freshness: Freshness) -> None:
        self._view = view
        self._freshness = freshness
        self._policies = PolicyReader(view)

    async def find(self, token: str, *, fresh: bool) -> tuple[ApiTokenRow | None, UserRow | None]:
        """Returns a token and its user from the local replica. With `fresh`, the replica must be up to date."""
        if fresh and not self._freshness.is_fresh():
            await self._freshness.ensure()
        row = self._view.api_token(token)
        user = self._view.user(row.user) if row is not None and row.user else None
        if user is not None and explain_suspension(self._view, user.name):
            user = replace(user, standing=Standing.DISABLED)
        if fresh:
            self._freshness.require()
        return row, user

    async def rights_of(self, user: str) -> Rights | None:
        """Returns the user's policies, according to the local replica."""
        return await self._policies.build_user_rights(self._view.iam_attributes(Entity.USER, user))


class Authenticator:
    """Identifies callers by their tokens."""

    def __init__(self, tokens: Tokens, clock: Clock) -> None:
        self._tokens = tokens
        self._clock = clock

    async def authenticate(self, head: RequestHead, sender: Sender, *, private: bool, fresh: bool = True) -> Principal:
        """Authenticates the request's bearer token.

        `private` means that the connection is safe from eavesdropping. `fresh` is passed to `Tokens.find`. Raises
        Unauthenticated, PermissionDenied rest.tls_needed or Unavailable.
        """
        token, secret = read_authorization(head.headers.get("authorization", ""))
        if not private:
            raise PermissionDenied(
                "rest.tls_needed",
                "the token was sent over plain HTTP and may have been intercepted",
                hint="revoke the token and use HTTPS; if a proxy in front of dwd terminates TLS, set [rest] tls_proxy",
            )
        return await self.identify(
            token, secret, _build_request_facts(head, sender, self._clock.unix_ms()), fresh=fresh
        )

    async def identify(self, token: str, word: str, facts: RequestFacts, *, fresh: bool = True) -> Principal:
        """Authenticates a token by its id (`token`) and its secret (`word`). Raises Unauthenticated or Unavailable."""
        row, user = await self._tokens.find(token, fresh=fresh)
        row = require_valid_token(word, row, user, self._clock.unix_ms())
        caller = _build_caller(row, user, facts, await self._tokens.rights_of(row.user) if row.user else None)
        return Principal(peer=bearer_of(row), caller=caller, role=row.role, scopes=row.scopes)

    async def revalidate(self, principal: Principal) -> None:
        """Checks that the caller's token is still valid and has the same rights.

        Raises Unauthenticated if not, or Unavailable.
        """
        row, user = await self._tokens.find(principal.peer.name, fresh=True)
        rights = (user.admin, await self._tokens.rights_of(user.name)) if user else None
        if row is None or (row.user and rights != (principal.caller.admin, principal.caller.rights)):
            raise Unauthenticated("rest.revoked_token", f"token {principal.peer.name} or its user has changed")
        _require_enabled(row, user, self._clock.unix_ms())


def read_authorization(header: str) -> tuple[str, str]:
    """Returns the token's id and its full secret from an Authorization header. Raises Unauthenticated."""
    scheme, _, secret = header.partition(" ")
    if not scheme:
        raise Unauthenticated("rest.no_token", "the request has no token")
    token = parse_token_id(secret.strip()) if scheme.lower() == "bearer" else None
    if token is None:
        raise Unauthenticated("rest.bad_token", "the Authorization header does not contain a valid token for this API")
    return token, secret.strip()


def require_valid_token(word: str, row: ApiTokenRow | None, user: UserRow | None, now_ms: int) -> ApiTokenRow:
    """Returns the stored token `row` if `word` is its secret, and the token is neither revoked nor expired.

    Raises Unauthenticated otherwise, and also if the token's user is disabled.
    """
    if row is None or not matches_token_digest(word, row.digest):
        raise Unauthenticated(UNKNOWN_TOKEN, "the token is not known to this cluster")
    _require_enabled(row, user, now_ms)
    return row


def _require_enabled(row: ApiTokenRow, user: UserRow | None, now_ms: int) -> None:
    hint = "sign in again, for example with `dwctl login`" if row.created_by.startswith(SINGLE_SIGN_ON) else ""
    if row.standing is not Standing.ENABLED or (user is not None and user.standing is not Standing.ENABLED):
        raise Unauthenticated(
            "rest.revoked_token", f"token {row.token} was revoked, or its user is disabled", hint=hint
        )
    if row.expires_unix_ms <= now_ms:
        raise Unauthenticated("rest.expired_token", f"token {row.token} has expired", hint=hint)


def bearer_of(row: ApiTokenRow) -> Peer:
    """Returns the identity that the admin API uses for the bearer of this token."""
    person = row.created_by if row.created_by.startswith(SINGLE_SIGN_ON) else ""
    return Peer(kind=PeerKind.BEARER, name=row.token, node_id=None, expires_unix_ms=row.expires_unix_ms, person=person)


def _build_caller(row: ApiTokenRow, user: UserRow | None, facts: RequestFacts, rights: Rights | None) -> Caller:
    if not row.user:
        return OPERATOR
    if user is None:
        raise Unauthenticated("rest.revoked_token", f"the user of token {row.token} no longer exists")
    return Caller(user=user.name, access_key=row.token, admin=user.admin, facts=facts, rights=rights)


def _build_request_facts(head: RequestHead, sender: Sender, now_ms: int) -> RequestFacts:
    """Builds the inputs of S3 policy conditions. It omits x-amz- headers, which have no effect in this API."""
    query = {name: head.query[name] for name in ("delimiter", "prefix") if name in head.query}
    if "limit" in head.query:
        query["max-keys"] = head.query["limit"]
    return RequestFacts(
        address=sender.address,
        tls_version=sender.proxy_tls_version or sender.tls_version,
        proxy_tls=sender.proxy_tls,
        is_address_unverified=sender.is_unverified,
        headers={name: value for name, value in head.headers.items() if not name.startswith("x-amz-")},
        query=query,
        unix_ms=now_ms,
        auth_type="REST-HEADER",
    )
