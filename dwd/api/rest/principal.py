"""Who sent a request, as each part of the node knows callers."""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.meta.core.control.api_tokens import ACT_AS_USERS
from dwd.meta.core.control.rows import TokenRole, TokenScope
from dwd.net.pki.peers import Peer
from dwd.objects.values import Caller


@frozen
class Principal:
    """The bearer of a token that is in force."""

    peer: Peer
    """To the admin API."""
    caller: Caller
    """To the object API."""
    role: TokenRole
    scopes: tuple[TokenScope, ...]

    @property
    def is_operator(self) -> bool:
        return self.role not in ACT_AS_USERS

    @property
    def who(self) -> str:
        """To the middleware and the audit trail."""
        return str(self.peer) if self.is_operator else f"user/{self.caller.user}"
