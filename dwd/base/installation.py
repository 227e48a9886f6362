"""What is installed on a node, as its supervisor tells it and as upgrades ask for it."""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.base.releases import Release, Series

SUPERVISOR_PORT_OFFSET = 2
"""A supervisor listens so many ports above its node's gRPC listener. The port between them is usually for tokens."""


@frozen
class Installation:
    """The releases on one node, and how its daemon has fared since the last switch."""

    active: Release
    installed: tuple[Release, ...]
    running: bool
    """Whether the daemon of the active release runs. During a switch the one before it may still serve."""
    ready: bool = False
    crashes: int = 0
    """How often the daemon ended unasked since the last switch."""
    went_back: str = ""
    """Why the node returned to the earlier release by itself since the last switch. Empty if it did not."""
    switched_unix_ms: int = 0
    """When the active release was chosen, by anybody. It changes with every switch, and with no restart."""


@frozen
class Fitness:
    """What a release that does not run yet says about one node."""

    series: Series
    faults: tuple[str, ...] = ()
    """Why it could not run there: settings, ports, or data that it cannot open. One sentence each."""
