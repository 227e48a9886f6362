"""Creates, lists and revokes API tokens. A token's secret appears only in the reply that creates it."""

from collections.abc import Sequence

import structlog

from dwd.api.admin.context import AdminContext
from dwd.api.admin.users import find_first_admin
from dwd.base.errors import InvalidArgument, NotFound, PermissionDenied
from dwd.base.units import DAY_MS
from dwd.meta.core.control.api_tokens import ACT_AS_USERS, SINGLE_SIGN_ON
from dwd.meta.core.control.commands import CreateApiToken, RevokeApiToken
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.queries import GetApiToken, ListApiTokens
from dwd.meta.core.control.rows import ApiTokenRow, Role, ScopeAccess, Standing, TokenRole, TokenScope
from dwd.meta.replicated.release_1_4 import require_ordinary
from dwd.meta.view import ControlView
from dwd.net.keys.api_tokens import new_api_token
from dwd.net.pki.peers import Peer
from dwd.objects.core.names import BUCKET_NAME, KEY
from dwd.objects.revoked_links import end_links_of

DAYS_DEFAULT = 90
DAYS_MAX = 3 * 366
ROLES = {role.name.lower(): role for role in TokenRole}
ACCESSES = {"": ScopeAccess.READ_WRITE, "read": ScopeAccess.READ, "write": ScopeAccess.WRITE}
_log = structlog.get_logger("dwd.admin")


def parse_scope(bucket: str, prefix: str, access: str) -> TokenScope:
    """Validates and builds a token's scope. Raises InvalidArgument."""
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
    """Creates a token, and returns its record and secret. Raises InvalidArgument, NotFound, Conflict or Busy."""
    if role not in ROLES:
        raise InvalidArgument(
            "token.role", f"unknown role {role[:32]!r}", hint=f"use one of {', '.join(sorted(ROLES))}"
        )
    if days > DAYS_MAX:
        raise InvalidArgument("token.too_long", f"a token can be valid for at most {DAYS_MAX} days")
    token_role = ROLES[role]
    if token_role in ACT_AS_USERS:
        require_ordinary(Entity.USER, user)
        if not (user or scopes):
            raise InvalidArgument(
                "token.unlimited",
                f"a token with the role {role} needs a user or a scope",
                hint="pass --user NAME, or --scope BUCKET",
            )
        user = user or await find_first_admin(context)
    elif user or scopes:
        raise InvalidArgument(
            "token.operator",
            f"tokens with the role {role} cannot be tied to a user or a bucket",
            hint="use the role writer or reader for an application or a bucket",
        )
    issued = new_api_token()
    command = CreateApiToken(
        token=issued.id,
        name=name,
        role=token_role,
        user=user,
        scopes=scopes,
        digest=issued.digest,
        expires_unix_ms=context.clock.unix_ms() + (days or DAYS_DEFAULT) * DAY_MS,
        created_by=created_by,
    )
    await context.meta.control(command, deadline=context.deadline())
    _log.info("token created", id=issued.id, role=role, user=user, by=created_by)
    return await find_token(context, issued.id), issued.word


async def find_token(context: AdminContext, token: str) -> ApiTokenRow:
    """Returns the token with this id. Raises NotFound."""
    row = (await context.meta.read(GetApiToken(token=token), deadline=context.deadline())).token
    if row is None:
        raise NotFound(
            "token.not_found", f"token {token[:64]!r} not found", hint="run `dwctl token list` to list tokens"
        )
    return row


async def list_tokens(context: AdminContext) -> list[ApiTokenRow]:
    """Returns all tokens, sorted by id."""
    rows: list[ApiTokenRow] = []
    more = True
    while more:
        query = ListApiTokens(after=rows[-1].token if rows else "")
        answer = await context.meta.read(query, deadline=context.deadline())
        rows += answer.tokens
        more = answer.more
    return rows


async def revoke_token(context: AdminContext, token: str, *, by: str) -> ApiTokenRow:
    """Revokes a token. Every node rejects it within seconds. Raises NotFound.

    Its links end too, unless a person's own sign-in has only replaced it.
    """
    await context.meta.control(RevokeApiToken(token=token), deadline=context.deadline())
    _log.info("token revoked", id=token, by=by)
    row = await find_token(context, token)
    if not (by == row.created_by and by.startswith(SINGLE_SIGN_ON)):
        await end_links_of(context.meta, context.clock, f"token/{token}")
    return row


async def revoke_sign_ins(context: AdminContext, rows: Sequence[ApiTokenRow], *, by: str) -> None:
    """Revokes tokens from `list_sign_ins`, and ends their links."""
    for row in rows:
        if get_token_state(row, context.clock.unix_ms()) == "active":
            await context.meta.control(RevokeApiToken(token=row.token), deadline=context.deadline())
            _log.info("token revoked", id=row.token, by=by)
    if rows:
        await end_links_of(context.meta, context.clock, *(f"token/{row.token}" for row in rows))


def get_token_state(row: ApiTokenRow, now_ms: int) -> str:
    """Returns "active", "expired" or "revoked"."""
    if row.standing is not Standing.ENABLED:
        return "revoked"
    return "expired" if row.expires_unix_ms <= now_ms else "active"


def operator_role(role: TokenRole) -> Role:
    """Converts a token's role to an operator role. Raises PermissionDenied for an application's token."""
    if role in ACT_AS_USERS:
        raise PermissionDenied(
            "access.role",
            f"a token with the role {role.name.lower()} can access only objects",
            hint="use a token with the role admin, operator, auditor or backup",
        )
    return Role(role)


def role_of_bearer(view: ControlView, bearer: Peer) -> Role:
    """Returns a bearer token's operator role from the local replica.

    Raises PermissionDenied if the token is revoked, missing or meant for an application.
    """
    row = view.api_token(bearer.name)
    if row is None or row.standing is not Standing.ENABLED:
        raise PermissionDenied("token.revoked", f"{bearer} was revoked")
    return operator_role(row.role)
