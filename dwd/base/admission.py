"""Defines the states that determine whether a node accepts client requests."""

from enum import Enum

FAILED_DRAIN_SECONDS = 2.0
"""How long requests in progress may continue when a node shuts down after a failure. New requests are rejected."""


class Admission(Enum):
    OPEN = "open"
    CLOSING = "closing"
    """The node still responds, but then closes each connection. Load balancers are told to send clients elsewhere."""
    CLOSED = "closed"
    """The node refuses every request."""
