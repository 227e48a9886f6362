"""Who sent a request: the token in its head, by this node's copy of control.

Control confirms the copy every second (`dwd.meta.freshness`): a token that was revoked is refused here at most five
seconds later. A copy that is older authenticates nobody, but for operations that look at a cluster without a quorum or
recover it: those go by the newest rows known here, as `dwd.api.plugins.access` has it for operators' certificates.
"""

from __future__ import annotations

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
from dwd.net.keys.api_tokens import id_of, is_word_of
from dwd.net.pki.peers import Peer, PeerKind
from dwd.objects.access.facts import RequestFacts
from dwd.objects.access.rights import Rights
from dwd.objects.iam.policies import PolicyReader
from dwd.objects.values import Caller

UNKNOWN_TOKEN = "rest.unknown_token"  # noqa: S105 - the code of an error


class Tokens(Protocol):
    """Where tokens are found."""

    async def find(self, token: str, *, fresh: bool) -> tuple[ApiTokenRow | None, UserRow | None]:
        """The token and the user as whom it acts. Raises Unavailable when what is known is not `fresh` enough."""
        ...

    async def rights_of(self, user: str) -> Rights | None:
        """Returns the user's policies. Call it right after `find`."""
        ...


class ControlTokens:
    """Implements `Tokens` over this node's copy of control."""

    def __init__(self, view: ControlView, freshness: Freshness) -> None:
        self._view = view
        self._freshness = freshness
        self._policies = PolicyReader(view)

    async def find(self, token: str, *, fresh: bool) -> tuple[ApiTokenRow | None, UserRow | None]:
        if fresh and not self._freshness.is_fresh():
            await self._freshness.ensure()
        row = self._view.api_token(token)
        user = self._view.user(row.user) if row is not None and row.user else None
        if fresh:
            self._freshness.require()
        return row, user

    async def rights_of(self, user: str) -> Rights | None:
        return await self._policies.of_user(self._view.iam(Entity.USER, user))


class Authenticator:
    """Tells callers by their tokens."""

    def __init__(self, tokens: Tokens, clock: Clock) -> None:
        self._tokens = tokens
        self._clock = clock

    async def authenticate(self, head: RequestHead, sender: Sender, *, private: bool, fresh: bool = True) -> Principal:
        """Whose token the request carries. `private`: nobody on the way could read it; `fresh`: as `Tokens.find` has
        it. Raises Unauthenticated, PermissionDenied rest.tls_needed, Unavailable.
        """
        token, word = read_authorization(head.headers.get("authorization", ""))
        if not private:
            raise PermissionDenied(
                "rest.tls_needed",
                "the token was sent over plain HTTP and may have been intercepted",
                hint="revoke the token and use HTTPS; if a proxy in front of dwd terminates TLS, set [rest] tls_proxy",
            )
        return await self.identify(token, word, _facts(head, sender, self._clock.unix_ms()), fresh=fresh)

    async def identify(self, token: str, word: str, facts: RequestFacts, *, fresh: bool = True) -> Principal:
        """Returns who has the token of this id, if `word` is its secret. Raises Unauthenticated and Unavailable."""
        row, user = await self._tokens.find(token, fresh=fresh)
        row = require_in_force(word, row, user, self._clock.unix_ms())
        caller = _caller(row, user, facts, await self._tokens.rights_of(row.user) if row.user else None)
        return Principal(peer=bearer_of(row), caller=caller, role=row.role, scopes=row.scopes)

    async def confirm(self, principal: Principal) -> None:
        """Raises Unauthenticated unless the token is still in force, with the same rights. Raises Unavailable."""
        row, user = await self._tokens.find(principal.peer.name, fresh=True)
        rights = (user.admin, await self._tokens.rights_of(user.name)) if user else None
        if row is None or (row.user and rights != (principal.caller.admin, principal.caller.rights)):
            raise Unauthenticated("rest.revoked_token", f"token {principal.peer.name} or its user has changed")
        _require_enabled(row, user, self._clock.unix_ms())


def read_authorization(header: str) -> tuple[str, str]:
    """Returns the id of the token in the header, and its whole word. Raises Unauthenticated."""
    scheme, _, word = header.partition(" ")
    if not scheme:
        raise Unauthenticated("rest.no_token", "the request has no token")
    token = id_of(word.strip()) if scheme.lower() == "bearer" else None
    if token is None:
        raise Unauthenticated("rest.bad_token", "the Authorization header does not contain a valid token for this API")
    return token, word.strip()


def require_in_force(word: str, row: ApiTokenRow | None, user: UserRow | None, now_ms: int) -> ApiTokenRow:
    """Returns the row if `word` is its secret and it is neither revoked nor expired. Raises Unauthenticated."""
    if row is None or not is_word_of(word, row.digest):
        raise Unauthenticated(UNKNOWN_TOKEN, "the token is not known to this cluster")
    _require_enabled(row, user, now_ms)
    return row


def _require_enabled(row: ApiTokenRow, user: UserRow | None, now_ms: int) -> None:
    if row.standing is not Standing.ENABLED or (user is not None and user.standing is not Standing.ENABLED):
        raise Unauthenticated("rest.revoked_token", f"token {row.token} was revoked, or its user is disabled")
    if row.expires_unix_ms <= now_ms:
        raise Unauthenticated("rest.expired_token", f"token {row.token} has expired")


def bearer_of(row: ApiTokenRow) -> Peer:
    """Returns the caller that the admin API sees behind a token."""
    person = row.created_by if row.created_by.startswith(SINGLE_SIGN_ON) else ""
    return Peer(kind=PeerKind.BEARER, name=row.token, node_id=None, expires_unix_ms=row.expires_unix_ms, person=person)


def _caller(row: ApiTokenRow, user: UserRow | None, facts: RequestFacts, rights: Rights | None) -> Caller:
    if not row.user:
        return OPERATOR
    if user is None:
        raise Unauthenticated("rest.revoked_token", f"the user of token {row.token} no longer exists")
    return Caller(user=user.name, access_key=row.token, admin=user.admin, facts=facts, rights=rights)


def _facts(head: RequestHead, sender: Sender, now_ms: int) -> RequestFacts:
    """What policies may ask of the request, in S3's words. A header of S3's own does nothing here, so none is told."""
    query = {name: head.query[name] for name in ("delimiter", "prefix") if name in head.query}
    if "limit" in head.query:
        query["max-keys"] = head.query["limit"]
    return RequestFacts(
        address=sender.address,
        tls_version=sender.proxy_tls_version or sender.tls_version,
        proxy_tls=sender.proxy_tls,
        headers={name: value for name, value in head.headers.items() if not name.startswith("x-amz-")},
        query=query,
        unix_ms=now_ms,
        auth_type="REST-HEADER",
    )
