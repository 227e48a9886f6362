"""What the console may be told, with the defaults of a node, and where it is."""

from __future__ import annotations

from dwd.base.frozen import frozen

ROOT = "/ui"
SIGN_IN = f"{ROOT}/sign-in"
SIGN_OUT = f"{ROOT}/sign-out"
LIVE = f"{ROOT}/live"
STATIC = f"{ROOT}/static/"


@frozen
class ConsoleOptions:
    """`node` tells this node's cookie from those of other nodes on the same host, which browsers mix."""

    node: str
    hosts: frozenset[str] = frozenset()
    """Names by which browsers may call over plain HTTP, beside addresses and localhost."""
    idle_seconds: float = 1_800.0
