"""Keeps a part of each limit of the admin listener free of console users, so that operators always get in."""

from dwd.api.rest.options import RestOptions
from dwd.api.s3.request_limiter import Ticket

USERS_SHARE = 3 / 4
SIGN_IN_SHARE = 7 / 8
"""Applies to sign-ins that wait for a directory or an OIDC provider. It is larger, because some are operators'."""


class UserShare:
    """The requests of users that are in progress. Behind a proxy they all have one address, so that limit counts."""

    def __init__(self, options: RestOptions) -> None:
        self._limits, self._slots = options.gate, options.requests_max
        self._tickets: set[Ticket] = set()

    def try_admit(self, ticket: Ticket, share: float) -> bool:
        """Counts a request as a user's. Returns false if users already hold `share` of a limit."""
        if len(self._tickets) >= max(1, int(share * min(self._limits.per_address, self._limits.transfers))):
            return False
        if sum(other.place is not None for other in self._tickets) >= max(1, int(share * self._slots)):
            return False
        self._tickets.add(ticket)
        return True

    def must_close(self, ticket: Ticket, connections: int) -> bool:
        """Returns whether to close the request's connection afterwards. One that was just used cannot be evicted."""
        return ticket in self._tickets and connections > USERS_SHARE * self._limits.per_address

    def finish(self, ticket: Ticket) -> None:
        self._tickets.discard(ticket)
