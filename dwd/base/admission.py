"""Whether a node takes the requests of clients."""

from enum import Enum

FAILED_DRAIN_SECONDS = 2.0
"""A failed node rejects new requests, and gives those in progress this long to finish."""


class Admission(Enum):
    OPEN = "open"
    CLOSING = "closing"
    """The node still responds, but then closes each connection. Load balancers are told to send clients elsewhere."""
    CLOSED = "closed"
    """The node refuses every request."""
