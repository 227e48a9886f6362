"""Identifies the caller of a query that arrives through the admin API."""

from dwd.api.admin.context import OPERATOR
from dwd.base.errors import PermissionDenied, Unauthenticated
from dwd.features.context import FeatureContext
from dwd.features.sql.ports import Requester
from dwd.net.middleware.current import get_current_request
from dwd.net.pki.peers import Peer


def operator_requester(context: FeatureContext, peer: Peer) -> Requester:
    """Returns the requester for an operator's query. Raises PermissionDenied if the peer is not an operator.

    A streaming gRPC handler must call this before its first yield, while the current request is still available.
    """
    role = context.role_of(peer)

    async def confirm() -> None:
        await context.meta.freshness.ensure()
        try:
            in_force = context.role_of(peer) is role and context.clock.unix_ms() < peer.expires_unix_ms
        except PermissionDenied as error:
            raise Unauthenticated(error.code, error.message, hint=error.hint) from None
        if not in_force:
            message = f"{peer} has expired, or its role has changed"
            raise Unauthenticated("operator.changed", message, hint="send the query again")

    return Requester(request=get_current_request(), caller=OPERATOR, role=role, confirm=confirm)
