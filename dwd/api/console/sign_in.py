"""Tells who signs in: the maker of a one-time link, or the holder of an operator's token (ADR 0098).

Both go by the newest copy of control that this node has, so people can sign in while there is no quorum.
"""

from __future__ import annotations

import hmac
import math

from dwd.api.admin.tokens import operator_role
from dwd.api.console.page import Arguments
from dwd.api.console.sessions import Links
from dwd.api.rest.authentication import Tokens, bearer_of, require_in_force
from dwd.base.clock import Clock
from dwd.base.errors import Busy, Unauthenticated
from dwd.base.validation.rates import Rate, Rates
from dwd.net.keys.api_tokens import id_of
from dwd.net.pki.peers import Peer

ATTEMPTS = Rate(per_second=0.1, burst=10)
"""Of one address, with user and key. A link cannot be guessed, and works whatever others have tried from there."""


class SignIn:
    """Judges the sign-in forms of one node."""

    def __init__(self, links: Links, tokens: Tokens, clock: Clock) -> None:
        self._links = links
        self._tokens = tokens
        self._clock = clock
        self._attempts = Rates(ATTEMPTS)

    async def identify(self, form: Arguments, address: str) -> tuple[Peer, str]:
        """Returns the caller and the name to show. Raises Unauthenticated, PermissionDenied and Busy."""
        if form["code"]:
            peer = self._links.redeem(form["code"])
            return peer, peer.name
        if wait := math.ceil(self._attempts.take(address, self._clock.monotonic())):
            hint = f"wait {wait} seconds, or use a link of `dwctl console`"
            raise Busy("console.attempts", "too many attempts to sign in", hint=hint, retry_after_seconds=wait)
        word, user = form["key"].strip(), form["user"].strip().encode()
        row, _ = await self._tokens.find(id_of(word) or "", fresh=False)
        try:
            row = require_in_force(word, row, None, self._clock.unix_ms())
        except Unauthenticated:
            raise _wrong() from None
        if not any(hmac.compare_digest(user, name.encode()) for name in (row.name, row.token)):
            raise _wrong()
        _ = operator_role(row.role)
        return bearer_of(row), row.name


def _wrong() -> Unauthenticated:
    """One answer for all causes, so that it tells a stranger nothing."""
    hint = "the user is the name of a token that is in force, and the key is its secret"
    return Unauthenticated("console.wrong_key", "the user or the key is wrong", hint=hint)
