"""Imports code when it is first needed. A reference names a module and an attribute: "dwd.node.main:run_daemon".

The import gets the running release's code even if another release has been installed since.
`dwd.runtime.pinned_package` ensures that.
"""

import asyncio
from importlib import import_module
from typing import Any

from dwd.base.errors import Unavailable

_loaded: dict[str, Any] = {}


async def load(reference: str) -> Any:
    """Imports and returns the referenced attribute on a thread, so that the event loop keeps sending heartbeats."""
    return _loaded[reference] if reference in _loaded else await asyncio.to_thread(load_now, reference)


def load_now(reference: str) -> Any:
    """Imports and returns the referenced attribute. Raises Unavailable if the import fails."""
    if reference not in _loaded:
        module, _, name = reference.partition(":")
        try:
            _loaded[reference] = getattr(import_module(module), name)
        except (OSError, ImportError) as error:  # a shared library that cannot be opened gives the latter
            reason = error.strerror if isinstance(error, OSError) else error.msg
            message, hint = f"this node cannot load {module}: {reason}", "use another node, or restart this one"
            raise Unavailable("node.cannot_load", message, hint=hint) from error
    return _loaded[reference]
