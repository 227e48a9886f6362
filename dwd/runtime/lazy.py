"""Imports code when it is first needed. A reference names a module and an attribute: "dwd.node.main:run_daemon".

Hazard: the installation may have been replaced since the process started. Code of another release is never loaded.
"""

from __future__ import annotations

import asyncio
import sys
from importlib import import_module
from pathlib import Path
from typing import Any

from dwd.base import version
from dwd.base.errors import Unavailable

_loaded: dict[str, Any] = {}


async def load(reference: str) -> Any:
    """Does what `load_now` does, on a thread, so that the event loop keeps sending heartbeats."""
    return _loaded[reference] if reference in _loaded else await asyncio.to_thread(load_now, reference)


def load_now(reference: str) -> Any:
    """Returns what the reference names. Raises Unavailable if the installation is unreadable or was replaced."""
    if reference not in _loaded:
        module, _, name = reference.partition(":")
        try:
            if module not in sys.modules:
                _require_same_release()
            _loaded[reference] = getattr(import_module(module), name)
        except (OSError, ImportError) as error:  # a shared library that cannot be opened gives the latter
            reason = error.strerror if isinstance(error, OSError) else error.msg
            message, hint = f"this node cannot load {module}: {reason}", "use another node, or restart this one"
            raise Unavailable("node.cannot_load", message, hint=hint) from error
    return _loaded[reference]


def _require_same_release() -> None:
    if f'VERSION = "{version.VERSION}"' not in Path(version.__file__).read_text(encoding="utf-8"):
        message = f"this node runs dwd {version.VERSION}, but another release has been installed over it"
        raise Unavailable("node.replaced", message, hint="restart dwd on this node")
