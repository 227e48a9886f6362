"""Lets only admins change or pause the settings and background workers listed in `Feature.admin_only`.

Some of these settings and workers, such as those of the audit log, record what operators do. So an operator without an
admin role must not be able to turn them off.
"""

from collections.abc import Iterable

from dwd.api.admin.context import AdminContext
from dwd.api.plugins.access import ADMINS, make_role_error
from dwd.api.plugins.registry import REGISTERED
from dwd.net.pki.peers import Peer, PeerKind


def require_admin_for(context: AdminContext, peer: Peer, verb: str, names: Iterable[str]) -> None:
    """Checks that only an admin acts on admin-only settings and workers. Raises PermissionDenied access.role.

    A forwarded call was already checked by the node that received it.
    """
    prefixes = tuple(prefix for feature in REGISTERED.values() for prefix in feature.admin_only)
    name = next((name for name in names if name.startswith(prefixes)), "")
    if name and peer.kind is not PeerKind.NODE and (role := context.role_of(peer)) not in ADMINS:
        raise make_role_error(role, f"is not allowed to {verb} {name[:100]}", ADMINS)
