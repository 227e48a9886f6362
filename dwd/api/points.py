"""Where features extend the listeners. `dwd.api.admin.points` has the same for the admin API."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING

from dwd.api.plugins.feature import ExtensionPoint

if TYPE_CHECKING:
    from dwd.api.admin.context import AdminContext
    from dwd.api.console.page import Page
    from dwd.api.rest.exchange import Endpoint
    from dwd.meta.view import ControlView

CONSOLE_PAGES: ExtensionPoint[Sequence[Page]] = ExtensionPoint()
REST_ENDPOINTS: ExtensionPoint[Callable[[AdminContext], Sequence[Endpoint]]] = ExtensionPoint()
"""Operations that are not methods of a service."""
LISTENERS: ExtensionPoint[Callable[[AdminContext], AbstractAsyncContextManager[None]]] = ExtensionPoint()
"""Further listeners for clients. Each opens before the S3 listener, and drains after it."""
GUARDED_BUCKETS: ExtensionPoint[Callable[[ControlView, str], bool]] = ExtensionPoint()
"""Predicates for buckets that need checks or auditing. Gateway workers ask the daemon about their requests."""
SESSION_LIMITS: ExtensionPoint[Callable[[AdminContext], float]] = ExtensionPoint()
"""Hooks that return an idle timeout for sessions, in seconds."""


def session_seconds_max(context: AdminContext) -> float:
    return min((limit(context) for limit in SESSION_LIMITS.all()), default=math.inf)
