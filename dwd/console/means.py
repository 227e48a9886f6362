"""The dependencies that a node passes to its console."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from dwd.base.clock import Clock
from dwd.console.options import ConsoleOptions
from dwd.console.sessions import Links, RoleOf
from dwd.doors.seam import Seam
from dwd.rest.authentication import Tokens


@dataclass(frozen=True, slots=True, kw_only=True)
class Means:
    """`ensure_fresh` raises Unavailable while this node's replica of the control group is stale."""

    options: ConsoleOptions
    clock: Clock
    servicers: Sequence[object]
    links: Links
    tokens: Tokens
    role_of: RoleOf
    ensure_fresh: Callable[[], Awaitable[None]]
    seam: Seam = field(default_factory=Seam)
    logoff_seconds: Callable[[], float] = lambda: math.inf
    """Returns the idle timeout that a compliance framework requires. It applies if it is shorter than the option."""
