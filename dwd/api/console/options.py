"""The console's options and URL paths."""

from dwd.base.frozen import frozen

ROOT = "/ui"
SIGN_IN = f"{ROOT}/sign-in"
SIGN_OUT = f"{ROOT}/sign-out"
FILES = f"{ROOT}/files"
"""Whoever signs in on the way to this path does so as a user, even with an operator's role."""
SESSION = f"{ROOT}/session"
"""Answers 204 while the session lasts."""
LIVE = f"{ROOT}/live"
STATIC = f"{ROOT}/static/"


@frozen
class ConsoleOptions:
    """The console's options. `node` makes the cookie name unique, because all ports of a host share cookies."""

    node: str
    hosts: frozenset[str] = frozenset()
    """The host names allowed over plain HTTP, in addition to IP addresses and localhost."""
    idle_seconds: float = 1_800.0
