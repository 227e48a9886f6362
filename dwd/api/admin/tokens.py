"""Tokens of the REST API: made, shown and revoked. The word itself is in the reply that makes it, and nowhere else."""

from __future__ import annotations

import structlog

from dwd.api.admin.context import AdminContext
from dwd.api.admin.users import first_admin
from dwd.api.admin.version_wait import propose
from dwd.base.errors import InvalidArgument, NotFound, PermissionDenied
from dwd.base.units import DAY_MS
from dwd.meta.core.control.api_tokens import ACT_AS_USERS
from dwd.meta.core.control.commands import CreateApiToken, RevokeApiToken
from dwd.meta.core.control.queries import GetApiToken, ListApiTokens
from dwd.meta.core.control.rows import ApiTokenRow, Role, ScopeAccess, Standing, TokenRole, TokenScope
from dwd.meta.view import ControlView
from dwd.net.keys.api_tokens import new_api_token
from dwd.net.pki.peers import Peer
from dwd.objects.core.names import BUCKET_NAME, KEY

DAYS_DEFAULT = 90
DAYS_MAX = 3 * 366
ROLES = {role.name.lower(): role for role in TokenRole}
ACCESSES = {"": ScopeAccess.READ_WRITE, "read": ScopeAccess.READ, "write": ScopeAccess.WRITE}
_log = structlog.get_logger("dwd.admin")


def parse_scope(bucket: str, prefix: str, access: str) -> TokenScope:
    """Raises InvalidArgument."""
    BUCKET_NAME.check(bucket)
    KEY.check(prefix)
    if access not in ACCESSES:
        raise InvalidArgument("token.access", f"scope access must be read, write or both, not {access[:32]!r}")
    return TokenScope(bucket=bucket, prefix=prefix, access=ACCESSES[access])


async def create_token(
    context: AdminContext,
    *,
    name: str,
    role: str,
    user: str,
    scopes: tuple[TokenScope, ...],
    days: int,
    created_by: str,
) -> tuple[ApiTokenRow, str]:
    """The row, and the word that callers send. Raises InvalidArgument, NotFound, Conflict, Busy."""
    if role not in ROLES:
        raise InvalidArgument(
            "token.role", f"unknown role {role[:32]!r}", hint=f"use one of {', '.join(sorted(ROLES))}"
        )
    if days > DAYS_MAX:
        raise InvalidArgument("token.too_long", f"a token can be valid for at most {DAYS_MAX} days")
    wanted = ROLES[role]
    if wanted in ACT_AS_USERS:
        user = user or await first_admin(context)
    elif user or scopes:
        raise InvalidArgument(
            "token.operator",
            f"tokens with the role {role} cannot be tied to a user or a bucket",
            hint="use the role writer or reader for an application or a bucket",
        )
    made = new_api_token()
    command = CreateApiToken(
        token=made.id,
        name=name,
        role=wanted,
        user=user,
        scopes=scopes,
        digest=made.digest,
        expires_unix_ms=context.clock.unix_ms() + (days or DAYS_DEFAULT) * DAY_MS,
        created_by=created_by,
    )
    await propose(context, command, deadline=context.deadline())
    _log.warning("token created", id=made.id, role=role, user=user, by=created_by)
    return await find_token(context, made.id), made.word


async def find_token(context: AdminContext, token: str) -> ApiTokenRow:
    """Raises NotFound."""
    found = (await context.meta.read(GetApiToken(token=token), deadline=context.deadline())).token
    if found is None:
        raise NotFound(
            "token.not_found", f"token {token[:64]!r} not found", hint="run `dwctl token list` to list tokens"
        )
    return found


async def list_tokens(context: AdminContext) -> list[ApiTokenRow]:
    """All, by id."""
    found: list[ApiTokenRow] = []
    more = True
    while more:
        query = ListApiTokens(after=found[-1].token if found else "")
        answer = await context.meta.read(query, deadline=context.deadline())
        found += answer.tokens
        more = answer.more
    return found


async def revoke_token(context: AdminContext, token: str, *, by: str) -> ApiTokenRow:
    """Refuse the token from now on, on every node within seconds. Raises NotFound."""
    await propose(context, RevokeApiToken(token=token), deadline=context.deadline())
    _log.warning("token revoked", id=token, by=by)
    return await find_token(context, token)


def state_of(row: ApiTokenRow, now_ms: int) -> str:
    """In a word: "active", "expired", "revoked"."""
    if row.standing is not Standing.ENABLED:
        return "revoked"
    return "expired" if row.expires_unix_ms <= now_ms else "active"


def operator_role(role: TokenRole) -> Role:
    """What a token may do as an operator does. Raises PermissionDenied for one of an application."""
    if role in ACT_AS_USERS:
        raise PermissionDenied(
            "access.role",
            f"a token with the role {role.name.lower()} can access only objects",
            hint="use a token with the role admin, operator, auditor or backup",
        )
    return Role(role)


def role_of_bearer(view: ControlView, bearer: Peer) -> Role:
    """As `operator_role`, by the newest rows known here. Raises PermissionDenied too when the token is gone."""
    row = view.api_token(bearer.name)
    if row is None or row.standing is not Standing.ENABLED:
        raise PermissionDenied("token.revoked", f"{bearer} was revoked")
    return operator_role(row.role)
