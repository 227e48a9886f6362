"""Requires the admin role to change the settings, or pause the workers, that monitor operators."""

from __future__ import annotations

from collections.abc import Iterable

from dwd.api.admin.context import AdminContext
from dwd.api.plugins.access import ADMINS, make_role_error
from dwd.api.plugins.registry import REGISTERED
from dwd.net.pki.peers import Peer, PeerKind


def require_admin_for(context: AdminContext, peer: Peer, verb: str, names: Iterable[str]) -> None:
    """Raises PermissionDenied access.role if a non-admin names an admin-only setting or worker.

    A forwarded call was already checked by the node that received it.
    """
    prefixes = tuple(prefix for feature in REGISTERED.values() for prefix in feature.admin_only)
    name = next((name for name in names if name.startswith(prefixes)), "")
    if name and peer.kind is not PeerKind.NODE and (role := context.role_of(peer)) not in ADMINS:
        raise make_role_error(role, f"is not allowed to {verb} {name[:100]}", ADMINS)
