"""Whether a node takes the requests of clients."""

from enum import Enum


class Admission(Enum):
    OPEN = "open"
    CLOSING = "closing"
    """It still answers, and ends each connection afterwards. Load balancers are told to send clients elsewhere."""
    CLOSED = "closed"
    """It refuses every request."""
