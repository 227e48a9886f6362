"""Defines which roles may call each method of a service. docs/rights.md lists all methods.

Services that only nodes may call are recognized by their protobuf package. Every method of any other service must
declare who may call it, and a test enforces that.

Only admins may create join tokens for new nodes, because whoever runs a node holds the cluster's keys.
"""

from __future__ import annotations

from dwd.base.errors import PermissionDenied
from dwd.base.frozen import frozen
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.request import Effect

PREFIX = "/dwd.admin.v1."
NODE_SERVICES = (
    *(f"/dwd.{package}." for package in ("raft", "meta", "blocks", "addresses", "rpc", "slots")),
    "/dwd.upgrade.v1.Migrating/",
    "/dwd.geo.v1.Delegation/",
)
"""The path prefixes of the services that only nodes may call."""

ADMINS = frozenset({Role.ADMIN})
RUNNING = ADMINS | {Role.OPERATOR}
"""The roles that may operate the cluster."""
CONTENTS = RUNNING | {Role.BACKUP}
"""The roles that may read object data."""
EVERYBODY = frozenset(Role)
NOBODY = frozenset[Role]()


@frozen
class Access:
    """Defines who may call one method: operators with one of `roles`, other `nodes`, or joining nodes (`joiners`).

    `without_control` allows the call while the local replica of the control Raft group is stale. It is meant for status
    and quorum recovery.

    `effect` is the category, such as read or admin, that decides how calls are audited. Set it only if
    `dwd.api.admin.rpc.middleware.calls` would infer the wrong one.
    """

    roles: frozenset[Role] = NOBODY
    nodes: bool = False
    joiners: bool = False
    without_control: bool = False
    effect: Effect | None = None


STATUS = Access(roles=EVERYBODY, without_control=True)
STATUS_OR_NODE = Access(roles=EVERYBODY, nodes=True, without_control=True)
READ = Access(roles=EVERYBODY)
READ_OR_NODE = Access(roles=EVERYBODY, nodes=True)
OPERATE = Access(roles=RUNNING)
OPERATE_OR_NODE = Access(roles=RUNNING, nodes=True)
ADMIN = Access(roles=ADMINS)
AUDIT = Access(roles=ADMINS | {Role.AUDITOR}, without_control=True, effect=Effect.INSPECT)
NODES_ONLY = Access(nodes=True)
LIST_OBJECTS = Access(roles=EVERYBODY, effect=Effect.LIST)
STAT_OBJECT = Access(roles=EVERYBODY, effect=Effect.READ)
GET_OBJECT = Access(roles=CONTENTS, effect=Effect.READ)
PUT_OBJECT = Access(roles=RUNNING, effect=Effect.WRITE)
SET_POLICY = Access(roles=RUNNING, effect=Effect.POLICY)


def make_role_error(role: Role, what: str, roles: frozenset[Role]) -> PermissionDenied:
    """Returns a PermissionDenied error whose hint names the roles that are allowed."""
    names = " or ".join(role_name(allowed) for allowed in sorted(roles, reverse=True))
    return PermissionDenied(
        "access.role",
        f"the role {role_name(role)} {what}",
        hint=f"contact an operator with the role {names}; see `dwctl operator list`" if names else "",
        role=role_name(role),
    )


def role_name(role: Role) -> str:
    return role.name.lower()
