"""What a token allows on objects: its role says what may be done, its scopes say where.

This narrows. Whether the user as whom a token acts may do the thing is decided with the object (`dwd.objects`).
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum

from dwd.base.errors import PermissionDenied
from dwd.meta.core.control.rows import ScopeAccess, TokenRole, TokenScope


class Need(Enum):
    """What a request does with an object."""

    LOOK = "look"
    """List it, and read what is said of it."""
    READ = "read"
    WRITE = "write"
    """Store it, or delete it."""


_WRITING = frozenset({TokenRole.WRITER, TokenRole.OPERATOR, TokenRole.ADMIN})
ROLES: Mapping[Need, frozenset[TokenRole]] = {
    Need.LOOK: frozenset(TokenRole),
    Need.READ: _WRITING | {TokenRole.READER, TokenRole.BACKUP},
    Need.WRITE: _WRITING,
}
_SCOPE_DENIES = {ScopeAccess.READ: Need.WRITE, ScopeAccess.WRITE: Need.READ}


def roles_for(need: Need) -> tuple[str, ...]:
    """The names of the roles that may do this."""
    return tuple(sorted(role.name.lower() for role in ROLES[need]))


def require(role: TokenRole, scopes: tuple[TokenScope, ...], need: Need, bucket: str, start: str = "") -> None:
    """May a token do this with the keys of `bucket` that begin with `start`? Raises PermissionDenied."""
    if role not in ROLES[need]:
        raise PermissionDenied(
            "rest.role",
            f"a token with the role {role.name.lower()} is not allowed to {need.value} objects",
            hint=f"use a token with the role {' or '.join(roles_for(need))}",
        )
    if scopes and not any(covers(scope, need, bucket, start) for scope in scopes):
        raise PermissionDenied(
            "rest.scope",
            f"the token is not allowed to {need.value} this bucket or prefix",
            hint="the token is limited to " + ", ".join(f"{scope.bucket}/{scope.prefix}*" for scope in scopes),
        )


def covers(scope: TokenScope, need: Need, bucket: str, start: str) -> bool:
    return scope.bucket == bucket and start.startswith(scope.prefix) and _SCOPE_DENIES.get(scope.access) is not need


def reaches(scopes: tuple[TokenScope, ...], bucket: str) -> bool:
    """Whether there is anything in `bucket` for a token of these scopes."""
    return not scopes or any(scope.bucket == bucket for scope in scopes)
