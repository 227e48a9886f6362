"""Describes the dwd releases that are installed on a node.

The supervisor is the process that starts the daemon and switches it between releases. It reports the installed releases
during upgrades.
"""

from dwd.base.frozen import frozen
from dwd.base.releases import Release, Series

SUPERVISOR_PORT_OFFSET = 2
"""The offset of the supervisor's port from the node's gRPC port.

The port between them is usually taken by `listen.tokens`, the gRPC listener that accepts operators' API tokens.
"""


@frozen
class Installation:
    """The releases on one node, and the daemon's health since the last release switch."""

    active: Release
    installed: tuple[Release, ...]
    running: bool
    """Whether the active release's daemon is running. During a switch, the previous release may still serve."""
    ready: bool = False
    crashes: int = 0
    """The number of unexpected daemon exits since the last switch."""
    went_back: str = ""
    """Why the node returned to the earlier release by itself since the last switch. Empty if it did not."""
    switched_unix_ms: int = 0
    """The time of the last release switch, whoever made it. A restart does not change it."""


@frozen
class Fitness:
    """The result of a new release's preflight check on one node."""

    series: Series
    faults: tuple[str, ...] = ()
    """Why the release could not run on the node: settings, ports, or data that it cannot open.

    Each reason is one sentence.
    """
