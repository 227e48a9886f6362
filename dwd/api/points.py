"""The extension points through which features add to the S3 API, the REST API, the console and other listeners.

The extension points of the admin API are in `dwd.api.admin.points`.
"""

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
"""Factories of REST endpoints that do not correspond to a method of an admin service."""
LISTENERS: ExtensionPoint[Callable[[AdminContext], AbstractAsyncContextManager[None]]] = ExtensionPoint()
"""Additional network listeners for clients. Each opens before the S3 listener does, and drains after it."""
GUARDED_BUCKETS: ExtensionPoint[Callable[[ControlView, str], bool]] = ExtensionPoint()
"""Predicates that return whether a feature must check or audit the requests to a bucket.

Gateway workers, the extra processes that serve S3, consult the daemon about requests to such a bucket.
"""
SESSION_LIMITS: ExtensionPoint[Callable[[AdminContext], float]] = ExtensionPoint()
"""Hooks that return an idle timeout for sessions, in seconds. The shortest timeout applies."""
CALLER_SESSION_LIMITS: ExtensionPoint[Callable[[AdminContext, str], float]] = ExtensionPoint()
"""Like `SESSION_LIMITS`, but for the console sessions of one caller, such as "operator/ann"."""


def session_seconds_max(context: AdminContext) -> float:
    return min((limit(context) for limit in SESSION_LIMITS.load_all()), default=math.inf)


def caller_session_seconds_max(context: AdminContext, who: str) -> float:
    return min((limit(context, who) for limit in CALLER_SESSION_LIMITS.load_all()), default=math.inf)
