"""Lets concurrent small reads take each step of the request path together.

The code of one request does not fit into a core's caches. So it is faster to authenticate all waiting reads, then to
look them all up, and then to send all replies. For that, each read yields to the event loop between two steps.

Reads yield only while there are no writes and no large transfers. Those make an iteration of the loop long, and a read
would wait for them once more at each step.
"""

from dwd.api.s3.request_limiter import RequestLimiter
from dwd.net.http.limiter import ConnectionLimiter

READ_METHODS = frozenset({"GET", "HEAD"})


class ReadBatches:
    """Decides whether a request yields before its next step."""

    def __init__(self, connections: ConnectionLimiter, requests: RequestLimiter) -> None:
        self._connections, self._requests = connections, requests
        self.writes = 0
        """The requests in progress whose method is not in READ_METHODS. The server counts them."""

    def may_form(self) -> bool:
        """Returns whether to yield before the first step, because other reads may be waiting in the event loop."""
        return self._connections.count > 1 and not (self.writes or self._requests.transfers)

    def has_formed(self) -> bool:
        """Returns whether to yield before a later step."""
        return len(self._requests.admitted) > 1 and not (self.writes or self._requests.transfers)
