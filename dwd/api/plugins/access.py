"""Defines which roles may call each method of a service. docs/rights.md lists all methods.

Services that only nodes may call are recognized by their protobuf package. Every method of any other service must
declare who may call it, with the option in proto/dwd/admin/v1/options.proto. A test enforces that.

Only admins may create join tokens for new nodes, because whoever runs a node holds the cluster's keys.
"""

from collections.abc import Mapping
from typing import Any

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

    `is_harmless` says that the call itself cannot remove protection, and so never waits for an approval.
    """

    roles: frozenset[Role] = NOBODY
    nodes: bool = False
    joiners: bool = False
    without_control: bool = False
    effect: Effect | None = None
    is_harmless: bool = False


READ = Access(roles=EVERYBODY)


def decode_access(option: Mapping[str, Any]) -> Access:
    """Converts a method's `access` option, as `make proto` has written it to `dwd.pb.admin.access`."""
    names = option.get("roles", ())
    return Access(
        roles=EVERYBODY if "EVERY_ROLE" in names else frozenset(Role[name] for name in names),
        nodes=option.get("nodes", False),
        joiners=option.get("joiners", False),
        without_control=option.get("without_control", False),
        effect=Effect[option["effect"]] if "effect" in option else None,
        is_harmless="approval" in option,
    )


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
