"""Checks an API token's access to objects. The token's role limits the operations, and its scopes limit the keys.

This only restricts access. `dwd.objects` separately authorizes the user that the token acts as.
"""

from collections.abc import Mapping
from enum import Enum

from dwd.base.errors import PermissionDenied
from dwd.meta.core.control.rows import ScopeAccess, TokenRole, TokenScope


class Need(Enum):
    """What a request does with an object."""

    LOOK = "look"
    """Listing objects and reading their metadata."""
    READ = "read"
    WRITE = "write"
    """Storing or deleting objects."""


_WRITING = frozenset({TokenRole.WRITER, TokenRole.OPERATOR, TokenRole.ADMIN})
ROLES: Mapping[Need, frozenset[TokenRole]] = {
    Need.LOOK: frozenset(TokenRole),
    Need.READ: _WRITING | {TokenRole.READER, TokenRole.BACKUP},
    Need.WRITE: _WRITING,
}
_SCOPE_DENIES = {ScopeAccess.READ: Need.WRITE, ScopeAccess.WRITE: Need.READ}


def roles_for(need: Need) -> tuple[str, ...]:
    """Returns the names of the roles that allow this kind of access."""
    return tuple(sorted(role.name.lower() for role in ROLES[need]))


def require_token_access(
    role: TokenRole, scopes: tuple[TokenScope, ...], need: Need, bucket: str, start: str = ""
) -> None:
    """Raises PermissionDenied unless the token has this access to the keys in `bucket` under the prefix `start`."""
    if role not in ROLES[need]:
        raise PermissionDenied(
            "rest.role",
            f"a token with the role {role.name.lower()} is not allowed to {need.value} objects",
            hint=f"use a token with the role {' or '.join(roles_for(need))}",
        )
    if scopes and not any(scope_allows(scope, need, bucket, start) for scope in scopes):
        raise PermissionDenied(
            "rest.scope",
            f"the token is not allowed to {need.value} this bucket or prefix",
            hint="the token is limited to " + ", ".join(f"{scope.bucket}/{scope.prefix}*" for scope in scopes),
        )


def scope_allows(scope: TokenScope, need: Need, bucket: str, start: str) -> bool:
    return scope.bucket == bucket and start.startswith(scope.prefix) and _SCOPE_DENIES.get(scope.access) is not need


def covers_bucket(scopes: tuple[TokenScope, ...], bucket: str) -> bool:
    """Returns whether the scopes cover any part of the bucket."""
    return not scopes or any(scope.bucket == bucket for scope in scopes)
