"""Lets S3 requests skip the middleware hooks that do not apply to their bucket."""

from dwd.meta.core.control.state import Part
from dwd.meta.view import ControlView
from dwd.net.middleware.chain import Middleware


def skip_idle_hooks(middleware: Middleware, view: ControlView) -> None:
    """Evaluates the hooks' conditions once for each bucket in use, and again after a setting or a bucket changes."""
    middleware.idle_hooks = view.prepare({Part.TOPOLOGY, Part.BUCKETS}, middleware.list_idle_hooks)
