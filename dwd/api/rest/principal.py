"""The identity of an authenticated caller, in the forms that the node's components need."""

from dwd.base.frozen import frozen
from dwd.meta.core.control.api_tokens import ACT_AS_USERS
from dwd.meta.core.control.rows import TokenRole, TokenScope
from dwd.net.pki.peers import Peer
from dwd.objects.values import Caller


@frozen
class Principal:
    """The bearer of a valid token."""

    peer: Peer
    """The identity for the admin API."""
    caller: Caller
    """The identity for the object API."""
    role: TokenRole
    scopes: tuple[TokenScope, ...]

    @property
    def is_operator(self) -> bool:
        return self.role not in ACT_AS_USERS

    @property
    def caller_name(self) -> str:
        """The caller's name in the middleware and the audit log."""
        return str(self.peer) if self.is_operator else f"user/{self.caller.user}"
